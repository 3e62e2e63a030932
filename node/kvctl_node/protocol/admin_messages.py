"""Admin commands that operators send to a node, and their responses.

An `AdminCommand` binds the name sent in `ClientAdmin` to an argument type and a response type. The
node registers a handler for the command (`kvctl_node.ports.admin_commands`) and kvctl invokes it
(`kvctl.cluster.monitoring.admin_client`), so both sides are type-checked against one definition.

On the wire, arguments and responses are maps keyed by field name. New fields can be added if they
have a default, as in `kvctl_node.protocol.status`. Commands never block the node: a command starts
long-running work, and the caller polls for progress.
"""

from collections.abc import Sequence
from typing import Annotated, Any, Final, NamedTuple

import msgspec

from kvctl_node.errors import ProtocolError
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import MemberBelief, StorageStats, StreamingStatus

Count = Annotated[int, msgspec.Meta(ge=0)]


class AdminCommand[Arguments, Answer](NamedTuple):
    """The definition of an admin command: its name, argument type and response type."""

    name: str
    arguments: type[Arguments]
    answer: type[Answer]

    def read_answer(self, said: dict[str, Any]) -> Answer:
        """Convert a raw response to the response type. Raises `ProtocolError` if malformed."""
        try:
            return msgspec.convert(said, self.answer, builtin_types=(bytes,))
        except msgspec.ValidationError as error:
            raise ProtocolError(f"cannot decode the response to {self.name}: {error}") from error


class NoArguments(msgspec.Struct, frozen=True):
    """The argument type of commands that take no arguments."""


# ------------------------------------------------------------------ storage


class StorageRequest(msgspec.Struct, frozen=True):
    """Arguments for starting a flush, compaction or salvage, or for polling it."""

    through_segment: Count | None = None
    """The value from the first response, or None in the first request."""


class StorageProgress(msgspec.Struct, frozen=True):
    """The state of a flush, compaction or salvage."""

    through_segment: int
    """The last commit log segment that the operation covers."""
    done: bool
    storage: StorageStats


# ------------------------------------------------------------------ hints


class HoldHints(msgspec.Struct, frozen=True):
    """Arguments for pausing hint delivery, or for resuming it if `held` is false."""

    held: bool = True


HINTS_UNACKNOWLEDGED: Final = "unacknowledged"
HINTS_CORRUPT: Final = "corrupt"
"""The values of `HintQueueRow.state` that only the holder can know. kvctl derives the others."""


class HintQueueRow(msgspec.Struct, frozen=True, kw_only=True):
    """The pending hints that the node `holder` stores for one target."""

    holder: str = ""
    target: str
    """The node that the hints are for, or `@NAME` for all replicas in another data center."""
    count: int
    """Number of pending hints. All missed writes to a key share one hint."""
    bytes: int = 0
    """Total size of the hinted objects in bytes."""
    oldest_ms: int = 0
    """Age of the oldest hint in milliseconds."""
    delivered: int = 0
    """Number of hints delivered since the queue was last empty or the holder started."""
    held: bool = False
    """Whether an operator has paused delivery."""
    state: str = ""
    """`delivering`, or what keeps the queue from draining, such as `target full` (see
    `kvctl hints --help`)."""
    reason: str = ""
    """The state in words, with the names of the nodes."""


class HintsAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """A node's non-empty hint queues."""

    queues: tuple[HintQueueRow, ...] = ()
    dropped: int = 0
    """Number of hints dropped since the node started. Anti-entropy repairs those writes."""


HINT_KEYS_MAX = 200
HINT_KEYS_BYTES = 256 * 1024
"""The number of keys, and their total size, at which a list of hinted keys ends."""


class HintKeysRequest(msgspec.Struct, frozen=True):
    """Arguments for listing the first keys in one hint queue."""

    target: str


class HintKeyRow(msgspec.Struct, frozen=True):
    """A key whose latest write the target has missed."""

    key: bytes
    size_bytes: int
    """The size of the hinted object."""


class HintKeysAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """The head of a hint queue, in the order of delivery."""

    keys: tuple[HintKeyRow, ...] = ()
    count: int = 0
    """Number of hints in the queue, including those that are not listed."""


# ------------------------------------------------------------------ anti-entropy


class RepairRequest(msgspec.Struct, frozen=True):
    """Arguments for starting a two-way anti-entropy repair with some peers."""

    peers: tuple[str, ...] | None = None
    """The peers to repair with, or None for all that share a token range with this node."""


