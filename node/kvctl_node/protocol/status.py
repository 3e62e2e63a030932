"""The node status snapshot, read by `kvctl status`, `kvctl wait`, metrics and the dashboard.

Each component of the node fills in its own fields of `NodeSnapshot`. kvctl decodes the snapshot
once, as part of the `StatusDone` reply, and then uses its attributes.

On the wire and in recordings, these structs are maps keyed by field name, so fields can be added. A
reader ignores unknown fields, and uses the default for any field that is missing. Existing
fields must never be renamed or change type.
"""

import msgspec

from kvctl_node.config import StorageConfig
from kvctl_node.protocol.request_counts import RecentFailures, RequestCounts


class StorageStats(msgspec.Struct, frozen=True, kw_only=True):
    """Storage engine statistics for status, metrics and the dashboard."""

    keys_estimate: int = 0
    memtable_keys: int = 0
    memtable_bytes: int = 0
    frozen_memtables: int = 0
    log_bytes: int = 0
    sstables: int = 0
    sstable_keys: int = 0
    sstable_bytes: int = 0
    bloom_negatives: int = 0
    """Number of SSTable lookups skipped because the Bloom filter ruled out the key."""
    bloom_hits: int = 0
    """Number of SSTable lookups that found the key."""
    bloom_false_positives: int = 0
    """Number of SSTable lookups that passed the Bloom filter but did not find the key."""
    flushes: int = 0
    compactions: int = 0
    compaction_due: bool = False
    """Whether a compaction is running or is waiting for the node to become idle."""
    corrupt_sstables: tuple[str, ...] = ()
    """The names of quarantined SSTables. Reads that need them raise `CorruptRecordError`."""
    corrupt_records: int = 0
    unreadable_records: int = 0
    """Number of unreadable records in the quarantined SSTables, or 0 until they are examined."""
    discarded_records: int = 0
    """Number of unreadable records that the node has discarded since it started."""
    background_error: str = ""
    """Why flushing or compaction is failing, such as a full disk, or "" if it is not."""
    set_aside_records: int = 0
    """Number of older records that the node has moved to `lost+found` with the discarded ones."""
    row_cache_hits: int | None = None
    """Number of lookups that the row cache answered, or None if the node does not count them."""
    backlog_ended_ms_ago: int | None = None
    """Time since a flush last ended a backlog that made the node reject writes, or None."""


class QuorumSnapshot(msgspec.Struct, frozen=True):
    """The node's default N, R, W and quorum mode."""

    n: int = 3
    r: int = 2
    w: int = 2
    mode: str = "sloppy"


class PeerSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """A node's view of its link to a peer."""

    reachable: bool = False
    heard_ms: int | None = None
    """Time since the last message from the peer, or None if none has been received."""
    unanswered_ms: int | None = None
    """Time since the oldest probe that the peer has not answered, or None."""
    round_trip_ms: int | None = None
    """The typical round trip of the latest probes, or the duration of the peer's commits if that is
    longer. None if it is unknown."""
    pace: str = ""
    """`prompt`, `late` (two round trips may exceed the replica timeout), `too late` (one may), or
    "" if the peer is unreachable."""
    commit_ms: int | None = None
    """The duration of the peer's commits, as it last reported. None if the peer is disconnected."""


class MemberBelief(msgspec.Struct, frozen=True, kw_only=True):
    """A node's view of a member's liveness.

    For a member that has left, only `state` and `generation` are set.
    """

    state: str = ""
    """`up`, `suspect`, `down` or `left`."""
    generation: int = 0
    """The number of times that the member is known to have started."""
    heartbeat: int = 0
    """The member's newest heartbeat, received directly or through gossip."""
    age_ms: int = 0
    """The age of that heartbeat."""
    phi: float = 0.0
    """The suspicion level according to the phi accrual failure detector."""
    uuid: str = ""
    """The UUID of the member's disk."""
    observers: tuple[str, ...] = ()
    """The members that also suspect this member."""
    via: str = ""
    """The third node that relayed `heartbeat`, or "" if it came from the member itself."""
    pace: str = ""
    """`late` or `too late` if the member is reachable but responds that slowly, or else ""."""
    round_trip_ms: int | None = None
    """The member's round trip, as in `PeerSnapshot`, if `pace` is set."""


class TrafficSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """Peer or client traffic totals since the process started. Bytes exclude encryption."""

    frames_in: int = 0
    frames_out: int = 0
    messages_in: int = 0
    messages_out: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    dropped: dict[str, int] = {}
    """Number of outgoing messages that were dropped, by reason."""
    malformed: dict[str, int] = {}
    """Number of incoming frames that were discarded, by reason."""


class LinkSnapshot(msgspec.Struct, frozen=True):
    """The state of the connection to a peer."""

    connected: bool = False
    connections: int = 0
    """Number of times that the connection has been established."""
    sent_bytes: int = 0


class TransportSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """Statistics for a node's sockets and the injected faults that affect them.

    They omit hidden faults, and the messages that are dropped or delayed on those faults' links.
    """

    peers: TrafficSnapshot = TrafficSnapshot()
    clients: TrafficSnapshot = TrafficSnapshot()
    links: dict[str, LinkSnapshot] = {}
    """The connection to each peer, by name."""
    handshakes_accepted: int = 0
    handshakes_failed: int = 0
    """Number of failed handshakes with peers."""
    handshakes_refused: int = 0
    """Number of connections rejected for lack of an authorized key."""
    faults: tuple[str, ...] = ()
    """The IDs of the active faults."""
    cut_peers: tuple[str, ...] = ()
    """The peers that a fault cuts off in at least one direction."""
    delayed_frames: int = 0
    """Number of frames that a fault is currently delaying."""
    delayed_bytes: int = 0
    tcp_reason: str = ""
    """Why the node offers no Unix socket, or an empty string if it offers one."""


class StreamingStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A node's progress in streaming token ranges from the other replicas."""

    kind: str = "rebuild"
    """`rebuild` after a data loss, `join` for a new member, or `rebalance` for an existing one."""
    partitions: int = 0
    """Number of token ranges to stream."""
    partitions_copied: int = 0
    """Number of those ranges that have been streamed from at least one replica."""
    partitions_left: int = 0
    """Number of those ranges that still need another replica. It is 0 once streaming is done."""
    keys_done: int = 0
    """Number of keys, including tombstones, that have been received or found to be current."""
    keys_total: int | None = None
    """Number of keys in the ranges: None until one is copied, and an estimate until all are."""
    keys_per_s: int = 0
    """The growth of `keys_done` over the last few seconds."""
    started_ms: int = 0
    """Unix time in milliseconds at which this process began to stream."""
    elapsed_ms: int = 0
    source: str = ""
    """The replica that the node is streaming from, or "" if there is none at the moment."""
    waiting: str = ""
    """Why streaming cannot continue, or "" if nothing prevents it."""


