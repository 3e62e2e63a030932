"""An in-memory storage engine with the durability semantics of the real one.

Every simulated node uses one as its disk. Committed data survives `crash()`, and uncommitted data
is discarded. Faults can be injected: `full` rejects writes, `fail_next_commit` makes the next
commit raise without applying anything, `corrupt()` makes a record unreadable until it is rewritten,
and `fail_reads()` makes intact records unreadable for a while. `image()` captures the committed
state so that it can be restored like a backup. `observers`, such as the simulation's checkers, see
every change. A commit survives a power failure too, unless `unsynced` is set to a list. A commit
that has only begun survives `crash()`, unless `lose_begun_commit()` precedes it.

`tests/contracts` runs the same tests against this engine and SQLite.
"""

from bisect import bisect_left
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from typing import NamedTuple, Protocol

from kvctl_node.errors import CorruptRecordError, StorageError, StorageFullError
from kvctl_node.ports import HintedKey, HintQueue, Position, Record, ScanPage, StoredEntry
from kvctl_node.protocol.status import StorageStats
from kvctl_node.protocol.storage_paths import ReadPath, WritePath
from kvctl_node.ring.partitioner import PlacedKeys


class QueuedHint(NamedTuple):
    """An entry in the hint queue for a target node."""

    hinted_key: HintedKey
    since_ms: int


class PreservedRecord(NamedTuple):
    """A record in the simulated `lost+found`."""

    entry: StoredEntry
    reason: str
    may_be_last_copy: bool


@dataclass(frozen=True)
class DiskImage:
    """A snapshot of a disk's committed state. The default is an empty disk."""

    records: dict[Position, Record] = field(default_factory=dict)
    metadata: dict[str, bytes] = field(default_factory=dict)
    hints: dict[tuple[str, int], QueuedHint] = field(default_factory=dict)
    corrupt: frozenset[Position] = frozenset()
    conflicted: frozenset[bytes] = frozenset()


class DiskObserver(Protocol):
    """An observer of the writes, commits and crashes of one disk."""

    def on_put(self, position: Position, old: Record | None, new: Record | None) -> None:
        """Handle an uncommitted change to a record. None means that the record is absent."""

    def on_commit(self, records: dict[Position, Record | None]) -> None:
        """Handle a commit, just before `records` replace the previously committed ones."""

    def on_crash(self) -> None:
        """Handle a crash, which discards the current turn's changes."""


class MemoryHintQueues:
    """An in-memory `HintQueues`, which the engine commits together with the turn's records."""

    def __init__(self) -> None:
        self.committed: dict[tuple[str, int], QueuedHint] = {}
        """Committed hints by (target, number)."""
        self.pending: dict[tuple[str, int], QueuedHint | None] = {}
        """The current turn's changes. None marks a removal."""
        self._last = 0

    def add(
        self, target: str, partition: int, key: bytes, *, size_bytes: int, since_ms: int
    ) -> int:
        self._last += 1
        hinted_key = HintedKey(self._last, partition, key, size_bytes)
        self.pending[target, self._last] = QueuedHint(hinted_key, since_ms)
        return self._last

    def remove(self, target: str, number: int) -> None:
        self.pending[target, number] = None

    def contains(self, target: str, number: int, key: bytes) -> bool:
        hint = self.pending.get((target, number), self.committed.get((target, number)))
        return hint is not None and hint.hinted_key.key == key

    def page(self, target: str, after: int, limit: int) -> Sequence[HintedKey]:
        numbers = sorted(
            number for name, number in self.committed if name == target and number > after
        )
        kept = [number for number in numbers if self.pending.get((target, number), "") is not None]
        return [self.committed[target, number].hinted_key for number in kept[:limit]]

    def queues(self) -> Sequence[HintQueue]:
        queues: dict[str, list[QueuedHint]] = {}
        current = {**self.committed, **self.pending}
        for (target, _), hint in sorted(current.items(), key=itemgetter(0)):
            if hint is not None:
                queues.setdefault(target, []).append(hint)
        return [
            HintQueue(
                target,
                len(hints),
                sum(hint.hinted_key.size_bytes for hint in hints),
                min(hint.since_ms for hint in hints),
            )
            for target, hints in queues.items()
        ]

    def by_key(self) -> dict[bytes, set[str]]:
        """Map each key that has committed hints to the target nodes of those hints."""
        targets: dict[bytes, set[str]] = {}
        for (target, _), hint in self.committed.items():
            targets.setdefault(hint.hinted_key.key, set()).add(target)
        return targets

    def commit(self) -> None:
        for hint_id, hint in self.pending.items():
            if hint is None:
                self.committed.pop(hint_id, None)
            else:
                self.committed[hint_id] = hint
        self.pending.clear()


