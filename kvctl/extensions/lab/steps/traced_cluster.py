"""A simulated cluster that holds messages in flight and records events in a journal.

It extends the `SimulatedCluster` that the scenario tests use. Messages wait for a `deliver` step
unless their group, such as gossip, is delivered automatically. The journal is derived from what the
real nodes commit, send, emit and reply.
"""

from collections import Counter
from functools import partial

from msgspec.structs import replace

from kvctl.analysis.cluster_view.snapshot import StateChange
from kvctl.analysis.event_format import describe_events
from kvctl.bench.meter import Measurement
from kvctl.bench.workload import WorkloadOptions
from kvctl.engine.operator_events import OperatorAction
from kvctl.extensions.lab.assertions.client_request_log import ClientLog
from kvctl.extensions.lab.steps.event_log import EntryKind, JournalEntry, Outages, message_entry
from kvctl.extensions.lab.steps.in_flight import InFlightMessage, InFlightMessages
from kvctl.extensions.lab.steps.message_labels import GOSSIP, KINDS, MAP, PINGS, MessageLabeler
from kvctl.extensions.lab.steps.record_text import (
    format_bytes,
    format_record,
    format_reply,
    record_details,
)
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.hosts import CrashMoment, ExitReason, Host
from kvctl.extensions.simulated_cluster.memory_storage import DiskImage, MemoryStorageEngine
from kvctl_node.causality.context_token import encode_token
from kvctl_node.causality.dvvset import decode_object, encode_context, is_deleted
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.ports import Position, Record
from kvctl_node.protocol.admin_messages import PlanAnswer
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientReply,
    ClientRequest,
    Failed,
    GetDone,
    PutDone,
)
from kvctl_node.protocol.codec import encode_frame
from kvctl_node.protocol.events import (
    KEY_EVENTS,
    CopiesBroughtHome,
    MapChainRead,
    MerkleBuilt,
    NodeEvent,
    PeerReachable,
    PeerUnreachable,
    RequestsFailed,
    SiblingCreated,
    SiblingsSettled,
)
from kvctl_node.protocol.link_fault import MESSAGE_KINDS, Link, LinkFault
from kvctl_node.protocol.peer_messages import PeerFrame, PeerMessage, ReplicaPut
from kvctl_node.protocol.primary_quorums import count_shortfall
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.topology.initial import initial_topology

LATENCY_S = 0.0002
"""The latency of an automatically delivered message."""
DEFAULT_AUTO_GROUPS = (PINGS, GOSSIP, MAP)
"""The message groups that are delivered automatically until a `hold` step names them."""
REDUNDANT_EVENTS = (
    *(SiblingCreated, SiblingsSettled, CopiesBroughtHome, MerkleBuilt),
    *(PeerReachable, PeerUnreachable, MapChainRead, RequestsFailed),
)
"""Node events that are left out of the journal because other entries cover them."""
KEYS_LISTED_MAX = 3
CRASH_POINTS = {
    CrashMoment.BEFORE_COMMIT: "before committing",
    CrashMoment.BEFORE_SEND: "after committing but before replying",
}
"""Descriptions of the points in a write at which the `crash` step can stop a node."""


