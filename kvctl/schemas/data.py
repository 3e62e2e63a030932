"""JSON documents for keys and their versions, bulk transfers, and log and event lines."""

from typing import Literal

import msgspec
from msgspec import UNSET, UnsetType

from kvctl.schemas.base import Document

Dot = tuple[str, int]
"""The node name and counter that together identify a write."""


class ExpiryGroupDocument(Document, kw_only=True):
    """The part of a counter or a set that expires at one time."""

    total: int | UnsetType = UNSET
    """The amount that this part contributes to a counter."""
    elements: list[str] | UnsetType = UNSET
    """The set elements in this part, sorted and encoded as specified by `enc`."""
    enc: Literal["utf-8", "base64"] | UnsetType = UNSET
    """Encoding of `elements`: `utf-8`, or `base64` if binary."""
    expires_ms: int | UnsetType = UNSET
    """Unix time in milliseconds at which this part expires. Absent if it never does."""


class VersionDocument(Document, kw_only=True):
    """One version of a key."""

    value: str | None
    """The value, encoded as specified by `enc`. Null for a tombstone or a set. A counter's value
    is its total in decimal."""
    enc: Literal["utf-8", "base64"]
    """Encoding of `value`: `utf-8`, or `base64` if binary."""
    version: list[Dot]
    """The key's vector clock, as `[node, counter]` pairs sorted by node.

    All siblings share this clock and are distinguished by their dots. Run `kvctl why` to see the
    clock of each write.
    """
    dot: Dot
    """The `[node, counter]` pair that identifies the write that created this version. Pass it to
    `kvctl resolve --pick` as `NODE:COUNTER`."""
    deleted: bool
    """Whether this version is a tombstone."""
    expires_ms: int | UnsetType = UNSET
    """Unix time in milliseconds at which this version expires. Absent if it never does."""
    type: Literal["counter", "set"] | UnsetType = UNSET
    """The data type. Absent for a plain value."""
    elements: list[str] | UnsetType = UNSET
    """A set's elements, sorted and encoded as specified by `enc`."""
    by_expiry: list[ExpiryGroupDocument] | UnsetType = UNSET
    """The parts of a counter or a set, earliest expiry first. Absent if all expire together."""


class ReadAnswerDocument(Document, kw_only=True):
    """One node's response to a read."""

    version: list[Dot] | None
    """Vector clock of the node's record, as `[node, counter]` pairs. Null if the node had no record
    of the key."""
    current: bool
    """Whether the record that the node returned equals the read's merged result."""


class ReadPathDocument(Document, kw_only=True):
    """Where a node's storage engine looked for the key."""

    source: Literal["memtable", "row_cache", "sstable", "none"]
    """What answered the lookup."""
    sstable: str
    """The SSTable that answered, or empty."""
    ruled_out: list[str]
    """SSTables whose Bloom filters ruled out the key."""
    false_positives: list[str]
    """SSTables that passed their Bloom filter but lacked the key."""


class ExplanationDocument(Document, kw_only=True):
    """The nodes that took part in a read, and their responses."""

    partition: int
    """Index of the key's token range."""
    primaries: list[str]
    """The key's primary replicas, in preference list order."""
    fallbacks: list[str]
    """The key's fallback nodes, in the order in which they would be used."""
    unreachable: list[str]
    """Primary replicas that the coordinator considered unreachable."""
    r: int
    """Read quorum: the number of responses that the coordinator waited for."""
    answers: dict[str, ReadAnswerDocument]
    """The responses, keyed by node name."""
    stand_ins: dict[str, str]
    """Maps each fallback node used for this read to the primary replica that it substituted for."""
    silent: list[str]
    """Nodes that had not responded when the read completed."""
    repair: list[str]
    """Primary replicas that returned stale data and receive a read repair."""
    storage: dict[str, ReadPathDocument | None] | UnsetType = UNSET
    """Each responding node's read path, or null if it is unknown."""


