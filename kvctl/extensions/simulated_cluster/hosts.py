"""Simulated hosts that run real `Node` objects, each with a disk, a process and clocks.

A turn mirrors one iteration of the runtime's event loop: handle all input, write the commit,
send the replica writes, sync, and send the rest. A host can crash between any two of these phases,
pause (SIGSTOP), or run slowly, so that input queues up between turns. Its disk outlives its
process, and can be slow, fill up, fail, corrupt records, be wiped, or be rolled back.

Each host's clocks can be skewed by a constant offset within the configured bound.
"""

import random
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from itertools import islice
from typing import Protocol

import msgspec

from kvctl.extensions.simulated_cluster.clock import SimulatedClock
from kvctl.extensions.simulated_cluster.memory_storage import DiskImage, MemoryStorageEngine
from kvctl.extensions.simulated_cluster.network import SimulatedNetwork
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.config.forced_removals import Removals
from kvctl_node.config.sections import default_durability
from kvctl_node.core.early_writes import take_early_writes
from kvctl_node.core.node import Node
from kvctl_node.errors import StorageError
from kvctl_node.membership.identity import open_identity
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.ports import Arrivals, Instant
from kvctl_node.protocol.admin_messages import NewMember
from kvctl_node.protocol.client_messages import ClientReply, ClientRequest, ReplyMessage
from kvctl_node.protocol.codec import decode_expanded_replies, encode_frame
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.peer_frames import decode_requests
from kvctl_node.protocol.peer_messages import PeerFrame, PeerMessage
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.topology.initial import founding_uuid

WALL_START_MS = 1_700_000_000_000
CLIENT = b"client"
INVARIANT_CHECK_TURNS = 16
"""Turns between invariant checks.

A check costs about half a turn, and a broken invariant stays broken, so sampling is enough.
"""


class CrashMoment(Enum):
    """The point within a turn at which a node's process crashes.

    The crash happens in the node's next turn that writes a record.
    """

    BEFORE_COMMIT = "before its commit"
    """Input was handled but nothing is stored. A torn commit log write has the same effect."""
    COMMIT_FAILS = "in its commit"
    """The disk rejects the commit, so the process exits without sending anything."""
    BEFORE_SEND = "before sending"
    """The commit is written, but no messages are sent."""
    BEFORE_SYNC = "before its sync"
    """The replica writes are sent, and the commit survives in the page cache."""
    SYNC_FAILS = "in its sync"
    """The replica writes are sent, but the disk loses the commit, so the process exits."""
    POWER_FAILS = "of a power failure"
    """The replica writes are sent, but the host loses power, and with it the commit."""
    AMID_SENDING = "amid sending"
    """The commit is durable, and only some messages are sent."""


ExitReason = str | CrashMoment | StorageError
"""The caller's description of an exit, the moment of a crash, or the error that ended the node."""


class ClientConnection(Protocol):
    """A node's end of a connection from a client."""

    def send_replies(self, replies: list[ReplyMessage]) -> None: ...
    def disconnect(self) -> None: ...


@dataclass
class Host:
    """A simulated host. Only `node`, `inbox` and `connections` end with the process."""

    name: str
    storage: MemoryStorageEngine
    node: Node | None = None
    paused: bool = False
    inbox: list[Arrivals] = field(default_factory=list)
    """Input that has arrived but has not been handled."""
    connections: dict[bytes, ClientConnection] = field(default_factory=dict)
    """Every client connection that the process has accepted, by routing ID."""
    turn_s: float = 0.0
    """The duration of a turn. Input that arrives during a turn waits for the next one."""
    busy_until_s: float = 0.0
    is_committing: bool = False
    """True while a slow commit blocks the process, and holds back the output of its turn."""
    turn_pending: bool = False
    """True if input arrived or a timer expired while the host was busy."""
    crash_point: CrashMoment | None = None
    wall_ahead_ms: int = 0
    monotonic_ahead_s: float = 0.0
    turns: int = 0
    boots: int = 0
    killed_nonce: str | None = None
    """The nonce of the last process if it was only killed, as its send marker would show."""
    start_count: int = 0
    ended_s: float = 0.0
    """The time at which the host's last process exited."""
    known_generation: int = 0
    """The node's generation as last recorded in kvctl's registry."""
    known_actor_epoch: int = 0
    retired: bool = False
    """True if the node has left the cluster and must not be restarted."""
    disk_was_restored: bool = False
    """True if the disk was restored to an older state after the last start."""


