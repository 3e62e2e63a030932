"""A virtual cluster that keeps its messages in the air, and tells what happens.

It is the `VirtualCluster` of the scenarios. Messages wait until somebody delivers them, except
those of groups that pass by themselves, such as gossip. What happens is read off the real nodes:
what they commit, send, record and answer.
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
"""How long a message takes that passes by itself."""
PASSING = (PINGS, GOSSIP, MAP)
"""The groups that pass by themselves, unless somebody holds them."""
SAID_OTHERWISE = KEY_EVENTS | {
    *("sibling_created", "siblings_settled", "copies_brought_home", "merkle_built"),
    *("peer_reachable", "peer_unreachable", "map_chain_read"),
}
"""Events that tell what copies or other events tell already."""
KEYS_TOLD_MAX = 3
CRASH_POINTS = {
    DeathStep.BEFORE_COMMIT: "before committing",
    DeathStep.BEFORE_SEND: "after committing but before replying",
}
"""Descriptions of the points in a write at which the `crash` step can stop a node."""
_CRASHES = {f"died {step.value}": f"crashed {when}" for step, when in CRASH_POINTS.items()}


class WatchedCluster(VirtualCluster):
    """Nodes n1..nN; all that happens is written to the journal."""

    checks_invariants = False  # to take a step back repeats all others, which should be quick

    def __init__(self, config: ClusterConfig, seed: int) -> None:
        self.air = Air()
        self.log = ClientLog()
        self.journal: list[Entry] = []
        self.node_events: list[NodeEvent] = []
        """All that the nodes have told."""
        self.steps = 0
        """How many were taken, with the one that is under way."""
        self.passing = set(PASSING)
        self.faults: list[LinkFault] = []
        """What links lose messages, and how many they have lost."""
        self.keys_asked: dict[bytes, None] = {}
        """The keys that clients spoke of, the last one last."""
        self.writers: dict[str, int] = {}
        """Client → the number by which nodes know it."""
        self.seen: dict[tuple[str, bytes], bytes] = {}
        """(client, key) → the token of the context that it got last."""
        self.waiting: dict[str, list[ClientPut | ClientGet]] = {}
        """Node → requests that wait for the next one, to share its frame."""
        self.backups: dict[str, DiskImage] = {}
        """Node → the copy of its disk."""
        self.disturbed: list[bool] = []
        """Second of the run → whether links were cut then, or a node was down."""
        self.planned: PlanAnswer | None = None
        """The last change of the members that was planned."""
        self.measured: tuple[WorkloadOptions, list[Measurement]] | None = None
        """What the last benchmark was about, and what its client found."""
        self.listed: list[bytes] = []
        """The keys that a client listed last."""
        self.asked: dict[int, tuple[str, bytes]] = {}
        """Unanswered request → who asked, for which key."""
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
        """The ring in force; if no node runs, that of the configuration."""
        return super().ring if self.running() else founding_map(self.config).ring

    @property
    def quorum(self) -> QuorumConfig:
        """N, R, W and mode in force."""
        running = self.running()
        return self.node(running[0]).parts.quorum.config if running else self.config.quorum

    def awake(self) -> list[str]:
        """The nodes that run, and are not paused."""
        return [name for name in self.running() if not self.hosts[name].paused]

    def _look_around(self) -> None:
        self.disturbed.append(bool(self.faults) or len(self.running()) < len(self.config.names))
        self.time.after(1.0, self._look_around)

    def copy_at(self, name: str, key: bytes) -> bytes:
        """What a disk holds of a key, b"" if nothing."""
        storage = self.hosts[name].storage
        record = storage.committed(partition_of(key, self.config.partitions), key)
        return b"" if record is None else record.content

    def faults_at(self, name: str) -> tuple[LinkFault, ...]:
        """What links of a node lose messages, and how many each fault has hit."""
        return tuple(fault.at(name) for fault in self.faults if fault.touches(name))

    def note(self, node: str, text: str) -> None:
        """Something happened at a node; "": for all."""
        self.journal.append(Entry(EntryKind.HAPPENED, node, text))

    def tell_of(self, kind: EntryKind, flight: Flight) -> None:
        """Something happened to a message."""
        told = flight.told
        words = (told.line, flight.receiver, told.kind.word, told)
        self.journal.append(Entry(kind, flight.sender, *words))

    # ------------------------------------------------------------ what the world tells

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
        told = NodeEvent(
            at_ms=self.now_of(self.hosts[name]).wall_ms,
            node=name,
            generation=generation,
            seq=self._told[name, generation],
            kind=event.kind,
            fields=event.fields,
            clock=event.clock,
        )
        self.node_events.append(told)
        if event.kind not in SAID_OTHERWISE:
            self.note(name, plain_words([told]).removeprefix(f"{name} "))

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
        """Keep a message in the air, unless its group passes by itself."""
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
        """Whether no fault loses it."""
        gets_through = True
        for place, fault in enumerate(self.faults):
            types = MESSAGE_KINDS.get(fault.messages, (object,))
            if (sender, receiver) in fault.links and isinstance(message, types):
                self.faults[place] = replace(fault, hits=fault.hits + 1)
                gets_through = False
        return gets_through

    def _on_message(
        self, sender: str, receiver: str, message: PeerMessage, arrives_s: float | None
    ) -> None:
        """Tell that a message was lost on a link that is cut."""
        if arrives_s is None and KINDS[type(message)].group not in self.passing:
            told = self._reader.read(sender, receiver, message)
            lost = Flight(sender=sender, receiver=receiver, message=message, data=b"", told=told)
            self.tell_of(EntryKind.LOST, lost)


def _context_in(reply: ClientReply) -> bytes:
    """What a client has seen with this answer, b"" if nothing."""
    if isinstance(reply, PutDone):
        return reply.context
    if isinstance(reply, GetDone) and reply.content:
        return encode_context(decode_object(reply.content).context)
    return b""


class DiskWatch:
    """Tells what the commits of a node change."""

    def __init__(self, cluster: WatchedCluster, name: str, storage: MemoryStorageEngine) -> None:
        self._cluster, self._name, self._storage = cluster, name, storage

    def on_put(self, place: Position, old: Record | None, new: Record | None) -> None:
        """It counts when it is committed."""

    def on_crash(self) -> None:
        """What was not committed never happened."""

    def on_commit(self, records: dict[Position, Record | None]) -> None:
        """Tell which copies change."""
        stored: list[tuple[bytes, bytes]] = []
        dropped: list[tuple[bytes, bytes]] = []
        for place, record in records.items():
            before = self._storage.committed(*place)
            content = b"" if record is None else record.content
            self._cluster.log.stored.setdefault(place.key, []).append(content)
            if content != (b"" if before is None else before.content):
                (stored if content else dropped).append((place.key, content))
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
        """Its versions, and the length of its version vector once that is more than the owners'."""
        entries = len(decode_object(content).context.vector)
        if entries <= self._cluster.config.quorum.n:
            return copy_text(content)
        return f"{copy_text(content)} ({entries} vector clock entries)"
