"""Simulated hosts for topology consensus: disks, processes and unordered in-flight messages.

A turn has the same steps as in the real runtime: activate the newest topology, handle one event,
commit, and send. A process can crash before the commit, which discards the turn, or after the
commit with only some of its messages sent.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import count

from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.memory_storage import DiskImage, MemoryStorageEngine
from kvctl_node.consensus.topology_agreement import ConsensusCoordinator
from kvctl_node.consensus.topology_log import TopologyLog
from kvctl_node.errors import ProtocolError
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.peer_messages import PeerMessage
from kvctl_node.topology.cluster_map import ClusterMap
from kvctl_node.topology.placement import ReplicaPlacement
from tests.simulation.consensus.oracle import ConsensusOracle
from tests.unit.node.topology.cluster_maps import founding_map

PARTITIONS = 4
UUID = "storage_uuid"
MESSAGES_MAX = 200


@dataclass
class SimulatedProgress:
    """A host's progress through the active topology change. Each stage takes a random time."""

    world: ConsensusWorld
    host: ConsensusHost
    ready_s: dict[tuple[str, bytes], float] = field(default_factory=dict)

    def _is_ready(self, stage: str) -> bool:
        assert (
            self.host.consensus is not None and self.host.consensus.topology_log.active is not None
        )
        ready_s = self.ready_s.setdefault(
            (stage, self.host.consensus.topology_log.active.hash),
            self.world.time_s + self.world.rng.uniform(0.0, 3.0),
        )
        return self.world.time_s >= ready_s

    @property
    def is_caught_up(self) -> bool:
        return self._is_ready("whole")

    @property
    def is_drained(self) -> bool:
        return self._is_ready("drained")


@dataclass
class ConsensusHost:
    """A simulated host. `consensus` is its process, or None while the process is down."""

    name: str
    storage: MemoryStorageEngine
    consensus: ConsensusCoordinator | None = None
    outbox: Outbox = field(default_factory=Outbox)
    gone: bool = False
    """Whether the host is permanently down, because its disk is lost or it was decommissioned."""
    backup: DiskImage | None = None
    """An earlier image of the disk."""
    seed_topology: ClusterMap | None = None
    """The topology that the node starts from if its disk is empty."""
    restart_epoch: int = 0
    """The epoch that the node will use when it restarts. Meaningful only while it is down."""
    crash_before: str = ""
    """The step of the next turn at which the process crashes: "commit" or "send"."""

    @property
    def uuid(self) -> str:
        """The UUID stored on the disk, regardless of what the process reports."""
        return (self.storage.metadata(UUID) or b"").decode()


