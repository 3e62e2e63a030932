"""Node events, written as JSON lines to the node's event log and event socket.

    {"at": 1763878461123, "node": "n1", "generation": 4, "seq": 17, "kind": "hint_stored",
     "clock": {"n1": 17, "n3": 9}, "target": "n3", "count": 2, "queued": 2}

Each kind of event is a subclass of `NodeEvent`, whose tag is the `kind` in its line. The core
creates an event with the fields of its kind, and the outbox and the runtime add the common ones.

A field is left out of the line while it has its default value. A field that some stored events lack
defaults to None, which means that it was not recorded.
"""

from collections.abc import Iterable, Sequence
from typing import Any, ClassVar, Final

import msgspec

from kvctl_node.protocol.link_fault import LinkFault

_encode = msgspec.json.Encoder().encode
COMMON_FIELDS: Final = frozenset(("at", "node", "generation", "seq", "kind", "clock"))
"""The fields that every event has in JSON."""


class NodeEvent(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, tag_field="kind"):
    """An event that a node logged. (generation, seq) orders the events of one node."""

    template: ClassVar[str] = ""
    """The description of the kind. The subject is the node, and braces name fields."""

    at_ms: int = msgspec.field(default=0, name="at")
    """The host's wall-clock time, which no clock fault affects."""
    node: str = ""
    generation: int = 0
    """The number of times that the node has started."""
    seq: int = 0
    """A sequence number that starts at 1 in each generation, so gaps reveal missed events."""
    clock: dict[str, int] = {}
    """The event's vector clock (see `kvctl_node.protocol.event_clock`)."""

    @property
    def kind(self) -> str:
        return str(self.__struct_config__.tag)

    @property
    def subject(self) -> str:
        """The other node that the event is about, or "" if there is none."""
        return ""

    def details(self) -> dict[str, Any]:
        """Return the fields of the event's kind as plain data, for display."""
        document: dict[str, Any] = msgspec.to_builtins(self)
        for name in COMMON_FIELDS:
            document.pop(name, None)
        return document

    def to_document(self) -> dict[str, Any]:
        """Return the event as a flat dictionary, with the common fields first."""
        return {
            "at": self.at_ms,
            "node": self.node,
            "generation": self.generation,
            "seq": self.seq,
            "kind": self.kind,
            "clock": self.clock,
            **self.details(),
        }

    def to_line(self) -> bytes:
        """Return the event as a JSON line, without the trailing newline."""
        return _encode(self.to_document())


class KeyEvent(NodeEvent, frozen=True):
    """An event about one key."""

    key: str


class MemberEvent(NodeEvent, frozen=True):
    """An event about a member of the cluster."""

    member: str

    @property
    def subject(self) -> str:
        return self.member


class PeerEvent(NodeEvent, frozen=True):
    """An event about the node's dealings with a peer."""

    peer: str

    @property
    def subject(self) -> str:
        return self.peer


class HintEvent(NodeEvent, frozen=True):
    """An event about some of the hints that the node holds for `target`."""

    target: str
    count: int

    @property
    def subject(self) -> str:
        return self.target


# ---------------------------------------------------------------- keys


class KeyWritten(KeyEvent, frozen=True, kw_only=True, tag="key_written"):
    template = "coordinated a {op} of {key}"
    op: str
    how: str
    update: str = ""
    dot: tuple[str, int]
    version: Sequence[tuple[str, int]]
    unseen: Sequence[tuple[str, int, int]] = ()
    actors: dict[str, int] = {}
    retry: bool = False
    siblings: int
    acked: Sequence[str]
    hinted: dict[str, str]
    away: Sequence[str] = ()
    bypassed: Sequence[str] = ()
    """The reachable primary replicas that the coordinator left out. Only old logs have any."""
    sure: bool = True
    request: str = ""
    """The request's ID, if the write is unconfirmed or a retry, and so may have several dots."""
    expires_ms: int | None = None


class WritesSkipped(NodeEvent, frozen=True, tag="writes_skipped"):
    template = "coordinated writes that sampling left out of the event log: {count}"
    count: int
    watched: Sequence[str] = ()


class CopyStored(KeyEvent, frozen=True, tag="copy_stored"):
    template = "stored {key}, received from {peer}"
    peer: str
    stands_for: str = ""
    was_hint: bool = False

    @property
    def subject(self) -> str:
        return self.peer


class SiblingCreated(KeyEvent, frozen=True, tag="sibling_created"):
    template = "has siblings for {key}"
    siblings: int