class TracedCluster(SimulatedCluster):
    """A simulated cluster of nodes n1..nN that records its activity in `journal`."""

    checks_invariants = False  # Undo replays the run, so steps must be fast.

    def __init__(self, config: ClusterConfig, seed: int) -> None:
        self.in_flight = InFlightMessages()
        self.log = ClientLog()
        self.journal: list[JournalEntry] = []
        self.node_events: list[NodeEvent] = []
        """Every event that the nodes have emitted."""
        self.operator_events: list[NodeEvent] = []
        self.steps = 0
        """The number of steps executed, including the one in progress."""
        self.auto_groups = set(DEFAULT_AUTO_GROUPS)
        self.faults: list[LinkFault] = []
        """The active link faults, with their counts of dropped messages."""
        self.requested_keys: dict[bytes, None] = {}
        """An ordered set of the keys that clients have requested, most recent last."""
        self.client_ids: dict[str, int] = {}
        """Numeric client IDs by client name."""
        self.context_tokens: dict[tuple[str, bytes], bytes] = {}
        """The most recent causal context token for each (client, key)."""
        self.deferred_requests: dict[str, list[ClientPut | ClientGet]] = {}
        """Requests held back by `--with-next` to share a frame with the next request, by node."""
        self.backups: dict[str, DiskImage] = {}
        """Disk snapshots by node."""
        self.state_changes: list[StateChange] = []
        """Every exit of a node, link fault and heal."""
        self.last_plan: PlanAnswer | None = None
        """The most recently planned membership change."""
        self.last_bench: tuple[WorkloadOptions, list[Measurement]] | None = None
        """The options and measurements of the most recent benchmark."""
        self.scanned_keys: list[bytes] = []
        """The keys returned by the most recent scan."""
        self.pending_requests: dict[int, tuple[str, ClientPut | ClientGet]] = {}
        """Each request that awaits a reply, with its client, by request ID."""
        self._link_sets: dict[frozenset[Link], frozenset[Link]] = {}
        self._labeler = MessageLabeler()
        self._event_counts: Counter[tuple[str, int]] = Counter()
        super().__init__(config=config, seed=seed, latency_s=(LATENCY_S, LATENCY_S))
        for host in self.hosts.values():
            self.on_new_host(host)
        self.journal.clear()
        self.network.intercept = self._intercept
        self.network.tap = self._passes_faults
        self.network.observer = self._on_message

    @property
    def ring(self) -> PartitionMap:
        """The active ring, or the configured initial ring if no node is running.

        A node with a new disk is consulted last, because it may not have learned the ring yet.
        """
        for name in self.running():
            if self.node(name).knows_ring:
                return self.node(name).parts.ring.map
        return super().ring if self.running() else initial_topology(self.config).ring

    @property
    def transitional(self) -> frozenset[str]:
        """The joining and leaving members, which are never fallback nodes."""
        for name in self.running():
            if self.node(name).knows_ring:
                return self.node(name).parts.ring.transitional
        return frozenset()

    @property
    def quorum(self) -> QuorumConfig:
        """The active values of N, R, W and the quorum mode."""
        running = self.running()
        return self.node(running[0]).parts.quorum.config if running else self.config.quorum

    def is_linearizable(self, key: bytes) -> bool:
        """Return whether a key has one of the cluster's linearizable prefixes."""
        return key.startswith(tuple(prefix.encode() for prefix in self.config.linearizable))

    def responsive_nodes(self) -> list[str]:
        """Return the names of the nodes that are running and not paused."""
        return [name for name in self.running() if not self.hosts[name].paused]

    def stored_content(self, name: str, key: bytes) -> bytes:
        """Return the encoded record that a node has committed for a key, or b"" if it has none."""
        storage = self.hosts[name].storage
        record = storage.committed(partition_of(key, self.config.partitions), key)
        return b"" if record is None else record.content

    def faults_at(self, name: str) -> tuple[LinkFault, ...]:
        """Return the faults that affect a node's links, with their counts of dropped messages."""
        return tuple(fault.at(name) for fault in self.faults if fault.touches(name))

    def note(
        self, node: str, text: str, *, is_failure: bool = False, waited_s: float | None = None
    ) -> None:
        """Add an event to the journal. Pass "" as `node` for a cluster-wide event."""
        outages = Outages(
            # A node that is about to join has not been started yet, so it is not down.
            tuple(name for name, host in self.hosts.items() if host.turns and host.node is None),
            tuple(name for name, host in self.hosts.items() if host.paused),
            tuple(fault.id for fault in self.faults),
            self._cut_links(),
        )
        entry = JournalEntry(
            EntryKind.HAPPENED,
            node,
            text,
            is_failure=is_failure,
            outages=outages,
            waited_s=waited_s,
        )
        self.journal.append(entry)

    def _cut_links(self) -> frozenset[Link]:
        """Return the links that drop every message. Equal results share one set, to save memory."""
        links = frozenset[Link]().union(*(fault.links for fault in self.faults if fault.drop))
        return self._link_sets.setdefault(links, links)

    def note_message(self, kind: EntryKind, flight: InFlightMessage) -> None:
        """Record in the journal that a message was sent, delivered or lost."""
        self.journal.append(message_entry(kind, flight))

    # ------------------------------------------------------------ simulator hooks

    def on_new_host(self, host: Host) -> None:
        self._labeler.register_node(host.name)
        host.storage.observers.append(JournalingDiskObserver(self, host.name, host.storage))

    def on_exit(self, name: str, reason: ExitReason) -> None:
        if isinstance(reason, CrashMoment):
            reason = f"crashed {CRASH_POINTS[reason]}"
        elif not isinstance(reason, str):
            reason = f"exited: {reason.message}"
        self.note(name, reason, is_failure=True)
        self.state_changes.append(StateChange(self.wall_ms, name, "exited"))

    def send(self, via: str, *requests: ClientRequest) -> None:
        for request in requests:
            if isinstance(request, ClientPut | ClientGet):
                client = (
                    self.pending_requests[request.id][0]
                    if request.id in self.pending_requests
                    else "nobody"
                )
                self.log.on_request(client, via, request, self.wall_ms)
        super().send(via, *requests)

    def on_event(self, name: str, event: NodeEvent) -> None:
        super().on_event(name, event)
        generation = self.node(name).identity.generation
        self._event_counts[name, generation] += 1
        node_event = replace(
            event,
            at_ms=self.wall_ms,
            node=name,
            generation=generation,
            seq=self._event_counts[name, generation],
        )
        self.node_events.append(node_event)
        if event.kind not in KEY_EVENTS and not isinstance(event, REDUNDANT_EVENTS):
            self.note(name, describe_events([node_event]).removeprefix(f"{name} "))

    def log_action(self, action: OperatorAction, name: str) -> None:
        """Record an action on a node, as the operator log of a real cluster does."""
        seq = len(self.operator_events) + 1
        self.operator_events.append(action.event(name, at_ms=self.wall_ms, seq=seq))

    def on_reply(self, name: str, reply: ClientReply) -> None:
        if isinstance(reply, Failed) and reply.redirect and reply.primary_quorums:
            self.time.after(LATENCY_S, partial(self._follow_redirect, name, reply))
            return
        super().on_reply(name, reply)
        self.log.on_reply(reply, self.wall_ms)
        if reply.id not in self.pending_requests:
            return
        client, request = self.pending_requests.pop(reply.id)
        key, context = request.key, _reply_context(reply)
        if context:
            cluster_id = self.config.cluster_id
            self.context_tokens[client, key] = encode_token(context, cluster_id=cluster_id, key=key)
        text, failed = format_reply(reply, request), isinstance(reply, Failed)
        self.journal.append(JournalEntry(EntryKind.ANSWERED, name, text, client, is_failure=failed))

    def _follow_redirect(self, name: str, redirect: Failed) -> None:
        """Send a request on to the first node that lacks the fewest of its primary replicas.

        The real client chooses in the same way, after asking the nodes which peers they reach.
        """
        quorums, responsive = redirect.primary_quorums, self.responsive_nodes()

        def shortfall(node: str) -> int:
            reached = [peer for peer in responsive if self.can_reach(node, peer)]
            return count_shortfall(quorums, reached)

        primaries = [node for quorum in quorums for node in quorum.replicas if node in responsive]
        target = min(primaries, key=shortfall, default=name)
        logged = self.log.on_redirect(redirect.id, target)
        if redirect.id in self.pending_requests:
            self.note(name, f"redirected {logged.client} ({redirect.message})")
            if primaries and not shortfall(target):
                outcome = ", which reaches enough primary replicas"
            else:
                outcome = " to use fallback nodes, because no node reaches enough primary replicas"
            self.note("", f"{logged.client} resent the request to {target}{outcome}")
        super().send(target, replace(logged.request, id=redirect.id, needs_primaries=False))

    def _intercept(self, receiver: str, frame: PeerFrame) -> bool:
        """Hold a message in flight for manual delivery, and return True.

        Return False instead if the message belongs to a group that is delivered automatically.
        """
        [message] = frame.messages
        if isinstance(message, ReplicaPut) and message.stands_for:
            for _, request in self.pending_requests.values():
                if isinstance(request, ClientPut) and request.key == message.key:
                    self.log.on_fallback(request.id, frame.sender, receiver, message.stands_for)
        if KINDS[type(message)].group in self.auto_groups:
            return False
        flight = InFlightMessage(
            sender=frame.sender,
            receiver=receiver,
            message=message,
            data=encode_frame(frame),
            label=self._labeler.label(frame.sender, receiver, message),
            step=self.steps,
        )
        self.in_flight.flights.append(flight)
        self.note_message(EntryKind.SENT, flight)
        return True

    def _passes_faults(self, sender: str, receiver: str, message: PeerMessage) -> bool:
        """Return True if no fault drops the message.

        Increment the hit count of each fault that drops it.
        """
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
        if arrives_s is None and KINDS[type(message)].group not in self.auto_groups:
            label = self._labeler.label(sender, receiver, message)
            lost = InFlightMessage(
                sender=sender, receiver=receiver, message=message, data=b"", label=label
            )
            self.note_message(EntryKind.LOST, lost)


