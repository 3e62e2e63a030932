"""The requests and replies exchanged between clients and nodes on the client socket.

See `peer_messages` for the conventions that apply to all messages.
"""

from enum import IntEnum
from typing import Any, ClassVar, Final, final

import msgspec

from kvctl_node.advice import Hint
from kvctl_node.errors import UNREACHABLE_HINT
from kvctl_node.protocol.primary_quorums import PrimaryQuorum
from kvctl_node.protocol.status import NodeSnapshot

MESSAGES_PER_FRAME_MAX: Final = 1 << 16
"""Maximum number of messages in a frame. Senders split longer lists, and receivers reject them."""

EXEMPT_ID_PREFIX = b"exempt-"
"""A connection whose ZeroMQ routing ID starts with this is not subject to client link faults."""
RESET_FRAME = b""
"""The frame with which a node tells a client to close its connection, under `link --reset`."""
HEALTH_CHECK_PREFIX = b".kvctl/health-check/"
"""A client reads absent keys with this prefix to test whether a node can coordinate requests."""
TRACED: Final = 1 << 62
"""The ID bit that marks a request or message as traced (see `trace_messages`)."""

StoredAs = tuple[int, str, int]
"""The earliest timestamp of a put's idempotency records, followed by its dot."""


class PutKind(IntEnum):
    """The versions that a put supersedes."""

    OVERWRITE = 0
    """The versions that a read quorum currently holds."""
    CONTEXT = 1
    """Exactly the versions that the given causal context covers."""
    BLIND = 2
    """None. Existing versions remain as siblings."""
    RESTORE = 3
    """The versions that the given context covers, replaced by versions from a backup.

    The value is an encoded `BackupObject` (see `kvctl_node.causality.backup_restore`).
    """
    UPDATE = 4
    """Those that the data type's rule selects. Only a `ClientUpdate` has this kind."""


class UpdateOperation(IntEnum):
    """An operation on a counter or a set."""

    INCREMENT = 0
    ADD = 1
    REMOVE = 2


class RepairMode(IntEnum):
    """The point at which a get runs read repair."""

    ASYNC = 0
    """After the response."""
    BLOCKING = 1
    """Before the response, which makes reads monotonic."""
    NONE = 2
    """Never, so that the read changes no replica."""


# ---------------------------------------------------------------- client → node


