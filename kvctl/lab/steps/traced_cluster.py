"""A simulated cluster that holds messages in flight and records events in a journal.

It extends the `SimulatedCluster` that the scenario tests use. Messages wait for a `deliver` step
unless their group, such as gossip, is delivered automatically. The journal is derived from what the
real nodes commit, send, emit and reply.
"""

from __future__ import annotations

from collections import Counter

from msgspec.structs import replace

from kvctl.analysis.event_format import plain_words
from kvctl.bench.workload import Measurement, WorkloadOptions
from kvctl.lab.assertions.history import ClientLog
from kvctl.lab.steps.in_flight import Air, Flight
from kvctl.lab.steps.journal import Entry, EntryKind
from kvctl.lab.steps.message_labels import (
    GOSSIP,
    KINDS,
    MAP,
    PINGS,
    MessageReader,
    copy_text,
    reply_text,
    text_of,
)
from kvctl.sim.cluster import VirtualCluster
from kvctl.sim.hosts import DeathStep, Host
from kvctl.sim.memory_storage import DiskImage, MemoryStorageEngine
from kvctl_node.causality.context_token import encode_token
from kvctl_node.causality.dvvset import decode_object, encode_context, is_deleted
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.ports import Position, Record
from kvctl_node.ports.outbox import Event
from kvctl_node.protocol.admin_messages import PlanAnswer
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientReply,
    ClientRequest,
    GetDone,
    PutDone,
)
from kvctl_node.protocol.codec import encode_frame
from kvctl_node.protocol.events import KEY_EVENTS, NodeEvent
from kvctl_node.protocol.link_fault import MESSAGE_KINDS, LinkFault
from kvctl_node.protocol.peer_messages import PeerFrame, PeerMessage
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.topology.initial import founding_map

LATENCY_S = 0.0002
"""The latency of an automatically delivered message."""
PASSING = (PINGS, GOSSIP, MAP)
"""The message groups that are delivered automatically until a `hold` step names them."""
SAID_OTHERWISE = KEY_EVENTS | {
    *("sibling_created", "siblings_settled", "copies_brought_home", "merkle_built"),
    *("peer_reachable", "peer_unreachable", "map_chain_read"),
}
"""Node events that are left out of the journal because other entries cover them."""
KEYS_TOLD_MAX = 3
CRASH_POINTS = {
    DeathStep.BEFORE_COMMIT: "before committing",
    DeathStep.BEFORE_SEND: "after committing but before replying",
}
"""Descriptions of the points in a write at which the `crash` step can stop a node."""
_CRASHES = {f"died {step.value}": f"crashed {when}" for step, when in CRASH_POINTS.items()}