class GetDocument(Document, kw_only=True):
    """The output of `kvctl get`, of each `kvctl scan` line, and of a no-op `kvctl resolve`."""

    key: str
    found: bool
    """Whether the key has a value."""
    type: Literal["value", "counter", "set"] | None
    """The key's data type. Null if the key is not found, or has siblings of different types."""
    siblings: list[VersionDocument]
    """The key's current versions. More than one indicates a conflict."""
    context: str
    """Opaque causal context. Pass it to `--context` on the next write to replace exactly these
    versions."""
    coordinator: str
    """The node that coordinated the read."""
    replied: list[str]
    """Nodes whose responses were merged into the result."""
    degraded: bool
    """Whether at least one primary replica was unavailable for the read."""
    failover_dc: str | UnsetType = UNSET
    """The data center that served a read at level `local` or `each` in place of the client's own.
    Absent otherwise."""
    possibly_stale: bool | UnsetType = UNSET
    """True if the read had to do without R primary replicas: fallback nodes completed its quorum,
    or it fell back on `--allow-stale`. Absent otherwise."""
    missing_primaries: list[str] | UnsetType = UNSET
    """The primary replicas that did not respond to a possibly stale read."""
    revision: int | UnsetType = UNSET
    """The revision of a linearizable key, which is 0 if it is not found. Absent on other keys."""
    explanation: ExplanationDocument | UnsetType = UNSET
    """Details of how the read was served. Present only with `--explain`."""


class WritePathDocument(Document, kw_only=True):
    """How a node stored a write."""

    sequence: int
    """The commit log batch, or 0 if the record did not change."""
    synced: bool
    """Whether the commit used `fsync`."""
    hints: list[str]
    """Replicas for which the node stored a hint."""


class WriteExplanationDocument(Document, kw_only=True):
    """The nodes that took part in a write."""

    partition: int
    """Index of the key's token range."""
    primaries: list[str] | None
    """The key's primary replicas, or null if they are unknown."""
    storage: dict[str, WritePathDocument | None]
    """Each node's write path, or null if it is unknown."""
    rejected: dict[str, str]
    """The reason of each node that rejected the write."""
    silent: list[str]
    """Nodes that were sent the write but reported nothing."""
    attempts: int
    """Number of attempts. The other fields describe the last."""


class PutDocument(Document, kw_only=True):
    """The output of `kvctl put`, `update`, `del` and `resolve`."""

    key: str
    context: str
    """Opaque causal context. Pass it to `--context` on the next write to replace this version."""
    version: list[Dot]
    """The write's vector clock, as `[node, counter]` pairs sorted by node."""
    siblings: int
    """Number of versions of the key on the coordinator after the write. More than 1 indicates a
    conflict."""
    coordinator: str
    """The node that coordinated the write and assigned its dot."""
    acked: list[str]
    """Nodes that had durably stored the write when it was acknowledged."""
    hinted: dict[str, str]
    """Maps each fallback node that acknowledged the write to the primary replica that it stored a
    hint for."""
    degraded: bool
    """Whether at least one primary replica was unavailable for the write."""
    failover_dc: str | UnsetType = UNSET
    """The data center that acknowledged a write at level `local` in place of the client's own.
    Absent otherwise."""
    found: bool | UnsetType = UNSET
    """False if `kvctl del` was given a key that had no value. Omitted otherwise."""
    revision: int | UnsetType = UNSET
    """The revision of a write to a linearizable key. Absent on other keys."""
    explanation: WriteExplanationDocument | UnsetType = UNSET
    """Present only with `--explain`."""


class IncrementDocument(PutDocument, kw_only=True):
    """The output of `kvctl incr`."""

    total: int
    """The total after the increment.

    Two clients can get the same one unless the key is linearizable.
    """


class SetUpdateDocument(PutDocument, kw_only=True):
    """The output of `kvctl set add` and `kvctl set rm`."""

    changed: int
    """The number of elements that were added or removed."""


