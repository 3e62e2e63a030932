"""The storage interface that the protocol core depends on, and the records that it stores.

`StorageEngine` has a real implementation and a simulated one, and the contract suites in
`tests/contracts` run the same tests against both.
"""

from collections.abc import Collection, Sequence, Set
from typing import NamedTuple, Protocol

import msgspec

from kvctl_node.protocol.status import StorageStats
from kvctl_node.protocol.storage_paths import ReadPath, WritePath
from kvctl_node.ring.partitioner import PlacedKeys


class Hint(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A marker in a record indicating that `target` missed a write and still needs the record.

    A `counted` hint counted toward a write quorum, so it is kept until it is delivered. Other hints
    only save repair work and may expire.
    """

    target: str
    number: int
    """The hint's sequence number in the target's queue."""
    since_ms: int
    """Wall-clock time of the first write that the target missed."""
    size_bytes: int
    """Size of the object when the hint was stored."""
    counted: bool


class Record(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The data that a replica stores for one key.

    `content` is the canonical encoding of the object (causal context and siblings), so replicas
    with the same versions have the same bytes. `digest` is the 16-byte hash of `content`, and
    `recent` is the encoded `IdempotencyLog`.

    The other fields are local and are never replicated, hashed or compared. `my_actor` is the actor
    under which this replica creates dots for the key, or "" until it coordinates a put. `hints`
    lists the nodes that still need the record.
    """

    content: bytes
    digest: bytes
    recent: bytes = b""
    my_actor: str = ""
    hints: tuple[Hint, ...] = ()


class Position(NamedTuple):
    """A position in the (partition, key) order in which all replicas scan."""

    partition: int
    key: bytes


class StoredEntry(NamedTuple):
    """A record returned by a scan, with its partition and key."""

    partition: int
    key: bytes
    record: Record


class ScanPage(msgspec.Struct, frozen=True):
    """One page of a scan, in order. `next` is the start of the next page, or None at the end.

    The page contains every record between the requested start and `next`, except in the partitions
    listed in `unreadable`. `partitions`, `keys` and `records` have one item per record.
    """

    partitions: Sequence[int]
    keys: Sequence[bytes]
    records: Sequence[Record]
    next: Position | None
    unreadable: frozenset[int] = frozenset()
    """The partitions in which the scan skipped corrupt data. They may extend beyond `next`."""
    problems: tuple[str, ...] = ()
    """What is wrong with each corrupt or missing file, if the scan skipped any data."""

    @classmethod
    def from_entries(
        cls, entries: Sequence[StoredEntry], next: Position | None, unreadable: Set[int]
    ) -> ScanPage:
        return cls(
            [entry.partition for entry in entries],
            [entry.key for entry in entries],
            [entry.record for entry in entries],
            next,
            frozenset(unreadable),
        )

    @property
    def entries(self) -> list[StoredEntry]:
        """A new list of the records with their positions."""
        return list(map(StoredEntry, self.partitions, self.keys, self.records))


class HintedKey(NamedTuple):
    """An entry in a target's hint queue."""

    number: int
    partition: int
    key: bytes
    size_bytes: int


class HintQueue(msgspec.Struct, frozen=True):
    """Summary statistics of the hint queue for one target."""

    target: str
    hints: int
    bytes: int
    """Total size of the hinted objects."""
    oldest_ms: int
    """Wall-clock time of the oldest hint."""


class HintQueues(Protocol):
    """Per-target FIFO queues of the keys that have hints.

    The hints themselves are stored in the records. The queues are an index that is updated in the
    same transactions.
    """

    def add(
        self, target: str, partition: int, key: bytes, *, size_bytes: int, since_ms: int
    ) -> int:
        """Append a key to the queue for `target` and return its sequence number."""

    def remove(self, target: str, number: int) -> None:
        """Remove the entry with sequence number `number` from the queue for `target`."""

    def contains(self, target: str, number: int, key: bytes) -> bool:
        """Return whether `key` is queued under this number, including this turn's changes."""

    def page(self, target: str, after: int, limit: int) -> Sequence[HintedKey]:
        """Return up to `limit` entries whose sequence numbers are greater than `after`.

        The result reflects the last commit, minus any entries removed since.
        """

    def queues(self) -> Sequence[HintQueue]:
        """Return a summary of each non-empty queue, sorted by target.

        This method reads every entry, so call it only at startup, before the first turn.
        """


class RecordReader(Protocol):
    """The part of `StorageEngine` that a quorum read uses."""

    def get(self, partition: int, key: bytes) -> Record | None: ...


class InspectableStore(Protocol):
    """The part of `StorageEngine` that `kvctl inspect` uses, which a stopped node also offers."""

    def peek(self, partition: int, key: bytes) -> tuple[Record | None, str | None]:
        """Return what `get` would, but leave the row cache and the read statistics unchanged.

        The second item says where the record is, such as `memtable`, or is None if that is unknown.
        """

    def scan(
        self,
        start: Position,
        stop_partition: int,
        *,
        limit: int,
        bytes_max: int,
        prefix: bytes = b"",
        skip_corrupt: bool = False,
    ) -> ScanPage:
        """Return the records from `start` (inclusive) up to `stop_partition` (exclusive).

        Only keys that start with `prefix` are returned; the engine seeks to the prefix in each
        partition. The page has at most `limit` entries and, after the first entry, at most
        `bytes_max` bytes of content. Raises `CorruptRecordError` unless `skip_corrupt` is set, in
        which case the page omits the keys for which `get` would raise.
        """

    def metadata(self, name: str) -> bytes | None:
        """Return a node metadata value such as "storage_uuid" or "generation", or None if unset."""


class StorageEngine(InspectableStore, Protocol):
    """A durable map from (partition, key) to `Record`.

    All methods are called from a single thread, and none blocks for long. A key's hash determines
    its partition, and scans are ordered by (partition, key).

    The writes of a turn (`put`, `drop`, `note_conflict`, `set_metadata` and changes to `hints`) are
    visible immediately and durable once `commit` returns. After a crash, either all of them are
    present or none.
    """

    @property
    def commit_durations_s(self) -> tuple[float, float]:
        """The durations of the last two commits that had something to write, the newer one last."""

    @property
    def hints(self) -> HintQueues:
        """The queues of keys that await hinted handoff."""

    @property
    def conflicted(self) -> Set[bytes]:
        """A live view of the keys marked as having siblings. Always the same set object."""

    def note_conflict(self, key: bytes, *, conflicted: bool) -> None:
        """Mark whether a key that was stored or dropped in this turn has siblings."""

    def get(self, partition: int, key: bytes) -> Record | None:
        """Return the key's newest record or None. Raises `CorruptRecordError` if unreadable."""

    def get_with_path(self, partition: int, key: bytes) -> tuple[Record | None, ReadPath | None]:
        """Perform a `get`, and also return the path that it took, or None if that is unknown."""

    def pending_write_path(self, key: bytes) -> WritePath | None:
        """Return the path of this turn's last write of a key, or None if that is unknown."""

    def may_hold(self, placed: PlacedKeys) -> Collection[int]:
        """Return the indices of the keys that may have a record. The other keys definitely have
        none.
        """

    def put(self, partition: int, key: bytes, record: Record) -> None:
        """Insert or replace the record for a key."""

    def put_new(self, placed: PlacedKeys, records: Sequence[Record]) -> None:
        """Insert records for distinct keys that `may_hold` has reported as absent."""

    def drop(self, partition: int, key: bytes) -> None:
        """Remove a reaped or moved record. The caller must raise the actor epoch first."""

    def preserve(
        self, entries: Sequence[StoredEntry], reason: str, *, may_be_last_copy: bool
    ) -> None:
        """Save records to the cluster's `lost+found`, because recovery drops them in this turn.

        They are synced before the turn is committed, and the commit fails if that is impossible.
        `reason` is a clause that tells the user why they were dropped. Tombstones are not saved.
        """

    def settle_loss(self, *, is_recovered: bool, range_lost_ms: int = 0) -> None:
        """Record in `lost+found` whether other replicas had the data that this node lost.

        The outcome is written with the turn's commit, and applies to all of this node's losses that
        are still waiting for a rebuild. `range_lost_ms` is the latest time at which one of the
        affected ranges was lost on all replicas, or 0. If any of the losses dates from that time or
        earlier, they do not count as recovered, regardless of `is_recovered`.
        """

    def set_metadata(self, name: str, value: bytes) -> None:
        """Set a metadata value, as part of this turn's transaction."""

    def sync(self) -> None:
        """Force this turn's commit to be synced to disk, regardless of the durability setting."""

    def corrupt_partitions(self) -> frozenset[int] | None:
        """Return the partitions with unreadable data, or None if they are not known yet.

        The unreadable data is in the SSTables listed in `stats().corrupt_sstables`.
        """

    def discard_quarantined(self, partitions: Collection[int]) -> None:
        """Discard corrupt data, so that its keys read as missing and scans can proceed.

        The caller must have raised the actor epoch and marked `partitions` as rebuilding, in this
        turn or earlier. Readable data is kept, and the corrupt files go to `lost+found`.
        The operation takes effect after the turn's commit, and is skipped if `corrupt_partitions`
        includes any other partition. It is complete when `stats().corrupt_sstables` is empty.
        """

    def has_space(self) -> bool:
        """Return False if the disk is full, or the commit log has reached its size limit."""

    def accepts_writes(self) -> bool:
        """Return False if the disk is full or a flush backlog has exhausted the memory limit.

        Coordinators and replicas then apply backpressure by rejecting new writes as `overloaded`,
        while reads continue. The result does not change within a turn.
        """

    def may_send_before_sync(self) -> bool:
        """Return whether the turn's commit will wait for the disk, and has only records and hints.

        A turn that sets metadata, calls `sync` or changes `lost+found` does not qualify.
        """

    def begin_commit(self) -> int:
        """Write the turn without syncing it, and return the commit's sequence number.

        The writes then survive a crash of the process, but not yet a power failure. Call this only
        if `may_send_before_sync`, and call `commit` next. On `StorageError`, the process must exit.
        """

    def commit(self) -> None:
        """Make the turn's writes durable. On `StorageError`, the process must exit."""

    def maintain(self, clients_until_s: float = ...) -> bool:
        """Do a bounded amount of background maintenance. Return True if more work is ready.

        Work that can wait is paced until the monotonic time `clients_until_s` (see `pacing`). On
        `StorageError`, the process must exit.
        """

    def stats(self) -> StorageStats: ...

    def close(self) -> None:
        """Finish or abandon background work and close the files. Committed data is preserved."""