class MemoryStorageEngine:
    """An in-memory `StorageEngine`. Like a disk, the same instance is reused after a crash."""

    def __init__(self) -> None:
        self.hints = MemoryHintQueues()
        self._committed: dict[Position, Record] = {}
        self._committed_metadata: dict[str, bytes] = {}
        self._committed_conflicts: frozenset[bytes] = frozenset()
        self.conflicted: set[bytes] = set()
        self._pending: dict[Position, Record | None] = {}
        self._pending_metadata: dict[str, bytes] = {}
        self._order: list[Position] = []
        """Every position ever written, in sorted order. `scan` skips those without a record."""
        self._corrupt: set[Position] = set()
        self._recoverable: set[Position] = set()
        """The positions in `_corrupt` whose records are intact, as during an I/O error."""
        self._corrupt_reads = 0
        self._failed = False
        self.full = False
        self.fail_next_commit = False
        self.commit_delay_s = 0.0
        """The duration of a commit that has something to write. The host does the waiting."""
        self.commit_durations_s = (0.0, 0.0)
        self.observers: list[DiskObserver] = []
        self.unsynced: list[DiskImage] | None = None
        """The state before each commit since the last sync, to which a power failure can revert."""
        self._must_sync = False
        self.syncs_commits = False
        """Whether every commit waits for a sync, as with `durability = "fsync"`."""
        self.has_begun_commit = False
        """Whether the turn is written but not synced. Observers see it once it is synced."""
        self._commits = 0
        self.lost_found: list[PreservedRecord] = []
        """The preserved records. They belong to the cluster, so they outlive the disk's content."""
        self._preserved: list[PreservedRecord] = []

    def get(self, partition: int, key: bytes) -> Record | None:
        position = Position(partition, key)
        if position in self._pending:
            return self._pending[position]
        if position in self._corrupt:
            self._corrupt_reads += 1
            raise CorruptRecordError(f"the record for key {key!r} is corrupt")
        return self._committed.get(position)

    def get_with_path(self, partition: int, key: bytes) -> tuple[Record | None, ReadPath | None]:
        return self.get(partition, key), None  # There are no memtables or SSTables to report.

    def peek(self, partition: int, key: bytes) -> tuple[Record | None, str | None]:
        return self.get(partition, key), None

    def pending_write_path(self, key: bytes) -> WritePath | None:
        return None

    def may_hold(self, placed: PlacedKeys) -> Collection[int]:
        positions = enumerate(zip(placed.partitions, placed.keys, strict=True))
        tables = (self._committed, self._corrupt, self._pending)
        return [
            index for index, position in positions if any(position in table for table in tables)
        ]

    def put(self, partition: int, key: bytes, record: Record) -> None:
        position = Position(partition, key)
        self._notify_put(position, record)
        self._pending[position] = record
        self._index(position)

    def put_new(self, placed: PlacedKeys, records: Sequence[Record]) -> None:
        assert len(set(placed.keys)) == len(placed.keys) and not self.may_hold(placed)
        for entry in zip(placed.partitions, placed.keys, records, strict=True):
            self.put(*entry)

    def drop(self, partition: int, key: bytes) -> None:
        position = Position(partition, key)
        self._notify_put(position, None)
        self._pending[position] = None

    def preserve(
        self, entries: Sequence[StoredEntry], reason: str, *, may_be_last_copy: bool
    ) -> None:
        self._preserved += [PreservedRecord(entry, reason, may_be_last_copy) for entry in entries]

    def settle_loss(self, *, is_recovered: bool, range_lost_ms: int = 0) -> None:
        """Do nothing, because a simulated disk has no files to set aside."""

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
        entries: list[StoredEntry] = []
        unreadable: set[int] = set()
        total_bytes = 0
        for index in range(bisect_left(self._order, start), len(self._order)):
            position = self._order[index]
            if position.partition >= stop_partition:
                break
            if not position.key.startswith(prefix):
                continue
            if skip_corrupt and position in self._corrupt and position not in self._pending:
                unreadable.add(position.partition)
                continue
            record = self.get(*position)
            if record is None:
                continue
            total_bytes += len(record.content)
            if len(entries) == limit or (entries and total_bytes > bytes_max):
                return ScanPage.from_entries(entries, position, unreadable)
            entries.append(StoredEntry(*position, record))
        return ScanPage.from_entries(entries, None, unreadable)

    def metadata(self, name: str) -> bytes | None:
        return self._pending_metadata.get(name, self._committed_metadata.get(name))

    def set_metadata(self, name: str, value: bytes) -> None:
        self._pending_metadata[name] = value

    def note_conflict(self, key: bytes, *, conflicted: bool) -> None:
        (self.conflicted.add if conflicted else self.conflicted.discard)(key)

    def sync(self) -> None:
        self._must_sync = True

    @property
    def _unreadable(self) -> set[Position]:
        """The positions of corrupt records that the current turn has not replaced."""
        return self._corrupt - self._pending.keys()

    def corrupt_partitions(self) -> frozenset[int] | None:
        if self._recoverable:
            return None
        return frozenset(position.partition for position in self._unreadable)

    def discard_quarantined(self, partitions: Collection[int]) -> None:
        """Schedule the corrupt records for deletion at the next commit.

        Do nothing if any of them lies outside `partitions`.
        """
        holes = self.corrupt_partitions()
        if holes is not None and holes <= set(partitions):
            self._pending.update(dict.fromkeys(self._unreadable))

    def has_space(self) -> bool:
        return not self.full

    def accepts_writes(self) -> bool:
        return not self.full

    @property
    def needs_commit(self) -> bool:
        """Whether the current turn has anything to write or to sync."""
        return bool(
            self._pending or self._pending_metadata or self.hints.pending or self._must_sync
        )

    def may_send_before_sync(self) -> bool:
        has_more = self._must_sync or self._pending_metadata or self._preserved
        return bool((self.syncs_commits or self.commit_delay_s) and self._pending and not has_more)

    def begin_commit(self) -> int:
        self._check_writable()
        self.has_begun_commit = True
        return self._commits + 1

    def lose_begun_commit(self) -> None:
        """Make the next `crash()` discard the turn, as a power failure or a failed sync can."""
        self.has_begun_commit = False

    def commit(self) -> None:
        """Commit the current turn's changes.

        Raise `StorageFullError` if `fail_next_commit` is set. Later commits then raise
        `StorageError` until `crash()` is called.
        """
        if self._preserved:
            self.lost_found += self._preserved
            self._preserved.clear()
        if self.needs_commit:
            self.commit_durations_s = self.commit_durations_s[1], self.commit_delay_s
        if self._pending or self._pending_metadata or self.hints.pending:
            self._commit_pending()
        if self._must_sync:
            self._must_sync = False
            self.write_back()

    def write_back(self) -> None:
        """Make all commits so far survive a power failure."""
        if self.unsynced:
            self.unsynced.clear()

    def _check_writable(self) -> None:
        if self._failed:
            raise StorageError("the storage engine cannot accept writes after a failed commit")
        if self.fail_next_commit:
            self.fail_next_commit = False
            self._failed = True
            raise StorageFullError("commit failed: the disk is full")

    def _commit_pending(self) -> None:
        if not self.has_begun_commit:
            self._check_writable()
        self.has_begun_commit = False
        self._commits += 1
        for observer in self.observers:
            observer.on_commit(self._pending)
        if self.unsynced is not None:
            self.unsynced.append(self.image())
        for position, record in self._pending.items():
            self._corrupt.discard(position)
            self._recoverable.discard(position)
            if record is None:
                self._committed.pop(position, None)
            else:
                self._committed[position] = record
        self._committed_metadata.update(self._pending_metadata)
        self._committed_conflicts = frozenset(self.conflicted)
        self.hints.commit()
        self._pending.clear()
        self._pending_metadata.clear()

    def maintain(self, clients_until_s: float = 0.0) -> bool:
        return False

    def stats(self) -> StorageStats:
        return StorageStats(
            keys_estimate=len(self._committed) + len(self._pending),
            memtable_keys=len(self._committed),
            corrupt_sstables=tuple(
                f"record {partition}:{key.hex()}" for partition, key in sorted(self._unreadable)
            ),
            corrupt_records=self._corrupt_reads,
        )

    def close(self) -> None:
        self.crash()

    def crash(self) -> None:
        """Discard the changes that have not been written."""
        if self.has_begun_commit:
            self._commit_pending()
        self._preserved.clear()
        self._pending.clear()
        self._pending_metadata.clear()
        self.hints.pending.clear()
        self.conflicted = set(self._committed_conflicts)
        self._failed = self._must_sync = self.fail_next_commit = False
        self.commit_durations_s = (0.0, 0.0)
        for observer in self.observers:
            observer.on_crash()

    def committed(self, partition: int, key: bytes) -> Record | None:
        """Return the committed record for a key, even if it is marked corrupt."""
        return self._committed.get(Position(partition, key))

    def committed_positions(self) -> list[Position]:
        """Return the sorted positions of all committed records."""
        return sorted(self._committed)

    @property
    def has_pending_writes(self) -> bool:
        """True if the current turn has written or deleted a record."""
        return bool(self._pending)

    def image(self) -> DiskImage:
        """Return a snapshot of the committed state."""
        return DiskImage(
            dict(self._committed),
            dict(self._committed_metadata),
            dict(self.hints.committed),
            frozenset(self._corrupt - self._recoverable),
            self._committed_conflicts,
        )

    def restore(self, image: DiskImage) -> None:
        """Replace the contents of the disk with a backup or an empty image."""
        self._committed_conflicts = image.conflicted
        self.crash()
        self._committed = dict(image.records)
        self._committed_metadata = dict(image.metadata)
        self._corrupt, self._recoverable = set(image.corrupt), set()
        self._order = sorted(image.records)
        self.hints.committed = dict(image.hints)
        self.write_back()

    def corrupt(self, partition: int, key: bytes) -> None:
        """Mark a committed record as corrupt, so that reads raise until it is rewritten."""
        self._corrupt.add(Position(partition, key))
        self._recoverable.discard(Position(partition, key))

    def _notify_put(self, position: Position, new: Record | None) -> None:
        if self.observers:
            readable = position in self._pending or position not in self._corrupt
            old = self.get(*position) if readable else None
            for observer in self.observers:
                observer.on_put(position, old, new)

    def _index(self, position: Position) -> None:
        index = bisect_left(self._order, position)
        if index == len(self._order) or self._order[index] != position:
            self._order.insert(index, position)