class NodeSnapshot(msgspec.Struct, kw_only=True):
    """A node's complete status, as returned by `Client.status`."""

    # Mutable only so that each component can fill in its own fields.
    name: str = ""
    pid: int = 0
    nonce: str = ""
    """The unique ID of this process (`python -m kvctl_node --nonce`)."""
    storage_uuid: str = ""
    """The UUID of the node's disk."""
    generation: int = 0
    """The number of times that the node has started."""
    actor_epoch: int = 0
    """The epoch of the actor under which the node writes."""
    state: str = "ok"
    """`ok`, `corrupt`, `rebuilding`, `read-only`, `joining` or `leaving`."""
    share: float = 0.0
    """The node's share of all range replicas, from 0 to 1."""
    ring_epoch: int = 0
    ring_hash: str = ""
    quorum: QuorumSnapshot = QuorumSnapshot()
    replicas: dict[str, int] = {}
    """The replication factor per data center. Empty in a single-data-center cluster."""
    peers: dict[str, PeerSnapshot] = {}
    members: dict[str, MemberBelief] = {}
    """The node's view of each member's liveness, including its own."""

    keys: int = 0
    """Estimated number of keys stored on the node."""
    tombstones: int = 0
    """Number of deleted keys that the node still stores, which `keys` does not include."""
    hints: int = 0
    """Number of hints that the node stores for other nodes."""
    hints_held: bool | None = None
    """Whether `kvctl hints hold` has paused delivery, or None if the node does not report it."""
    conflicts: int = 0
    """Number of keys that have siblings."""
    conflicts_of: dict[str, int] = {}
    """Number of keys with siblings per replica set, keyed by sorted, space-separated node names."""
    sibling_changes: int | None = None
    """Number of writes since the node started that gave a key siblings, or changed them."""
    in_flight: int = 0
    """Number of unanswered requests that the node is coordinating."""
    requests: dict[str, RequestCounts] | None = None
    """The client requests answered since the node started, for each operation that had any, or
    None if the node does not report them."""
    recent_failures: RecentFailures | None = None
    stale_requests: int = 0
    """Number of peer requests that were ignored because their deadline had passed."""
    refused_messages: int = 0
    """Number of peer messages dropped as malformed, stale or sent by an unknown member."""
    management_requests: int = 0
    """Number of client requests for the node's status, the topology or an admin command."""
    clock_correction_ms: int = 0
    """The offset that the node adds to its wall clock to match the other members."""
    clock_disputed: bool = False
    """Whether the node rejects requests because its clock disagrees with those of its peers.

    This happens only until a majority has agreed on the time.
    """
    accepts_writes: bool = True
    commit_ms: int | None = None
    """The shorter of the node's last two commits, or None if it is unknown."""
    storage: StorageStats = StorageStats()

    rebuilding: str = ""
    """Why the node is rebuilding from its peers, or "" if it is not."""
    unproven_partitions: int = 0
    """Number of token ranges that are rebuilding, and so do not count toward read quorums."""
    unproven: tuple[int, ...] = ()
    """The token ranges counted in `unproven_partitions`."""
    streaming: StreamingStatus | None = None
    """The running or latest rebuild or bootstrap since the node started, if any."""
    slow_motion: bool | None = None
    """Whether the node paces recoveries for a dashboard, or None if it is unknown."""
    doubted_copies: int = 0
    """Number of records that replaced corrupt ones and that anti-entropy has not yet verified."""
    quarantine_kept: str = ""
    """Why quarantined SSTables cannot be discarded yet, or "" if nothing prevents it."""
    screening: str = ""
    """Why a stale-disk check is blocking requests, or "" if none is running."""
    blocked: str = ""
    """Why a force-removal keeps the node from serving, or "" if none does."""
    forgotten_copies_dropped: int = 0
    """Number of records that the stale-disk check dropped because peers had reaped their keys."""
    reap_watermark_ms: int = 0
    """The Unix time in milliseconds of the newest tombstone that may have been reaped, or 0."""
    range_lost_ms: int = 0
    """The Unix time in milliseconds at which a token range was last rebuilt after all of its
    replicas had lost data, or 0 if this node knows of no such range."""

    uptime_s: float = 0.0
    cpu_s: float = 0.0
    """CPU time across all threads."""
    rss_bytes: int = 0
    """Resident set size."""
    turns: int = 0
    """Number of event loop iterations."""
    transport: TransportSnapshot = TransportSnapshot()


def has_flush_backlog(snapshot: NodeSnapshot, storage: StorageConfig) -> bool:
    """Return True if a node rejects writes because its flush backlog is at the limit."""
    return snapshot.storage.frozen_memtables >= storage.frozen_memtables_max