class WatchedCluster(VirtualCluster):
    """A simulated cluster of nodes n1..nN that records its activity in `journal`."""

    checks_invariants = False  # Undo replays the run, so steps must be fast.

    def __init__(self, config: ClusterConfig, seed: int) -> None:
        self.air = Air()
        self.log = ClientLog()
        self.journal: list[Entry] = []
        self.node_events: list[NodeEvent] = []
        """Every event that the nodes have emitted."""
        self.steps = 0
        """The number of steps executed, including the one in progress."""
        self.passing = set(PASSING)
        self.faults: list[LinkFault] = []
        """The active link faults, with their counts of dropped messages."""
        self.keys_asked: dict[bytes, None] = {}
        """An ordered set of the keys that clients have requested, most recent last."""
        self.writers: dict[str, int] = {}
        """Numeric client IDs by client name."""
        self.seen: dict[tuple[str, bytes], bytes] = {}
        """The most recent causal context token for each (client, key)."""
        self.waiting: dict[str, list[ClientPut | ClientGet]] = {}
        """Requests held back by `--with-next` to share a frame with the next request, by node."""
        self.backups: dict[str, DiskImage] = {}
        """Disk snapshots by node."""
        self.disturbed: list[bool] = []
        """For each second of the run, whether a link was cut or a node was down."""
        self.planned: PlanAnswer | None = None
        """The most recently planned membership change."""
        self.measured: tuple[WorkloadOptions, list[Measurement]] | None = None
        """The options and measurements of the most recent benchmark."""
        self.listed: list[bytes] = []
        """The keys returned by the most recent scan."""
        self.asked: dict[int, tuple[str, bytes]] = {}
        """The client and key of each request that awaits a reply, by request ID."""
        self._reader = MessageReader()
        self._told: Counter[tuple[str, int]] = Counter()
        super().__init__(config=config, seed=seed, latency_s=(LATENCY_S, LATENCY_S))
        for host in self.hosts.values():
            self.on_new_host(host)
        self.journal.clear()
        self._look_around()
        self.network.keep = self._keep
        self.network.tap = self._gets_through
        self.network.witness = self._on_message

    @property
    def ring(self) -> PartitionMap:
        """The active ring, or the configured initial ring if no node is running."""
        return super().ring if self.running() else founding_map(self.config).ring

    @property
    def quorum(self) -> QuorumConfig:
        """The active values of N, R, W and the quorum mode."""
        running = self.running()
        return self.node(running[0]).parts.quorum.config if running else self.config.quorum

    def awake(self) -> list[str]:
        """Return the names of the nodes that are running and not paused."""
        return [name for name in self.running() if not self.hosts[name].paused]

    def _look_around(self) -> None:
        self.disturbed.append(bool(self.faults) or len(self.running()) < len(self.config.names))
        self.time.after(1.0, self._look_around)

    def copy_at(self, name: str, key: bytes) -> bytes:
        """Return the encoded record that a node has committed for a key, or b"" if it has none."""
        storage = self.hosts[name].storage
        record = storage.committed(partition_of(key, self.config.partitions), key)
        return b"" if record is None else record.content

    def faults_at(self, name: str) -> tuple[LinkFault, ...]:
        """Return the faults that affect a node's links, with their counts of dropped messages."""
        return tuple(fault.at(name) for fault in self.faults if fault.touches(name))

    def note(self, node: str, text: str) -> None:
        """Add an event to the journal. Pass "" as `node` for a cluster-wide event."""
        self.journal.append(Entry(EntryKind.HAPPENED, node, text))

    def tell_of(self, kind: EntryKind, flight: Flight) -> None:
        """Record in the journal that a message was sent, delivered or lost."""
        label = flight.told
        fields = (label.line, flight.receiver, label.kind.word, label)
        self.journal.append(Entry(kind, flight.sender, *fields))

    # ------------------------------------------------------------ simulator hooks

    def on_new_host(self, host: Host) -> None:
        self._reader.meet(host.name)
        host.storage.witnesses.append(DiskWatch(self, host.name, host.storage))

    def on_death(self, name: str, why: str) -> None:
        self.note(name, _CRASHES.get(why) or why.replace("ended:", "exited:", 1))

    def send(self, via: str, *requests: ClientRequest) -> None:
        for request in requests:
            if isinstance(request, ClientPut | ClientGet):
                client = self.asked[request.id][0] if request.id in self.asked else "nobody"
                self.log.on_request(client, via, request, self.wall_ms)
        super().send(via, *requests)

    def on_event(self, name: str, event: Event) -> None:
        super().on_event(name, event)
        generation = self.node(name).identity.generation
        self._told[name, generation] += 1
        node_event = NodeEvent(
            at_ms=self.now_of(self.hosts[name]).wall_ms,
            node=name,
            generation=generation,
            seq=self._told[name, generation],
            kind=event.kind,
            fields=event.fields,
            clock=event.clock,
        )
        self.node_events.append(node_event)
        if event.kind not in SAID_OTHERWISE:
            self.note(name, plain_words([node_event]).removeprefix(f"{name} "))

    def on_reply(self, name: str, reply: ClientReply) -> None:
        super().on_reply(name, reply)
        self.log.on_reply(reply, self.wall_ms)
        if reply.id not in self.asked:
            return
        client, key = self.asked.pop(reply.id)
        context = _context_in(reply)
        if context:
            cluster_id = self.config.cluster_id
            self.seen[client, key] = encode_token(context, cluster_id=cluster_id, key=key)
        self.journal.append(Entry(EntryKind.ANSWERED, name, reply_text(reply), client))

    def _keep(self, receiver: str, frame: PeerFrame) -> bool:
        """Hold a message in flight and return True, unless its group is delivered automatically."""
        [message] = frame.messages
        if KINDS[type(message)].group in self.passing:
            return False
        flight = Flight(
            sender=frame.sender,
            receiver=receiver,
            message=message,
            data=encode_frame(frame),
            told=self._reader.read(frame.sender, receiver, message),
            step=self.steps,
        )
        self.air.flights.append(flight)
        self.tell_of(EntryKind.SENT, flight)
        return True

    def _gets_through(self, sender: str, receiver: str, message: PeerMessage) -> bool:
        """Return True if no fault drops the message. Count a hit on every fault that does."""
        passes = True
        for index, fault in enumerate(self.faults):
            types = MESSAGE_KINDS.get(fault.messages, (object,))
            if (sender, receiver) in fault.links and isinstance(message, types):
                self.faults[index] = replace(fault, hits=fault.hits + 1)
                passes = False
        return passes

    def _on_message(
        self, sender: str, receiver: str, message: PeerMessage, arrives_s: float | None
    ) -> None:
        """Record the loss of a manually delivered message on a cut link."""
        if arrives_s is None and KINDS[type(message)].group not in self.passing:
            label = self._reader.read(sender, receiver, message)
            lost = Flight(sender=sender, receiver=receiver, message=message, data=b"", told=label)
            self.tell_of(EntryKind.LOST, lost)