class SiblingsSettled(KeyEvent, frozen=True, tag="siblings_settled"):
    template = "no longer has siblings for {key}"


class ReadRepaired(KeyEvent, frozen=True, tag="read_repaired"):
    template = "started a read repair of {key} on {nodes}"
    nodes: Sequence[str]


class ClockTruncated(KeyEvent, frozen=True, tag="clock_truncated"):
    template = "pruned the vector clock of {key}"
    dropped: Sequence[str]


class CopyLost(KeyEvent, frozen=True, tag="copy_lost"):
    template = "discarded a corrupt record for {key}: {reason}"
    reason: str
    actor_epoch: int


class RequestsForgotten(KeyEvent, frozen=True, tag="requests_forgotten"):
    template = "evicted {count} idempotency records for {key}"
    count: int


# ---------------------------------------------------------------- requests


class RequestsFailed(NodeEvent, frozen=True, tag="requests_failed"):
    template = "failed {count} attempts ({rejected} rejected, {unknown} unknown): {cause}"
    count: int
    rejected: int
    unknown: int
    first_ms: int
    last_ms: int
    cause: str
    """The most frequent of the `causes`."""
    causes: dict[str, int]
    message: str


# ---------------------------------------------------------------- hints


class HintStored(HintEvent, frozen=True, kw_only=True, tag="hint_stored"):
    template = "stored {count} hints for {target} ({queued} pending)"
    writes: int | None = None
    """The number of writes that the hints cover. If None, `count` is a number of writes."""
    queued: int
    keys: Sequence[str] | None = None
    """The first few of the keys."""


class HintDelivered(HintEvent, frozen=True, tag="hint_delivered"):
    template = "delivered {count} hints to {target} ({queued} pending)"
    queued: int
    keys: Sequence[str] | None = None
    """The first few of the keys."""


class HintRedirected(HintEvent, frozen=True, tag="hint_redirected"):
    template = "redirected {count} hints for {target} to other replicas ({queued} pending)"
    queued: int
    replacements: dict[str, int]
    """The number of hints that took their place, by target. One hint can become several."""


class HintDropped(HintEvent, frozen=True, tag="hint_dropped"):
    template = "dropped {count} hints for {target}: {reason}"
    reason: str


# ---------------------------------------------------------------- anti-entropy


class MerkleBuilt(NodeEvent, frozen=True, tag="merkle_built"):
    template = "built its Merkle tree ({keys} keys)"
    keys: int
    damaged: int
    drifted: int


class MerkleRound(PeerEvent, frozen=True, tag="merkle_round"):
    template = "compared Merkle trees with {peer}: {state}"
    trigger: str
    state: str
    partitions: int
    leaves_differing: int
    keys_differing: int
    keys_repaired: int
    bytes: int
    full_copy_bytes: int


class KeysRepaired(PeerEvent, frozen=True, tag="keys_repaired"):
    template = "repaired {count} keys with {peer}"
    count: int
    tombstones: int | None = None
    """How many of the `count` keys are deleted."""
    keys: Sequence[str] | None = None
    """The first few of the keys."""


class CopiesProven(NodeEvent, frozen=True, tag="copies_proven"):
    template = "verified {count} records rewritten after corruption"
    count: int
    doubted: int


class TombstoneReaped(NodeEvent, frozen=True, tag="tombstone_reaped"):
    template = "garbage-collected {count} tombstones that all replicas had stored"
    count: int
    keys: Sequence[str] | None = None
    """The first few of the keys."""


# ---------------------------------------------------------------- members


class NodeStarted(NodeEvent, frozen=True, tag="node_started"):
    template = "started (generation {generation})"
    actor_epoch: int
    storage_uuid: str


class MemberSuspected(MemberEvent, frozen=True, tag="member_suspected"):
    template = "marked {member} suspect: {because}"
    member_generation: int
    because: str


class MemberDown(MemberEvent, frozen=True, tag="member_down"):
    template = "marked {member} down"
    member_generation: int
    observers: Sequence[str]


class MemberAlive(MemberEvent, frozen=True, tag="member_alive"):
    template = "marked {member} up"
    member_generation: int


class MemberRefuted(MemberEvent, frozen=True, tag="member_refuted"):
    template = "received a new heartbeat of {member}"
    member_generation: int


class MemberLeft(MemberEvent, frozen=True, tag="member_left"):
    template = "learned that {member} left the cluster"


class MemberNewDisk(MemberEvent, frozen=True, tag="member_new_disk"):
    template = "detected that {member} came back with a different disk"
    before: str
    now: str