class SimulatedHosts:
    """The hosts of a simulated cluster, and the scheduler for their nodes' turns."""

    checks_invariants = True
    """Whether to check a node's invariants every `INVARIANT_CHECK_TURNS` turns."""

    def __init__(
        self,
        config: ClusterConfig,
        rng: random.Random,
        *,
        latency_s: tuple[float, float],
        link_notice_s: float = 0.0,
    ) -> None:
        self.config = config
        self.removals: Removals = {}
        """The record of force-removals. Use `record_removals` to change it."""
        self.rng = rng
        self.link_notice_s = link_notice_s
        """The delay before peers notice that a connection has opened or closed."""
        self.time = SimulatedClock()
        self.network = SimulatedNetwork(self.time, rng, self.arrive, latency_s=latency_s)
        self.events: list[tuple[str, str, dict[str, object]]] = []
        self.hosts = {spec.name: Host(spec.name, MemoryStorageEngine()) for spec in config.nodes}
        self._wakeups: dict[str, float] = {}
        self.slept_ms = 0
        """The total time that has passed in `suspend_machine`."""
        self._is_slow_motion = False

    # ------------------------------------------------------------ hooks for subclasses

    def on_reply(self, name: str, reply: ClientReply) -> None:
        """Handle a reply to a request that was passed to `send`."""

    def on_event(self, name: str, event: NodeEvent) -> None:
        """Record an event that a node emitted."""
        self.events.append((name, event.kind, event.details()))

    def on_new_host(self, host: Host) -> None:
        """Handle the addition of a host."""

    def on_early_writes(self, name: str) -> None:
        """Handle a turn whose replica writes are about to leave before its sync."""

    def on_exit(self, name: str, reason: ExitReason) -> None:
        """Handle the exit of a node's process."""

    # ------------------------------------------------------------ clocks

    @property
    def wall_ms(self) -> int:
        """The current wall-clock time, without skew."""
        return WALL_START_MS + int(self.time.time_s * 1000) + self.slept_ms

    def host_time(self, host: Host) -> Instant:
        """Return the current time on a host's clocks, including their skew."""
        return Instant(
            self.time.time_s + host.monotonic_ahead_s,
            self.wall_ms + host.wall_ahead_ms,
            self.slept_ms / 1000,
            host.wall_ahead_ms,
        )

    def suspend_machine(self, duration_ms: int) -> None:
        """Simulate a laptop's sleep, for all nodes and clients at once.

        Wall clocks advance, while monotonic clocks, timers and messages in flight stand still.
        """
        self.slept_ms += duration_ms

    def set_slow_motion(self, is_on: bool) -> None:
        """Take or end the lease on slow motion, which also applies to nodes that start later."""
        self._is_slow_motion = is_on
        for name in self.running():
            self.node(name).parts.slow_motion.is_on = is_on

    # ------------------------------------------------------------ process lifecycle

    def node(self, name: str) -> Node:
        """Return the named node, which must be running."""
        node = self.hosts[name].node
        assert node is not None, f"{name} is not running"
        return node

    @property
    def ring(self) -> PartitionMap:
        """The active ring, as the first running node sees it."""
        return self.node(self.running()[0]).parts.ring.map

    def can_reach(self, name: str, peer: str) -> bool:
        """Return True if node `name` considers `peer` reachable."""
        return self.node(name).parts.membership.liveness.can_reach(peer)

    def running(self) -> list[str]:
        """Return the names of the nodes that have a process, including paused ones."""
        return [name for name, host in self.hosts.items() if host.node is not None]

    def start(self, name: str) -> None:
        """Start a node on its host's disk and connect it to every running node."""
        host = self.hosts[name]
        assert host.node is None and not host.retired, f"{name} is running, or gone"
        host.start_count += 1
        durability = self.config.storage.durability or default_durability()
        host.storage.syncs_commits = durability == "fsync"
        identity = open_identity(
            host.storage,
            cluster_id=self.config.cluster_id,
            name=name,
            durability=durability,
            boot_id=f"boot{host.boots}",
            fresh_uuid=f"{self.rng.getrandbits(128):032x}",
            founding_uuid=founding_uuid(self.config.cluster_id, name),
            members_changed=self.config.members_changed,
            former_clusters=self.config.former_clusters,
            known_generation=host.known_generation,
            known_actor_epoch=host.known_actor_epoch,
            disk_doubt=RebuildReason.OLD_COPY if host.disk_was_restored else None,
            killed_nonce=host.killed_nonce,
            nonce=f"{self.rng.getrandbits(64):016x}",
            pid=host.start_count,
        )
        host.disk_was_restored = False
        host.known_generation = identity.generation
        host.known_actor_epoch = max(host.known_actor_epoch, identity.actor_epoch)
        # A float seed would go through `hash`, whose result depends on the platform's word size.
        seed = int(self.rng.random() * 2**61)
        host.node = Node(self.config, identity, host.storage, random.Random(seed))
        host.node.parts.slow_motion.is_on = self._is_slow_motion
        host.node.on_removals(self.removals)
        host.node.start(self.host_time(host))
        self._turn(host, Arrivals())
        for other in self.running():
            if other != name:
                self.notice_link(name, other, True)
                self.notice_link(other, name, True)

    def record_removals(self, removals: Removals) -> None:
        """Replace the record of force-removals, which only blocked nodes read again."""
        self.removals = removals
        for host in self.hosts.values():
            if host.node is not None and host.node.parts.authority.is_blocked:
                host.node.on_removals(removals)
                self._take_turn(host)

    def add_host(self, name: str, dc: str = "") -> NewMember:
        """Start a joining node on a new host, and return its entry for the topology."""
        nodes = tuple(spec for spec in self.config.nodes if spec.name != name)
        self.config = msgspec.structs.replace(
            self.config, nodes=(*nodes, NodeSpec(name, dc=dc)), members_changed=True
        )
        self.hosts[name] = Host(name, MemoryStorageEngine())
        self._wakeups.pop(name, None)  # A removed node may have had the same name.
        self.on_new_host(self.hosts[name])
        self.start(name)
        return NewMember(name=name, uuid=self.node(name).identity.storage_uuid, center=dc)

    def kill(self, name: str, reason: ExitReason = "killed") -> None:
        """Simulate SIGKILL: discard uncommitted data and close every connection."""
        host = self.hosts[name]
        assert host.node is not None, f"{name} is not running"
        host.storage.crash()
        host.killed_nonce = host.node.identity.nonce
        host.node.outbox.clear()
        host.node = None
        host.ended_s = self.time.time_s
        host.paused = host.is_committing = False
        host.crash_point = None
        host.busy_until_s = 0.0
        host.inbox.clear()
        while host.connections:
            host.connections.popitem()[1].disconnect()
        self.on_exit(name, reason)
        for other in self.running():
            self.notice_link(other, name, False)

    def power_off(self, name: str, reason: ExitReason = "lost power") -> None:
        """Cut a host's power. A commit that it was syncing is lost."""
        host = self.hosts[name]
        host.boots += 1
        if host.node is not None:
            host.storage.lose_begun_commit()
            self.kill(name, reason)

    def _exit_on_disk_error(self, host: Host, reason: ExitReason) -> None:
        host.storage.lose_begun_commit()
        self.kill(host.name, reason)
        host.killed_nonce = None

    def pause(self, name: str) -> None:
        """Simulate SIGSTOP: connections stay open, but input queues up unhandled."""
        self.hosts[name].paused = True

    def resume(self, name: str) -> None:
        """Simulate SIGCONT: handle all queued input in one turn."""
        host = self.hosts[name]
        host.paused = False
        self._take_turn(host)

    def wipe(self, name: str) -> None:
        """Erase the disk of a stopped node."""
        assert self.hosts[name].node is None
        self.hosts[name].storage.restore(DiskImage())
        self.hosts[name].disk_was_restored = False

    def restore(self, name: str, image: DiskImage) -> None:
        """Restore the disk of a stopped node from an image."""
        assert self.hosts[name].node is None
        self.hosts[name].storage.restore(image)
        self.hosts[name].disk_was_restored = True

    def snapshot_disk(self, name: str) -> DiskImage:
        """Return an image of a node's committed data, for use with `restore`."""
        return self.hosts[name].storage.image()

    def corrupt_record(self, name: str, key: bytes) -> None:
        """Make a key's record on one disk unreadable until it is rewritten."""
        self.hosts[name].storage.corrupt(partition_of(key, self.config.partitions), key)

    def notice_link(self, name: str, peer: str, connected: bool) -> None:
        host = self.hosts[name]
        start_count = host.start_count

        def notice() -> None:
            if host.start_count == start_count:
                self._enqueue(name, Arrivals(links=[(peer, connected)]))

        if self.link_notice_s:
            self.time.after(self.link_notice_s, notice)
        else:
            notice()

    # ------------------------------------------------------------ turns

    def arrive(self, receiver: str, frame: PeerFrame) -> None:
        self._enqueue(receiver, Arrivals(frames=[frame]))

    def send(self, via: str, *requests: ClientRequest) -> None:
        """Deliver client requests to node `via` immediately, in a single frame.

        The requests are lost if the node is down.
        """
        self.deliver_requests(via, CLIENT, decode_requests(encode_frame(list(requests))))

    def deliver_requests(self, via: str, routing_id: bytes, requests: list[ClientRequest]) -> None:
        """Deliver one frame of a client's connection to node `via`."""
        self._enqueue(via, Arrivals(requests=[(routing_id, requests)]))

    def _enqueue(self, name: str, arrived: Arrivals) -> None:
        host = self.hosts[name]
        if host.node is not None:
            host.inbox.append(arrived)
            self._take_turn(host)

    def _take_turn(self, host: Host) -> None:
        """Handle pending input, unless the host is down, paused or busy."""
        if host.paused or host.node is None:
            return
        now_s = self.time.time_s
        if now_s < host.busy_until_s or host.is_committing:
            host.turn_pending = True
            return
        host.turn_pending = False
        if host.turn_s:
            host.busy_until_s = now_s + host.turn_s
            self.time.at(
                host.busy_until_s, lambda: self._take_turn(host) if host.turn_pending else None
            )
        waiting, host.inbox = host.inbox, []
        links = [link for arrivals in waiting for link in arrivals.links]
        frames = [frame for arrivals in waiting for frame in arrivals.frames]
        requests = [
            client_requests for arrivals in waiting for client_requests in arrivals.requests
        ]
        self._turn(host, Arrivals(links, frames, requests))

    def _turn(self, host: Host, arrivals: Arrivals) -> None:
        """Run one turn of a node: handle input, commit, and send."""
        node = host.node
        assert node is not None
        now = node.turn(arrivals, self.host_time(host))
        host.turns += 1
        if self.checks_invariants and host.turns % INVARIANT_CHECK_TURNS == 0:
            node.check_invariants()
        crash_point = host.crash_point if host.storage.has_pending_writes else None
        if crash_point is CrashMoment.BEFORE_COMMIT:
            self.kill(host.name, crash_point)
            return
        host.storage.fail_next_commit |= crash_point is CrashMoment.COMMIT_FAILS
        if crash_point is not CrashMoment.BEFORE_SEND and not host.storage.fail_next_commit:
            self._send_early_writes(host, node)
        if host.storage.commit_delay_s and host.storage.needs_commit:
            self._end_turn_later(host, node, now, crash_point)
        else:
            self._end_turn(host, node, now, crash_point)

    def _send_early_writes(self, host: Host, node: Node) -> None:
        if host.storage.may_send_before_sync() and (writes := take_early_writes(node.outbox)):
            if node.tracer.active:
                node.tracer.on_sent(writes, self.host_time(host))
            host.storage.begin_commit()
            self.on_early_writes(host.name)
            self.send_to_peers(node, writes)

    def _end_turn_later(
        self, host: Host, node: Node, now: Instant, crash_point: CrashMoment | None
    ) -> None:
        """Block the host for the duration of a slow commit."""

        def end_turn() -> None:
            if host.node is node:
                host.is_committing = False
                self._end_turn(host, node, now, crash_point)
                self._take_turn(host)

        host.is_committing = True
        self.time.after(host.storage.commit_delay_s, end_turn)

    def _end_turn(
        self, host: Host, node: Node, now: Instant, crash_point: CrashMoment | None
    ) -> None:
        if crash_point is CrashMoment.POWER_FAILS:
            self.power_off(host.name, crash_point)
            return
        if crash_point is CrashMoment.SYNC_FAILS:
            self._exit_on_disk_error(host, crash_point)
            return
        try:
            self._complete(host, node, now, crash_point)
        except StorageError as error:
            self._exit_on_disk_error(host, error)
            return
        if crash_point is not None:
            self.kill(host.name, crash_point)
        else:
            self._schedule_wakeup(host, node, now)

    def _complete(
        self, host: Host, node: Node, now: Instant, crash_point: CrashMoment | None
    ) -> None:
        """Finish a turn: commit, and then send the node's output.

        If `crash_point` is set, the node may crash before it has sent everything.
        """
        if node.tracer.active:
            local = self.host_time(host)
            node.tracer.commit(local, host.storage.commit, lambda: local)
        else:
            host.storage.commit()
        if node.meter.has_work:
            # A pending report waits for the next turn, because a wakeup would change every seed.
            node.meter.end_turn(now.monotonic_s, now.host_ms)
        if crash_point is CrashMoment.AMID_SENDING:
            destinations = self.rng.randrange(
                1 + len(node.outbox.to_peers) + len(node.outbox.to_clients)
            )
            self.flush(host, node, destinations)
        elif crash_point is None:
            self.flush(host, node)

    def flush(self, host: Host, node: Node, destinations_max: int | None = None) -> None:
        """Send a node's output. `destinations_max` simulates a crash partway through sending."""
        outbox = node.outbox
        peers = dict(islice(outbox.to_peers.items(), destinations_max))
        clients = list(outbox.to_clients.items())
        if destinations_max is not None:
            clients = clients[: destinations_max - len(peers)]
        self.send_to_peers(node, peers)
        for routing_id, replies in clients:
            if routing_id in host.connections:
                host.connections[routing_id].send_replies(replies)
                continue
            for reply in decode_expanded_replies(encode_frame(replies)):
                self.on_reply(host.name, reply)
        for event in outbox.events:
            self.on_event(host.name, event)
        outbox.clear()

    def send_to_peers(self, node: Node, queues: Mapping[str, list[PeerMessage]]) -> None:
        """Send one frame to each of the given peers."""
        clock = node.outbox.event_clock.encoded
        for receiver, messages in queues.items():
            self.network.send(node.identity.name, receiver, node.ring_epoch, messages, clock)

    def _schedule_wakeup(self, host: Host, node: Node, now: Instant) -> None:
        wait_s = max(node.timers.next_s() - now.monotonic_s, 0.001)
        at_s = self.time.time_s + wait_s
        planned_s = self._wakeups.get(host.name)
        if planned_s is not None and self.time.time_s < planned_s <= at_s:
            return
        self._wakeups[host.name] = at_s
        self.time.at(at_s, lambda: self._take_turn(host))