def _context_in(reply: ClientReply) -> bytes:
    """Return the encoded causal context in a reply, or b"" if it has none."""
    if isinstance(reply, PutDone):
        return reply.context
    if isinstance(reply, GetDone) and reply.content:
        return encode_context(decode_object(reply.content).context)
    return b""


class DiskWatch:
    """A disk observer that writes a node's committed changes to the journal."""

    def __init__(self, cluster: WatchedCluster, name: str, storage: MemoryStorageEngine) -> None:
        self._cluster, self._name, self._storage = cluster, name, storage

    def on_put(self, place: Position, old: Record | None, new: Record | None) -> None:
        """Ignore the write until it is committed."""

    def on_crash(self) -> None:
        """Do nothing, because uncommitted writes were never journaled."""

    def on_commit(self, records: dict[Position, Record | None]) -> None:
        """Journal the records that the commit stores or removes."""
        stored: list[tuple[bytes, bytes]] = []
        dropped: list[tuple[bytes, bytes]] = []
        for position, record in records.items():
            before = self._storage.committed(*position)
            content = b"" if record is None else record.content
            self._cluster.log.stored.setdefault(position.key, []).append(content)
            if content != (b"" if before is None else before.content):
                (stored if content else dropped).append((position.key, content))
        self._tell("stored", stored)
        self._tell("removed", dropped)

    def _tell(self, verb: str, changed: list[tuple[bytes, bytes]]) -> None:
        if len(changed) > KEYS_TOLD_MAX:
            self._cluster.note(self._name, f"{verb} {len(changed):,} keys")
            return
        for key, content in changed:
            self._cluster.note(self._name, f"{verb} {self._record_text(text_of(key), content)}")

    def _record_text(self, key: str, content: bytes) -> str:
        if not content:
            return f"its record for {key}"
        if is_deleted(content):
            return f"a tombstone for {key}"
        return f"{key} = {self._copy_text(content)}"

    def _copy_text(self, content: bytes) -> str:
        """Format a record's versions, adding the vector clock's size if it exceeds N entries."""
        entries = len(decode_object(content).context.vector)
        if entries <= self._cluster.config.quorum.n:
            return copy_text(content)
        return f"{copy_text(content)} ({entries} vector clock entries)"