class DeleteKeysDocument(Document):
    """The output of `kvctl del` with several keys, even if some of the deletes fail."""

    deleted: int
    """Number of distinct keys that were deleted, including any that did not exist."""
    failed: list[str]
    """Keys that were definitely not deleted, including those skipped after a failure."""
    unknown: list[str]
    """Keys that may or may not have been deleted."""


class DeletePrefixDocument(Document):
    """The output of `kvctl del --prefix`, even if it fails partway."""

    matched: int
    """Number of keys that the scan found."""
    deleted: int
    """Number of keys that were deleted, which is 0 with `--dry-run`."""
    unknown: int
    """Number of deletes whose outcome is unknown."""
    scan_complete: bool
    """False if the scan failed, so that more keys may match."""


class KeyDocument(Document):
    """One line of `kvctl scan --keys-only`."""

    key: str


class CountDocument(Document):
    """The output of `kvctl scan --count`."""

    count: int


class VersionClockDocument(Document):
    """The vector clock of one version, as opposed to that of its key."""

    dot: Dot
    """The `[node, counter]` pair that identifies the version."""
    version: list[Dot] | None
    """The clock, as `[node, counter]` pairs, or null if the event log does not have it."""
    unseen: list[tuple[str, int, int]]
    """Writes that the clock covers but that the version had not seen, as `[node, first, last]`."""


class ConflictDocument(Document):
    """One line of `kvctl conflicts`."""

    key: str
    siblings: list[VersionDocument]
    """The key's concurrent versions."""
    clocks: list[VersionClockDocument] | UnsetType = UNSET
    """The own clock of each sibling, except a counter or a set. Present only with `--explain`."""


class RecordContent(Document, kw_only=True):
    """The content of a record: either a single value or a list of siblings."""

    value: str | UnsetType | None = UNSET
    """The value, encoded as specified by `enc`. Omitted if the key has siblings."""
    enc: Literal["utf-8", "base64"] | UnsetType = UNSET
    """Encoding of `value`: `utf-8`, or `base64` if binary."""
    expires_ms: int | UnsetType = UNSET
    """Unix time in milliseconds at which `value` expires. Absent if it never does."""
    siblings: list[VersionDocument] | UnsetType = UNSET
    """The key's concurrent versions. Present instead of `value` and `enc` if there is more than
    one."""


class RecordDocument(RecordContent, kw_only=True):
    """One line of `kvctl dump`."""

    key: str


class BinaryKeyDocument(RecordContent, kw_only=True):
    """One line of `kvctl dump` for an external store's key, if the key is not valid UTF-8."""

    key_base64: str
    """The key, encoded as base64."""


class LoadDocument(Document):
    """The output of `kvctl load` and `kvctl restore`."""

    loaded: int
    """Number of records stored."""
    refused: int
    """Number of records rejected."""
    indeterminate: int
    """Number of records that may or may not have been stored."""
    expired: int
    """Number of records that were skipped because they had expired."""
    seconds: float
    """Elapsed time in seconds."""
    replaced: int | UnsetType = UNSET
    """Number of stored records that overwrote an earlier input record with the same key.

    Absent if there was no temporary disk space to count them.
    """
    deleted: int | UnsetType = UNSET
    """Number of keys that `--replace` deleted. Present only for `restore`."""
    differing: int | UnsetType = UNSET
    """Number of keys that had a different value or could not be read when they were verified after
    the import. Present only with `--target`."""
    format: str | UnsetType = UNSET
    """Format that `load` read: `json`, `csv`, `tsv`, `table`, `map`, `etcd` or `consul`."""
    header: bool | UnsetType = UNSET
    """Whether the first row was a header. Present only for tables."""
    key_column: int | UnsetType = UNSET
    """Position of the (first) key column, starting at 1. Present only for tables."""
    value_column: int | UnsetType = UNSET
    """Position of the value column. Present only for tables whose rows were not stored as JSON."""
    problems: list[str] | UnsetType = UNSET
    """One description per cause of failure, with a count and the first few line numbers."""