class RemovedFromCluster(NodeEvent, frozen=True, tag="removed_from_cluster"):
    template = "was removed from the cluster"


class RemovedMemberRefused(PeerEvent, frozen=True, tag="removed_member_refused"):
    template = "rejected {peer}, which was removed from the cluster"
    storage_uuid: str


class PeerReachable(PeerEvent, frozen=True, tag="peer_reachable"):
    template = "can reach {peer}"


class PeerUnreachable(PeerEvent, frozen=True, tag="peer_unreachable"):
    template = "cannot reach {peer}: {reason}"
    reason: str


class PeerLate(PeerEvent, frozen=True, kw_only=True, tag="peer_late"):
    template = "measured a round trip of {round_trip_ms} ms to {peer}, which is {pace}"
    round_trip_ms: int
    commit_ms: int | None = None
    """The duration of the peer's commits."""
    own_commit_ms: int | None = None
    cause: str = ""
    pace: str


class PeerPrompt(PeerEvent, frozen=True, tag="peer_prompt"):
    template = "measured a round trip of {round_trip_ms} ms to {peer}, which is prompt again"
    round_trip_ms: int
    commit_ms: int | None = None
    """The duration of the peer's commits."""
    own_commit_ms: int | None = None


class MessageRefused(PeerEvent, frozen=True, tag="message_refused"):
    template = "rejected a message from {peer}: {reason}"
    reason: str


class WasStalled(NodeEvent, frozen=True, tag="was_stalled"):
    template = "was stalled for {stalled_ms} ms"
    stalled_ms: int
    commit_ms: int | None = None


class ClockCorrected(NodeEvent, frozen=True, tag="clock_corrected"):
    template = "set its clock correction to {by_ms} ms"
    by_ms: int


# ---------------------------------------------------------------- topology


class MapLearned(NodeEvent, frozen=True, tag="map_learned"):
    template = "learned topology epoch {epoch} ({phase})"
    epoch: int
    hash: str
    phase: str


class ChangeTakenBack(NodeEvent, frozen=True, tag="change_taken_back"):
    template = "rolled back the membership change: {why}"
    epoch: int
    why: str


class MapChainRead(NodeEvent, frozen=True, tag="map_chain_read"):
    template = "read the topology history up to epoch {epoch}"
    epoch: int


class AutoscaleDecided(NodeEvent, frozen=True, tag="autoscale_decided"):
    template = "logged an autoscaling decision ({action}): {why}"
    action: str
    load: float
    servers: int
    why: str
    blocked: Sequence[str]
    dry_run: bool


class MapForced(NodeEvent, frozen=True, tag="map_forced"):
    template = "was forced to adopt topology epoch {epoch}"
    epoch: int


class MapDiffers(PeerEvent, frozen=True, tag="map_differs"):
    template = "disagrees with {peer} about the topology at epoch {epoch}"
    epoch: int
    ours: str
    theirs: str


class RingDiffers(PeerEvent, frozen=True, tag="ring_differs"):
    template = "disagrees with {peer} about the ring at epoch {epoch}"
    epoch: int
    ours: str
    theirs: str


class GainStarted(NodeEvent, frozen=True, tag="gain_started"):
    template = "started streaming {partitions} ranges from its peers"
    partitions: int


class GainFinished(NodeEvent, frozen=True, tag="gain_finished"):
    template = "finished streaming its new ranges"
    compared_with: Sequence[str]


class CopiesBroughtHome(NodeEvent, frozen=True, tag="copies_brought_home"):
    template = "handed off {count} records to their primary replicas"
    count: int


class QuorumChanged(NodeEvent, frozen=True, tag="quorum_changed"):
    template = "changed its quorums to R={r} W={w} ({mode})"
    n: int
    r: int
    w: int
    mode: str


# ---------------------------------------------------------------- disks


class DiskIsNew(NodeEvent, frozen=True, tag="disk_is_new"):
    template = "learned from {witness} that its disk was replaced"
    witness: str
    before: str


class DiskIsOlder(NodeEvent, frozen=True, tag="disk_is_older"):
    template = "learned from {witness} that its disk was restored to an older state"
    witness: str
    actor_epoch: int


class RebuildStarted(NodeEvent, frozen=True, tag="rebuild_started"):
    template = "started rebuilding {partitions} ranges from its peers: {reason}"
    reason: str
    partitions: int