class RepairStarted(msgspec.Struct, frozen=True):
    """The repair sessions that were started, one per peer. Poll their IDs with `REPAIR_STATUS`."""

    sessions: dict[str, int]


class CompareRequest(msgspec.Struct, frozen=True):
    """Arguments for comparing Merkle trees with one peer without repairing anything."""

    peer: str
    partition: Count | None = None
    """The token range to compare, or None for all shared ranges."""


class CompareStarted(msgspec.Struct, frozen=True):
    """The session ID of a read-only exchange, for polling with `REPAIR_STATUS`."""

    session: int


class SessionsRequest(msgspec.Struct, frozen=True):
    """Arguments that select the anti-entropy sessions to report."""

    sessions: tuple[int, ...] | None = None
    """The session IDs, or None for the latest ones (see `AntiEntropyScheduler.status_rows`)."""


class ComparisonRow(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of an anti-entropy exchange that node `a` initiated with node `b`."""

    session: int = 0
    """ID of the exchange on the initiating node."""
    a: str
    b: str
    trigger: str = ""
    """What started the exchange, such as `command`, `background` or `rebuild`."""
    partitions: int = 0
    """Number of token ranges that the exchange covers."""
    level: str = ""
    """The Merkle tree level being compared, or `done`."""
    leaves_differing: int = 0
    """Number of Merkle tree leaves whose hashes differ."""
    keys_differing: int = 0
    keys_repaired: int = 0
    bytes: int = 0
    """Total size in bytes of the messages exchanged, in both directions."""
    full_copy_bytes: int = 0
    """Bytes that a full copy of all shared token ranges would have transferred."""
    state: str
    """`waiting`, `comparing`, `repairing`, `equal`, `different`, `repaired` or `interrupted`."""
    finished: bool = True
    reason: str = ""
    """Why the exchange is waiting or was interrupted."""
    last_success_ms: int | None = None
    """Unix time in milliseconds of these nodes' last completed exchange, if any."""
    read_only: bool = False
    """Whether the exchange only counts the keys that differ."""
    partitions_left: int | None = None
    """Number of token ranges that remain to be compared, or null if the node does not report it."""
    keys_left: int | None = None
    """Estimated number of keys still to be repaired or counted, or null if it is not known."""
    keys_per_s: int = 0
    """Keys repaired or counted per second over the last few seconds."""
    started_ms: int = 0
    """Unix time in milliseconds at which the exchange began, or 0 if it is not known."""
    elapsed_ms: int = 0
    """Duration of the exchange so far."""


IN_FLIGHT_KEYS_MAX = 100
"""Up to this many differing keys may be writes in flight, until an exchange has rechecked them."""


def is_notable(row: ComparisonRow) -> bool:
    """Return True for an operator's exchange, or a background one that has keys to repair."""
    has_keys = row.keys_repaired > 0 or (row.keys_left or 0) > IN_FLIGHT_KEYS_MAX
    return row.trigger == "command" or (row.trigger == "background" and has_keys)


class ComparisonsAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """The status of the requested anti-entropy exchanges that the node still remembers."""

    pairs: tuple[ComparisonRow, ...] = ()
    rebuilding: str = ""
    """The reason why the node is rebuilding, or "" if it is not."""
    streaming: StreamingStatus | None = None
    """The running or latest rebuild or bootstrap."""


class SlowMotionAnswer(msgspec.Struct, frozen=True):
    """Whether a node is in slow motion."""

    is_on: bool


class WatchesAnswer(msgspec.Struct, frozen=True):
    """The key prefixes under which a node records every write."""

    prefixes: tuple[str, ...]


class RootsAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """A node's Merkle root for each peer. Two nodes have converged when their roots match."""

    roots: dict[str, str | None]
    """The root hash of the tree shared with each peer, or None if it is incomplete or corrupt."""
    rebuilding: str = ""


PARENTS_MAX = 64
"""The most parents in one request, which limits their children's hashes to 64 KiB."""


class HashesRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Arguments for reading the child hashes of some Merkle tree nodes.

    The tree covers the ranges that this node shares with a peer.
    """

    peer: str
    """The peer, or the node's own name for all of its ranges."""
    level: int
    """The tree level, from 0 to 3, as numbered by `MerkleLevel`."""
    parents: tuple[int, ...] = ()


HASH_DIGITS = 32
"""The length of a Merkle hash in hexadecimal."""


class HashesAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """The children of the requested Merkle tree nodes, and their hashes."""

    ready: bool
    """False while the tree is being built, in which case the other fields are empty."""
    children: tuple[int, ...] = ()
    hashes: str = ""
    """The concatenated hashes of `children`, 32 hex digits each."""


def split_hashes(response: HashesAnswer) -> dict[int, str]:
    """Return the hash of each child, in hexadecimal."""
    digits = response.hashes
    return {
        child: digits[offset : offset + HASH_DIGITS]
        for child, offset in zip(response.children, range(0, len(digits), HASH_DIGITS), strict=True)
    }


class KeysRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Arguments for listing the keys in one Merkle tree leaf.

    The tree covers the ranges that this node shares with a peer.
    """

    peer: str
    leaf: Count
    start: bytes = b""
    """The key at which to start listing."""


class KeyRow(msgspec.Struct, frozen=True, kw_only=True):
    """A key and the versions of it that a node holds."""

    key: bytes
    digest: str
    """The object's hash in hexadecimal."""
    clock: tuple[tuple[str, int], ...] = ()
    """The version vector in display form, with one entry per node."""
    dots: tuple[tuple[str, int], ...] = ()
    """The dot of each sibling."""
    deleted: bool = False
    """Whether the node holds only tombstones."""


class KeysAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """One page of the keys in a Merkle tree leaf."""

    keys: tuple[KeyRow, ...] = ()
    next: bytes | None = None
    """The start of the next page, or None after the last page."""


# ------------------------------------------------------------------ operations, faults, members


class OperationsRequest(msgspec.Struct, frozen=True):
    """Arguments for fetching the operations after row `after` and renewing the sampling lease."""

    after: int = 0


class OperationRow(msgspec.Struct, frozen=True):
    """A sampled request and its outcome."""

    at_ms: int
    """Wall-clock time of the response."""
    op: str
    """`put`, `get` or `del`."""
    key: str
    """The key, truncated if it is long."""
    coordinator: str = ""
    """The coordinator, or "" if it is the reporting node."""
    answered: tuple[str, ...] = ()
    """The nodes that had acknowledged when the response was sent."""
    hinted: dict[str, str] = {}
    """Maps each fallback that stores a hint to the primary that it replaces."""
    outcome: str = "ok"
    """`ok`, `degraded`, `not found`, `conflict`, or the failure kind."""
    took_ms: float = 0.0
    asked: tuple[str, ...] = ()
    """The nodes that the request was sent to. Empty in rows that a client reports."""
    partition: int = -1
    """The key's token range, or -1 if it is unknown."""
    missing: tuple[str, ...] = ()
    """The unreachable primaries that had no fallback."""
    number: int = 0
    """The row's sequence number, which increases until the node restarts."""


class OperationsAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """A node's recent operations, oldest first. They are sampled under heavy load."""

    operations: tuple[OperationRow, ...] = ()
    last: int = 0
    """The highest row number assigned so far."""
    answered: int = 0
    """The number of operations answered during sampling, including those not sampled."""


class LiftRequest(msgspec.Struct, frozen=True):
    """Arguments for removing an injected network fault."""

    id: str = ""
    """The fault's ID, or "" to remove all faults."""


class FaultsAnswer(msgspec.Struct, frozen=True):
    """The active network faults that involve a node, with that node's hit counts."""

    faults: tuple[LinkFault, ...] = ()
    """The visible faults."""
    hidden: tuple[LinkFault, ...] = ()
    """The hidden faults in full, which must be redacted before they are displayed."""

    @classmethod
    def listing(cls, faults: Sequence[LinkFault]) -> FaultsAnswer:
        """Return the response that reports `faults`."""
        visible = tuple(fault for fault in faults if not fault.hidden)
        return cls(visible, tuple(fault for fault in faults if fault.hidden))

    @property
    def including_hidden(self) -> tuple[LinkFault, ...]:
        return (*self.faults, *self.hidden)


class LiftedAnswer(msgspec.Struct, frozen=True):
    """The network faults that a command removed."""

    lifted: tuple[LinkFault, ...] = ()


class Blocker(msgspec.Struct, frozen=True):
    """A reason why a membership change is delayed."""

    node: str
    """The member to list the reason under, which is the first one if it concerns several."""
    reason: str


class ChangesAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """A node's view of the topology, and its progress on the current membership change."""

    epoch: int
    phase: str
    pending: bool
    """Whether the topology has an unfinished change."""
    uuid: str
    """The UUID under which the topology identifies this node's disk."""
    members: dict[str, str]
    """The disk UUID of each member."""
    standing: dict[str, str] = {}
    """The role of each member: `voter`, `joining` or `leaving`."""
    lost: tuple[str, ...] = ()
    """The members that are marked as permanently lost."""
    blockers: tuple[Blocker, ...] = ()
    """The reasons why the next topology has not been proposed yet.

    The list is based on the progress reports that this node has collected, so it is complete only
    on the node that drives the change.
    """
    gaining: int = 0
    """Number of token ranges that are still being streamed to this node."""
    gained: int = 0
    """Number of token ranges that the change adds to this node, including `gaining`."""
    owned: int = 0
    """Number of token ranges for which this node serves reads."""
    keys: int = 0
    """Estimated number of keys in the `owned` ranges."""
    bytes: int = 0
    """Estimated size of those keys on disk and in memory."""
    tombstones: int = 0
    """Number of deleted keys in the `owned` ranges, which `keys` does not include."""
    since_ms: int = 0
    """Time since the node learned this topology. Set only in recordings."""
    clean: bool = True
    """Whether the node holds no records that belong to other nodes."""
    in_doubt: bool = False
    """Whether the node has a new or stale disk and is still fetching the newest topology."""
    removed: bool = False
    """Whether the node's disk has been permanently removed from the cluster."""
    may_stop: bool = False
    """Whether the node has been removed and enough members know it for the node to stop."""
    lacking: tuple[int, ...] = ()
    """The token ranges counted in `gaining`."""
    arrived: int = 0
    """Number of keys that the node holds so far in the `lacking` ranges. Set only in recordings."""
    capacities: dict[str, float] = {}
    """The capacity of each member. A change updates it in its final step."""
    voting: bool = False
    """Whether the node has been asked to propose, or has accepted, an undecided topology."""
    shares: dict[str, float] = {}
    """Each node's share of all replicas. Every completed step of a change updates it."""
    streaming: StreamingStatus | None = None
    """The node's progress in streaming the `lacking` ranges, if it has any."""
    streamed: tuple[int, ...] = ()
    """The token ranges that have been streamed to this node, but whose reads have not switched."""
    hash: str = ""
    """The hash of the topology in hexadecimal."""
    previous_hash: str = ""
    removed_disks: tuple[str, ...] = ()
    """The UUIDs of the disks that the topology has permanently removed."""
    disregarded: bool = False
    """Whether the topology disregards records that this node may have accepted as a member."""
    joined_epochs: dict[str, int] = {}
    """The epoch at which each member's disk was admitted."""
    blocked: bool = False
    """Whether the node serves no data because its force-removal has begun."""


class NewMember(msgspec.Struct, frozen=True, kw_only=True):
    """A node to add to the cluster."""

    name: str
    uuid: str = ""
    """The disk UUID that the node reports (`ChangesAnswer.uuid`). Optional when only planning."""
    capacity: float = 1.0
    zone: str = ""
    center: str = ""
    """The node's data center, if the cluster has more than one."""
    host: str = "127.0.0.1"
    ports: tuple[int, int, int] = (0, 0, 0)
    """The client, peer and event ports."""


class ChangeRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Arguments for adding, removing or resizing members, applied as a single change."""

    capacities: dict[str, float] = {}
    """The new capacity of each member to resize."""
    add: tuple[NewMember, ...] = ()
    remove: tuple[str, ...] = ()
    gives_up: bool = False
    """Whether to plan as if the nodes in `remove` were already lost. It affects only planning."""
    commit: str | None = None
    """The version of the plan to start, or None to only compute a plan."""
    connect_only: bool = False
    """Whether to only open links to the nodes in `add`, and respond with an empty plan.

    A node that does not support this option also computes the plan.
    """


class ConfiguredRequest(msgspec.Struct, frozen=True):
    """The nodes that the cluster's configuration lists now."""

    names: tuple[str, ...]


class LostRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Arguments for marking members as permanently lost."""

    names: tuple[str, ...]
    force_from: int | None = None
    """The epoch of the newest surviving topology, to force the change without a vote.

    Forcing is needed when too few members remain for a majority. Use it only for members that are
    permanently stopped or whose disks were wiped.
    """
    new_disks: dict[str, str] = {}
    """With `force_from`, the new disk UUID of each remaining member whose disk was replaced."""
    above: Count = 0
    """With `force_from`, an epoch that the new topology must outrank, even if nothing else
    changes."""


class AutoscaleNote(msgspec.Struct, frozen=True, kw_only=True):
    """An autoscaling decision to record as an event, whether or not it was carried out."""

    action: str
    """`out`, `in` or `stay`."""
    load: float
    servers: int
    why: str
    blocked: tuple[str, ...] = ()
    dry_run: bool = False


class ShareChange(msgspec.Struct, frozen=True):
    """A node's share of all replicas (0 to 1), before and after a membership change."""

    before: float
    after: float


class PlanAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """The plan for a membership change. The key and byte counts are estimates."""

    version: str
    """The plan's identifier, to pass as `ChangeRequest.commit`."""
    epoch: int
    moves: int
    """Number of range replicas that move to another node."""
    keys: int
    """Number of key copies to stream. A key counts once for each of its new replicas."""
    bytes: int
    moved: float = 0.0
    """The streamed copies as a share of all copies after the change."""
    shares: dict[str, ShareChange]
    alters: bool = True
    """False if the cluster already matches the request, in which case no change starts."""
    quorum: tuple[int, int, int] | None = None
    """N, R and W after the change, or None if they stay the same."""


# ------------------------------------------------------------------ commands

GOSSIP = AdminCommand("gossip", NoArguments, dict[str, MemberBelief])
"""Return the node's view of each member's liveness."""
HINTS = AdminCommand("hints", NoArguments, HintsAnswer)
HINT_KEYS = AdminCommand("hint_keys", HintKeysRequest, HintKeysAnswer)
"""List the head of one hint queue."""
HINTS_HOLD = AdminCommand("hints_hold", HoldHints, HintsAnswer)
HANDOFF = AdminCommand("handoff", NoArguments, HintsAnswer)
"""Start delivering hints now instead of at the next interval."""
FLUSH = AdminCommand("flush", StorageRequest, StorageProgress)
COMPACT = AdminCommand("compact", StorageRequest, StorageProgress)
SALVAGE = AdminCommand("salvage", StorageRequest, StorageProgress)
"""Discard unreadable records, even those that no other replica has."""
REPAIR = AdminCommand("repair", RepairRequest, RepairStarted)
MERKLE = AdminCommand("merkle", CompareRequest, CompareStarted)
REPAIR_STATUS = AdminCommand("repair_status", SessionsRequest, ComparisonsAnswer)
MERKLE_ROOTS = AdminCommand("merkle_roots", NoArguments, RootsAnswer)
MERKLE_HASHES = AdminCommand("merkle_hashes", HashesRequest, HashesAnswer)
MERKLE_KEYS = AdminCommand("merkle_keys", KeysRequest, KeysAnswer)
SLOW_MOTION = AdminCommand("slow_motion", NoArguments, SlowMotionAnswer)
"""Make the node read the lease on slow motion now."""
WATCHES = AdminCommand("watches", NoArguments, WatchesAnswer)
"""Make the node read the watched prefixes now."""
OPERATIONS = AdminCommand("operations", OperationsRequest, OperationsAnswer)
FAULTS = AdminCommand("faults", NoArguments, FaultsAnswer)
FAULT_SET = AdminCommand("fault_set", LinkFault, FaultsAnswer)
FAULT_LIFT = AdminCommand("fault_lift", LiftRequest, LiftedAnswer)
AUTOSCALED = AdminCommand("autoscaled", AutoscaleNote, AutoscaleNote)
"""Record a decision of `kvctl autoscale`. The response echoes the arguments."""
CHANGES = AdminCommand("changes", NoArguments, ChangesAnswer)
CHANGE = AdminCommand("change", ChangeRequest, PlanAnswer)
"""Plan a membership change, or start a planned one."""
CANCEL = AdminCommand("cancel", NoArguments, ChangesAnswer)
"""Roll back a membership change, provided that reads have not switched to the new replicas."""
CONFIGURED = AdminCommand("configured", ConfiguredRequest, ChangesAnswer)
"""Make a node with a stale disk stop waiting for the nodes that kvctl has discarded."""
LOST = AdminCommand("lost", LostRequest, ChangesAnswer)
"""Mark members as permanently lost through consensus."""