class DefinitionDocument(Document):
    """The output of `kvctl load --dry-run`."""

    definition: list[str]
    """Statements that would create the required schema in the external store."""


class BackupDocument(Document):
    """The output of `kvctl backup`."""

    directory: str
    keys: int
    siblings: int
    """Number of keys that have siblings."""
    bytes: int
    """Size of the backup's data file in bytes."""
    seconds: float
    """Elapsed time in seconds."""


class WriteDocument(Document, kw_only=True):
    """An acknowledged write, reconstructed from the nodes' event logs."""

    at: int
    """Unix time of the write in milliseconds."""
    node: str
    """The node that coordinated the write."""
    op: str
    """`put` or `del`."""
    how: str
    """The type of write, as in a `key_written` event (see `kvctl help events`)."""
    dot: Dot
    """The `[node, counter]` pair that identifies the write. For a linearizable key, it is
    `["revision", revision]`."""
    version: list[Dot]
    """The write's vector clock, as `[node, counter]` pairs. It covers the write itself and its
    causal history, except for `unseen`."""
    unseen: list[tuple[str, int, int]]
    """Writes that `version` covers but that this write had not seen, as `[node, first, last]`."""
    replaced: list[Dot]
    """Dots of the versions that the write superseded."""
    beside: list[Dot]
    """Dots of the concurrent versions that remained as siblings."""
    acked: list[str]
    """Nodes that had durably stored the write when it was acknowledged."""
    hinted: dict[str, str]
    """Maps each fallback node that acknowledged the write to the primary replica that it stored a
    hint for."""
    lost: bool
    """True if every node was read, and none has the write or a version that superseded it."""


class ChangeDocument(Document, kw_only=True):
    """One line of `kvctl watch`, which describes one write."""

    at: int
    """Unix time of the write in milliseconds."""
    node: str
    """The node that coordinated the write."""
    key: str
    op: str
    """`put` or `del`. An update of a counter or a set is a `put`."""
    dot: Dot
    """The `[node, counter]` pair that identifies the write."""
    revision: int | UnsetType = UNSET
    """The revision of the write. Omitted unless the key is linearizable."""
    sure: bool
    """True if the write was acknowledged to the client, or false if its outcome was
    indeterminate."""
    now: list[VersionDocument] | None
    """The key's versions, read shortly after the write. Empty if the key does not exist. Null if
    the read failed, and with `--keys-only`."""
    position: str
    """Position in the change stream. Pass it to `--after` to resume after this write."""
    initial: bool | UnsetType = UNSET
    """True for an existing key that `--initial` lists, and otherwise omitted. Then `at` is the time
    of the listing, `dot` is that of the first version, and `node` and `position` are empty."""


class StoryDocument(Document):
    """The output of `kvctl why`."""

    key: str
    writes: list[WriteDocument]
    """The recorded writes to the key."""
    clocks: list[VersionClockDocument]
    """The own clock of each current version. Empty for a counter, a set or a linearizable key."""


class LogLineDocument(Document):
    """One line of `kvctl logs`."""

    node: str
    at: str
    """Timestamp in ISO 8601 format, in UTC."""
    line: str


class EventDocument(msgspec.Struct, kw_only=True):
    """One line of `kvctl events`. Each kind of event has additional fields."""

    at: int
    """Unix time of the event in milliseconds."""
    node: str
    """The node that recorded the event, or `(operator)` for an action that kvctl took."""
    generation: int
    """The node's generation, which increases each time it starts."""
    seq: int
    """Sequence number of the event within the node's generation."""
    kind: str
    """Event type, such as `key_written`."""
    clock: dict[str, int]
    """Vector clock of the event, with a counter for each node. Compare two clocks to determine
    whether one event causally precedes the other."""