def _reply_context(reply: ClientReply) -> bytes:
    """Return the encoded causal context in a reply, or b"" if it has none."""
    if isinstance(reply, PutDone):
        return reply.context
    if isinstance(reply, GetDone) and reply.content:
        return encode_context(decode_object(reply.content).context)
    return b""


class JournalingDiskObserver:
    """A disk observer that writes a node's committed changes to the journal."""

    def __init__(self, cluster: TracedCluster, name: str, storage: MemoryStorageEngine) -> None:
        self._cluster, self._name, self._storage = cluster, name, storage

    def on_put(self, position: Position, old: Record | None, new: Record | None) -> None:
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
        self._note_changes("stored", stored)
        self._note_changes("removed", dropped)

    def _note_changes(self, verb: str, changed: list[tuple[bytes, bytes]]) -> None:
        if len(changed) > KEYS_LISTED_MAX:
            self._cluster.note(self._name, f"{verb} {len(changed):,} keys")
            return
        for key, content in changed:
            self._cluster.note(
                self._name, f"{verb} {self._record_text(format_bytes(key), content)}"
            )

    def _record_text(self, key: str, content: bytes) -> str:
        if not content:
            return f"its record for {key}"
        if is_deleted(content):
            return f"a tombstone for {key}{record_details(content)}"
        return f"{key} = {self._versions_text(content)}"

    def _versions_text(self, content: bytes) -> str:
        """Format a record's versions.

        If the vector clock has more than N entries, also show its size.
        """
        entries = len(decode_object(content).context.vector)
        if entries <= self._cluster.config.quorum.n:
            return format_record(content)
        return f"{format_record(content)} ({entries} vector clock entries)"