class RebuildFinished(NodeEvent, frozen=True, tag="rebuild_finished"):
    template = "finished rebuilding its ranges"
    compared_with: Sequence[str]


class ScreeningStarted(NodeEvent, frozen=True, tag="screening_started"):
    template = "started checking its stale disk for keys that its peers have deleted"


class ScreeningFinished(NodeEvent, frozen=True, tag="screening_finished"):
    template = "finished checking its stale disk and dropped {dropped} records"
    dropped: int


class ScrubRecordsKept(NodeEvent, frozen=True, tag="scrub_records_kept"):
    template = (
        "kept {count} records that may have been deleted, because the cluster clock was set back"
    )
    count: int


class ForgottenCopiesDropped(NodeEvent, frozen=True, tag="forgotten_copies_dropped"):
    template = "dropped {count} records: {reason}"
    count: int
    reason: str


class TableQuarantined(NodeEvent, frozen=True, tag="table_quarantined"):
    template = "found corruption in {tables}"
    tables: Sequence[str]


class TableGivenUp(NodeEvent, frozen=True, tag="table_given_up"):
    template = "discarded the unreadable parts of {tables}"
    tables: Sequence[str]
    partitions: int
    actor_epoch: int


class TableReplaced(NodeEvent, frozen=True, tag="table_replaced"):
    template = "replaced {tables} after corruption"
    tables: Sequence[str]


class QuarantineKept(NodeEvent, frozen=True, tag="quarantine_kept"):
    template = "cannot replace {tables} yet: {reason}"
    tables: Sequence[str]
    reason: str


class ScanIncomplete(NodeEvent, frozen=True, tag="scan_incomplete"):
    template = "encountered corrupt data during a scan: {reason}"
    reason: str


# ---------------------------------------------------------------- injected faults


class FaultSet(NodeEvent, frozen=True, tag="fault_set"):
    """A node's part of a fault, or kvctl's record of all of it. A hidden fault has none yet."""

    template = "applied a fault ({fault_kind}) to {links}"
    fault: LinkFault
    member: str = ""
    """The node in whose place kvctl reported the fault. Only old logs have one."""

    @property
    def subject(self) -> str:
        return self.member

    @property
    def injected_ms(self) -> int:
        """When the fault began."""
        return self.fault.injected_ms or self.at_ms

    def details(self) -> dict[str, Any]:
        """Flatten the fault. Its effects are left out if they were not recorded."""
        fault = self.fault
        effects = {
            "drop": fault.drop,
            "loss": fault.loss,
            "delay_ms": fault.delay_ms,
            "jitter_ms": fault.jitter_ms,
            "duplicate": fault.duplicate,
            "messages": fault.messages,
            "first": fault.first,
            "reset": bool(fault.reset),
            "skew_ms": fault.skew_ms or 0,
            "disk_delay_ms": fault.disk_delay_ms or 0,
            "disk_full": bool(fault.disk_full),
        }
        return {
            **({"member": self.member} if self.member else {}),
            "fault": fault.id,
            "fault_kind": fault.kind,
            "links": [f"{sender}>{receiver}" for sender, receiver in fault.links],
            **({"nodes": list(fault.nodes)} if fault.nodes else {}),
            "expires_ms": fault.expires_ms,
            **(effects if any(effects.values()) else {}),
            **({"injected_ms": fault.injected_ms} if fault.injected_ms else {}),
        }


class FaultLifted(NodeEvent, frozen=True, kw_only=True, tag="fault_lifted"):
    template = "removed fault {fault}, which affected {hits} messages"
    member: str = ""
    """The node in whose place kvctl reported the end. Only old logs have one."""
    fault: str
    fault_kind: str
    hits: int | None = None
    """None if kvctl recorded the end without having asked the nodes."""
    by: str

    @property
    def subject(self) -> str:
        return self.member


def types_by_kind(names: Iterable[object]) -> dict[str, type[NodeEvent]]:
    """Return the kinds of event among some values, such as those that a module defines."""
    types = (item for item in names if isinstance(item, type) and issubclass(item, NodeEvent))
    return {str(item.__struct_config__.tag): item for item in types if item.template}


EVENT_KINDS: Final = types_by_kind(globals().values())
"""The type of each kind of event that a node logs."""
KEY_EVENTS: Final = frozenset(types_by_kind((KeyWritten, WritesSkipped, CopyStored)))
"""The kinds that report individual writes, which are sampled at a few per second under load."""
KeyBatch = HintStored | HintDelivered | KeysRepaired | TombstoneReaped
"""The events that cover many keys, and name the first few."""