class ConsensusWorld:
    """All hosts and the messages in flight between them."""

    def __init__(
        self,
        rng: random.Random,
        founders: int,
        placement: ReplicaPlacement | None = None,
        centers: str = "",
    ) -> None:
        """`centers` has one data center letter per founding node, or is empty for a single one."""
        self.rng = rng
        self.time_s = 0.0
        self.oracle = ConsensusOracle()
        self.messages: list[tuple[str, str, PeerMessage]] = []
        self.cuts: set[tuple[str, str]] = set()
        """Directed links that drop every message."""
        self._ids = count(1)
        self._uuids = count(1)
        template = founding_map(centers or founders, PARTITIONS)
        self.hosts = {name: ConsensusHost(name, MemoryStorageEngine()) for name in template.by_name}
        members = tuple(
            replace(member, uuid=self.new_uuid(member.name)) for member in template.members
        )
        self.initial = ClusterMap(members, placement or template.old)
        self.oracle.begin(self.initial)
        for name in template.by_name:
            self.start(name, may_be_stale=False)

    # ------------------------------------------------------------ Hosts

    def new_uuid(self, name: str) -> str:
        """Assign a new UUID to a host's disk, and return it."""
        uuid = f"{name}-{next(self._uuids)}"
        self.hosts[name].storage.set_metadata(UUID, uuid.encode())
        self.hosts[name].storage.commit()
        return uuid

    def add_host(self, name: str, seed_topology: ClusterMap) -> str:
        """Start a host with an empty disk that contacts the given members. Return its UUID."""
        self.hosts[name] = ConsensusHost(name, MemoryStorageEngine(), seed_topology=seed_topology)
        uuid = self.new_uuid(name)
        self.start(name, may_be_stale=True)
        return uuid

    def start(self, name: str, *, may_be_stale: bool = False) -> None:
        """Start the host's process from the state on its disk."""
        host = self.hosts[name]
        assert host.consensus is None and not host.gone
        host.outbox = Outbox(first_id=next(self._ids) << 20)
        host.consensus = ConsensusCoordinator(
            NodeIdentity(name, host.uuid, generation=1, actor_epoch=1, nonce="", pid=0),
            TopologyLog(
                host.storage, host.seed_topology or self.initial, may_be_stale=may_be_stale
            ),
            host.storage,
            host.outbox,
            random.Random(self.rng.random()),
            SimulatedProgress(self, host),
        )
        self.turn(host, lambda consensus: None)

    def crash(self, name: str) -> None:
        """Kill the process and discard its uncommitted writes."""
        host = self.hosts[name]
        host.consensus = None
        host.storage.crash()
        host.restart_epoch = self.oracle.durable_epoch(host.storage)

    def replace_disk(self, name: str, image: DiskImage, known: ClusterMap) -> None:
        """Restart a host with an empty disk or a backup.

        The disk is marked as possibly stale and gets a new UUID, because it has lost the old disk's
        promises.
        """
        host = self.hosts[name]
        if host.consensus is not None:
            self.crash(name)
        host.storage.restore(image)
        host.seed_topology = known
        self.new_uuid(name)
        self.start(name, may_be_stale=True)

    # ------------------------------------------------------------ Turns

    @property
    def now(self) -> Instant:
        """The current simulated time."""
        return Instant(self.time_s, int(self.time_s * 1000))

    def turn(self, host: ConsensusHost, handle: Callable[[ConsensusCoordinator], None]) -> None:
        """Run one turn, stopping early if the process is scheduled to crash."""
        consensus = host.consensus
        assert consensus is not None
        crash_before, host.crash_before = host.crash_before, ""
        consensus.topology_log.activate_newest()
        try:
            handle(consensus)
        except ProtocolError:
            self.oracle.rejected += 1
        consensus.check_invariants()
        if crash_before == "commit":
            self.crash(host.name)
            return
        host.storage.commit()
        self.oracle.on_commit(host.name, host.uuid, consensus)
        self._send(host, partially=crash_before == "send")
        if crash_before == "send":
            self.crash(host.name)
        self.oracle.check_fences(self.active_epochs())

    def _send(self, host: ConsensusHost, *, partially: bool) -> None:
        for receiver, messages in host.outbox.to_peers.items():
            for message in messages:
                if not partially or self.rng.random() < 0.5:
                    self.messages.append((host.name, receiver, message))
        host.outbox.clear()
        while len(self.messages) > MESSAGES_MAX:
            self.messages.pop(self.rng.randrange(len(self.messages) // 2))

    def active_epochs(self) -> dict[str, int]:
        """Return the epoch that each host serves with, or will serve with after a restart."""
        epochs = {}
        for name, host in self.hosts.items():
            if host.consensus is not None and host.consensus.topology_log.active is not None:
                epochs[name] = host.consensus.topology_log.active.epoch
            elif host.consensus is None and not host.gone:
                epochs[name] = host.restart_epoch
        return epochs

    def reachable_from(self, name: str) -> set[str]:
        """Return the running nodes that have a working link to `name` in both directions."""
        return {
            peer
            for peer, host in self.hosts.items()
            if host.consensus is not None and not {(name, peer), (peer, name)} & self.cuts
        }

    def tick(self, name: str) -> None:
        """Run a node's timers, and occasionally gossip its epoch to a peer."""
        host = self.hosts[name]
        reachable = self.reachable_from(name)
        self.turn(host, lambda consensus: consensus.on_tick(self.now, reachable))
        if host.consensus is not None and self.rng.random() < 0.2:
            epoch = host.consensus.topology_log.newest.epoch
            peer = self.rng.choice(sorted(reachable - {name}) or [name])
            if peer != name:
                self.turn(self.hosts[peer], lambda consensus: consensus.on_peer_epoch(name, epoch))

    def deliver(self, index: int) -> None:
        """Deliver a message, or drop it if its link is cut or its receiver is down."""
        sender, receiver, message = self.messages.pop(index)
        host = self.hosts.get(receiver)
        if host is None or host.consensus is None or (sender, receiver) in self.cuts:
            return
        self.turn(
            host, lambda consensus: consensus.handlers()[type(message)](sender, message, self.now)
        )

    def deliver_where(self, matches: Callable[[str, str, PeerMessage], bool]) -> None:
        """Deliver matching messages, oldest first, until none remain in flight."""
        while True:
            for index, message in enumerate(self.messages):
                if matches(*message):
                    self.deliver(index)
                    break
            else:
                return