class _Redirectable(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """The fields that follow the positional ones in every get and put.

    msgspec places keyword-only fields after those of any subclass, which is where the protocol
    has them.
    """

    may_redirect: bool = False
    """Whether a node may reject the request with `redirect` instead of delaying it."""
    needs_primaries: bool = False
    """Whether a node that reaches too few primary replicas rejects the request with `redirect`,
    instead of completing the quorum with fallback nodes. A get of the empty key with this flag asks
    for `Failed.reachable`."""


class _PutFlags(_Redirectable, frozen=True, gc=False, kw_only=True):
    """The last fields of every put."""

    checks_ttl: bool = False
    """Whether `expires_ms` is a TTL added to the client's clock. The node then rejects the put
    with cause 16 if `started_ms` is more than `timing.clock_skew_ms` in the past."""
    stored_as: StoredAs | None = None
    """For a retry, the `stored_as` of the reply that offered it. It lets a node rule out the first
    attempt on a busy key, and recognize a write that has superseded it."""


class ClientPut(_PutFlags, array_like=True, frozen=True, gc=False, tag=1):
    """Write `value` to `key`. A nil value deletes the key by writing a tombstone."""

    id: int
    key: bytes
    value: bytes | None
    kind: int
    """Which versions the write replaces. 0 (overwrite): those that a read quorum currently holds. 1
    (context): those that `context` covers. 2 (blind): none. 3 (restore): as for 1, but `value` is
    an encoded record from a backup."""
    deadline_ms: int
    client: int
    """Random 63-bit ID of the client instance. Together with `sequence`, it uniquely identifies the
    write."""
    sequence: int
    started_ms: int
    """Time of the first attempt. It limits how far back a node searches for earlier attempts."""
    attempt: int = 0
    """Attempt number, starting at 0. For a retry, the node checks whether the write was already
    applied before storing it."""
    context: bytes = b""
    """Causal context token. Used when `kind` is 1 (context) or 3 (restore)."""
    w: int = 0
    """Write quorum, or 0 for the cluster default. With multiple data centers, a negative value
    selects a consistency level: -1 `local`, -2 `quorum`, -3 `each`."""
    mode: int = 0
    """Quorum mode: 0 cluster default, 1 strict, 2 sloppy."""
    may_forward: bool = True
    """If false, the node either coordinates the write itself or rejects it, so the attempt cannot
    outlive that node."""
    expires_ms: ClassVar[int | None] = None
    """Not part of this message. Only a `ClientExpiringPut` has an expiry."""


@final
class ClientExpiringPut(ClientPut, array_like=True, frozen=True, gc=False, tag=8):
    """Write a value that expires."""

    expires_ms: int = 0  # type: ignore[misc]
    """Unix time in milliseconds at which the value expires. It must be the same in all attempts
    that may be applied. A restore takes the expiry of each version from its record instead."""


@final
class ClientConditionalPut(ClientPut, array_like=True, frozen=True, gc=False, tag=9):
    """Write or delete a linearizable key if all the given conditions hold.

    `kind` must be 0 (overwrite).
    """

    expires_ms: int | None = None  # type: ignore[misc]
    """Unix time in milliseconds at which the value expires, or nil if it does not."""
    if_revision: int | None = None
    """The revision that the key must have, or 0 if the key must not exist."""
    if_value: bytes | None = None
    """The value that the key must have."""


@final
class ClientUpdate(ClientPut, array_like=True, frozen=True, gc=False, tag=10):
    """Increment a counter, or add elements to a set or remove them.

    `kind` must be 4 (update), and `value` must be empty. An attempt other than the first is never
    applied. On a linearizable key, an increment adds to the decimal integer that the key holds.
    """

    expires_ms: int | None = None  # type: ignore[misc]
    """Unix time in milliseconds at which the key expires if this update creates it, or nil."""
    operation: int = 0
    """0 to increment, 1 to add elements, 2 to remove elements."""
    by: int = 0
    """The amount of an increment, as a signed 64-bit integer."""
    elements: tuple[bytes, ...] = ()
    """The elements to add or remove."""


@final
class ClientGet(_Redirectable, array_like=True, frozen=True, gc=False, tag=2):
    """Read all current versions of `key`."""

    id: int
    key: bytes
    deadline_ms: int
    r: int = 0
    """Read quorum or consistency level, encoded like `w` in `ClientPut`."""
    mode: int = 0
    """Quorum mode, encoded as in `ClientPut`."""
    repair: int = 0
    """When read repair runs: 0 after the reply, 1 before it, 2 never. It has no effect on a
    linearizable key."""
    explain: bool = False
    lists: bool = False
    """Marks the read as part of a multi-key listing. It is not counted as a separate operation, and
    its explanation contains only `written_ms`: the actor, counter and time of each write on
    record."""
    attempt_ms: int = 0
    """For a linearizable key, how long the client waits before it tries another node, or 0 if it
    waits until the deadline. A read that is still queued fails as `busy` before then."""
    age_ms: int = 0
    """For a linearizable key, the time since the first attempt. Older requests run first."""
    bytes_max: int = 0
    """If positive, the read fails with kind 6 when the coordinator's record is larger. Set it to
    bound the replies to pipelined reads."""


@final
class ClientScan(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=3):
    """Read one page of keys in (token range, key) order, starting at `partition` and `key`.

    With `conflicts_only`, the page contains only keys that have multiple siblings on at least one
    replica. That replica may be stale, so read the key to confirm the conflict.

    With `partial`, a range without a read quorum is reported in the reply instead of failing the
    page.

    With `complete`, the page fails unless it covers every acknowledged write, including those that
    only fallback nodes or another data center hold.
    """

    id: int
    partition: int
    key: bytes
    prefix: bytes
    limit: int
    deadline_ms: int
    r: int = 0
    keys_only: bool = False
    conflicts_only: bool = False
    partial: bool = False
    reserved: bool = True
    """Ignored."""
    complete: bool = False
    stop_partition: int = 0
    """A token range before which the page may end, or 0 for none. This is only a hint, which keeps
    the nodes from reading records that the page has no room for. Always continue at the position
    in the reply."""
    digests: bool = False
    """Whether the coordinator may read a token range from one replica, and compare the others by
    hash. The page has the same records, but does not detect corruption on those other replicas."""
    relay: bytes | None = None
    """The latest `Failed.relay` for this page, or empty if there has been none. With nil, the
    coordinator returns none."""


class ClientDescribe(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=4):
    """Request the ring and the addresses of the nodes.

    A node that has not learned the ring from its peers yet replies with `Failed`. Ask another node.
    """

    id: int


class ClientStatus(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=5):
    """Request a snapshot of the node's status."""

    id: int


class ClientSetQuorum(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=6):
    """Change the node's default R, W and mode at run time. The node does not persist them."""

    id: int
    r: int
    w: int
    mode: str


class ClientAdmin(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=7):
    """Run an admin command on one node, for example to inspect its hints or start a repair.

    `arguments` and the result are JSON-like data. Each command validates its own arguments.
    """

    id: int
    command: str
    arguments: dict[str, Any] = {}


ClientRequest = (
    ClientPut
    | ClientExpiringPut
    | ClientConditionalPut
    | ClientUpdate
    | ClientGet
    | ClientScan
    | ClientDescribe
    | ClientStatus
    | ClientSetQuorum
    | ClientAdmin
)


# ---------------------------------------------------------------- node → client


class PutDone(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=33):
    """The write reached its quorum. `context` is the request's raw context plus the new dot."""

    id: int
    context: bytes
    siblings: int
    """Number of versions that the coordinator holds after the write. More than 1 indicates a
    conflict."""
    coordinator: str
    acked: tuple[str, ...]
    hinted: dict[str, str] = {}
    """Maps each node that stored a hint to the primary replica that the hint is for."""
    degraded: bool = False
    """True if at least one primary replica missed the write and still has to receive it."""
    away: dict[str, str] = {}
    """Maps each primary replica that missed the write to the node chosen to store its hint. May be
    omitted."""
    revision: int = 0
    """The revision of a write to a linearizable key, otherwise 0."""
    result: bytes = b""
    """For an update, a decimal integer: the counter's total, or the number of elements added or
    removed."""
    was_absent: bool = False
    """True if the write is a delete, and the key is known to have had no value."""
    backlogged: tuple[str, ...] = ()
    """The primary replicas that rejected an overwrite because of a flush backlog, if fewer than R
    others reported their versions. A version that only they hold remains as a sibling."""
    silent: tuple[str, ...] = ()
    """If fallback nodes completed the quorum despite `needs_primaries`, the primary replicas that
    did not respond and may have a quorum of their own. The write has succeeded, but reads there
    miss it unless you retry it as described for `Failed.coordinator`."""
    primary_quorums: tuple[PrimaryQuorum, ...] = ()
    """With `silent`, as in `Failed`."""
    stored_as: StoredAs | None = None
    """With `silent`, as in `Failed`."""


@final
class PutsDone(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=41):
    """A combined reply to several writes that arrived together and had the same result."""

    ids: list[int]
    done: PutDone
    """The reply for every request in `ids`. Ignore its own `id` field."""


class GetDone(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=34):
    """The merged result of at least R replica responses."""

    id: int
    content: bytes
    """The encoded object, or empty if none of the responding replicas has the key."""
    coordinator: str
    replied: tuple[str, ...]
    degraded: bool = False
    explanation: dict[str, Any] | None = None
    missing_primaries: tuple[str, ...] = ()
    """The primary replicas that did not count, if fallback nodes completed the read quorum. If the
    key's range is moving, also those that the coordinator lacks for a write quorum of its other
    replica set. The result may then be stale."""
    wall_ms: int = 0
    """The cluster time at which the read began, from which a value's remaining TTL counts."""


class ScanDone(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=35):
    """One page of (key, encoded object) pairs, and the position of the next page."""

    id: int
    entries: tuple[tuple[bytes, bytes], ...]
    next_partition: int
    """Token range in which the next page starts, or -1 after the last page."""
    next_key: bytes
    without_quorum: tuple[int, ...] = ()
    """In a partial scan, the page's token ranges that were read from fewer than R replicas."""
    responded: tuple[str, ...] = ()
    """In a partial scan, the coordinator followed by the nodes that responded to it."""
    unreachable: tuple[str, ...] = ()
    """In a partial scan, the nodes that did not respond to the coordinator."""


class Description(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=36):
    """The cluster's nodes and their token ranges."""

    id: int
    cluster_id: str
    name: str
    ring: bytes
    """The ring, as encoded by `PartitionMap.to_document()`."""
    quorum: tuple[int, int, int, str]
    """N, R, W and the quorum mode."""
    clients: dict[str, str]
    """Maps each node name to its client endpoint."""
    centers: dict[str, str] = {}
    """Maps each node name to its data center. Empty in a single-data-center cluster."""
    reserved_1: bool = True
    linearizable: tuple[bytes, ...] = ()
    """The prefixes of the linearizable keys."""
    reserved_2: bool = True
    change: bytes = b""
    """During a membership change, the topology in the nodes' internal encoding, from which
    `kvctl where` learns which ranges are moving. A client does not need it to route requests."""


class StatusDone(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=37):
    """A snapshot of the node's status."""

    id: int
    snapshot: NodeSnapshot


class QuorumSet(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=38):
    """The node has applied the new quorum settings."""

    id: int


class Failed(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=39):
    """The request failed. `kind` is one of the failure kinds."""

    id: int
    kind: int
    message: str
    hint: str = ""
    wall_ms: int = 0
    """The cluster's current time if the request was rejected because of its timestamps, otherwise
    0. A client can use it to correct for clock skew."""
    current: bytes = b""
    """After a failed condition, the key's encoded object, or empty if the key does not exist."""
    busy: bool = False
    """True if a request for a linearizable key was not executed, because it ran out of time in the
    key's queue or exceeded the node's in-flight limit. Resend it only to the same node, with a
    later deadline and the same `attempt`."""
    n: int = 0
    """The replication factor if the request was rejected because of its R or W, otherwise 0."""
    size_bytes: int = 0
    """The record's size if it exceeds the `bytes_max` of a read, otherwise 0."""
    stopping: bool = False
    """True if the node is stopping. It rejects every further request on this connection."""
    sufficient_w: int = 0
    """The put's write quorum if it lacked only the read quorum of an overwrite, otherwise 0."""
    cause: int = 0
    """The failure cause, which is more specific than `kind`, or 0 if the node names none."""
    has_value: bool = False
    """True if a get missed its quorum on a primary replica that has a live value for the key."""
    redirect: bool = False
    """True if the node did not execute a request because of its `may_redirect` or
    `needs_primaries`. Send it to another node, or to this one without that flag."""
    primary_quorums: tuple[PrimaryQuorum, ...] = ()
    """After a redirect for `needs_primaries`, or with `coordinator`, the quorums that a coordinator
    has to reach. Each is an array of the primary replicas, the number of them needed, and their
    data center, if any."""
    reachable: tuple[str, ...] = ()
    """In the reply to a get of the empty key with `needs_primaries`, the nodes that this one can
    coordinate with, including itself. `cause` is 7 if its disk is full."""
    relay: bytes = b""
    """For a scan page, the responses that the coordinator did get, in an internal encoding. Repeat
    the request with this value on one of the `silent` nodes, which may reach the others."""
    silent: tuple[str, ...] = ()
    """The nodes that did not respond to the coordinator, if one of them could finish the
    request."""
    coordinator: str = ""
    """For a write with `silent`, the node that stored it. Retry the write once, with the next
    `attempt`, on a silent node that reaches the `primary_quorums`."""
    is_referral: bool = False
    """True if `hint` only advises checking the nodes and the network faults."""
    stored_as: StoredAs | None = None
    """With `coordinator`, the earliest timestamp of the stored write, and its actor and counter,
    or nil. Copy it to the retry."""

    @property
    def advice(self) -> Hint:
        return UNREACHABLE_HINT if self.is_referral else self.hint


class FailureCause(IntEnum):
    """A specific cause within a `FailureKind`, for special handling and for the event log."""

    OTHER = 0
    """The node names no specific cause."""
    SCAN_WITHOUT_QUORUM = 1
    """The page would succeed with `ClientScan.partial`."""
    SCAN_INCOMPLETE = 2
    """The page would succeed without `ClientScan.complete`."""
    NO_QUORUM = 4
    """Too few replicas were available."""
    REPLICA_TIMEOUT = 5
    """Too few replicas responded in time."""
    DEADLINE_EXCEEDED = 6
    """The request's deadline passed before the node could execute it."""
    DISK_FULL = 7
    """The coordinator's disk is full."""
    CONTENTION = 8
    """Other requests for the same linearizable key used up the request's time."""
    CLOCK_SKEW = 9
    """The clock of the client or the node disagrees with the cluster's."""
    NOT_SERVING = 10
    """The node is not a member, is blocked by a force-removal, or must first catch up."""
    LEAVING_NODE_STOPPED = 11
    """A decommission needs a node that is not running. A force-removal does not."""
    TOO_MANY_REQUESTS = 12
    """The node is already coordinating `limits.requests_in_flight_max` requests."""
    TOO_MANY_SIBLINGS = 13
    """The key's siblings would exceed `limits.siblings_max` or `limits.record_bytes_max`."""
    TOPOLOGY_CHANGING = 14
    """The node is between two topologies, so the admin command may succeed if it is repeated."""
    SILENT_PEER = 15
    """A membership change needs a node that is connected, but does not respond."""
    STALE_TTL = 16
    """A put with `checks_ttl` was delayed, or the client's clock is behind. Resend it without that
    flag, and with a TTL that counts from `wall_ms` or later."""


class AdminDone(msgspec.Struct, array_like=True, frozen=True, gc=False, tag=40):
    """The result of a `ClientAdmin` command."""

    id: int
    result: dict[str, Any]


ClientReply = (
    PutDone | GetDone | ScanDone | Description | StatusDone | QuorumSet | Failed | AdminDone
)
"""The reply to a single request."""
ReplyMessage = ClientReply | PutsDone
"""A message from a node to a client: the reply to one request, or a combined reply."""
