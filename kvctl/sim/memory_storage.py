"""A storage engine in memory with the durability semantics of the real one.

The simulation gives every virtual node one of these as its disk. What was committed survives
`crash()`; what was not is forgotten, as if the turn had never been. Faults are injected: `full`
refuses writes, `fail_next_commit` makes the next commit raise with nothing applied, and `corrupt`
damages a record until it is written again. An `image()` of the committed state can be restored
later, as from a backup. The `witnesses` see every change, such as a simulation that judges it.
`tests/contracts` holds it to the same tests as SQLite.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from typing import NamedTuple, Protocol

from kvctl_node.errors import CorruptRecordError, StorageError, StorageFullError
from kvctl_node.ports import HintedKey, HintQueue, Position, Record, ScanPage, StoredEntry
from kvctl_node.protocol.status import StorageStats
from kvctl_node.ring.partitioner import PlacedKeys


class QueuedHint(NamedTuple):
    """A place in the queue of a target."""

    place: HintedKey
    since_ms: int


@dataclass(frozen=True)
class DiskImage:
    """All that a disk has committed, at some moment. The default is an empty disk."""

    records: dict[Position, Record] = field(default_factory=dict)
    metadata: dict[str, bytes] = field(default_factory=dict)
    hints: dict[tuple[str, int], QueuedHint] = field(default_factory=dict)
    damaged: frozenset[Position] = frozenset()
    conflicted: frozenset[bytes] = frozenset()


class DiskWitness(Protocol):
    """Sees what one disk does."""

    def on_put(self, place: Position, old: Record | None, new: Record | None) -> None:
        """The turn replaces a copy (None: there is none)."""

    def on_commit(self, records: dict[Position, Record | None]) -> None:
        """The turn's changes are durable; called just before they replace the committed ones."""

    def on_crash(self) -> None:
        """The turn's changes are gone."""


class MemoryHintQueues:
    """Implements `HintQueues` in memory; the engine commits it with the turn's records."""

    def __init__(self) -> None:
        self.committed: dict[tuple[str, int], QueuedHint] = {}
        """The durable places by (target, number)."""
        self.pending: dict[tuple[str, int], QueuedHint | None] = {}
        """What the turn changes; None removes."""
        self._last = 0

    def add(
        self, target: str, partition: int, key: bytes, *, size_bytes: int, since_ms: int
    ) -> int:
        self._last += 1
        place = HintedKey(self._last, partition, key, size_bytes)
        self.pending[target, self._last] = QueuedHint(place, since_ms)
        return self._last

    def remove(self, target: str, number: int) -> None:
        self.pending[target, number] = None

    def page(self, target: str, after: int, limit: int) -> Sequence[HintedKey]:
        numbers = sorted(
            number for name, number in self.committed if name == target and number > after
        )
        kept = [number for number in numbers if self.pending.get((target, number), "") is not None]
        return [self.committed[target, number].place for number in kept[:limit]]

    def queues(self) -> Sequence[HintQueue]:
        queues: dict[str, list[QueuedHint]] = {}
        now = {**self.committed, **self.pending}
        for (target, _), hint in sorted(now.items(), key=itemgetter(0)):
            if hint is not None:
                queues.setdefault(target, []).append(hint)
        return [
            HintQueue(
                target,
                len(hints),
                sum(one.place.size_bytes for one in hints),
                min(one.since_ms for one in hints),
            )
            for target, hints in queues.items()
        ]

    def by_key(self) -> dict[bytes, set[str]]:
        """Key → for whom durable hints of it are kept."""
        targets: dict[bytes, set[str]] = {}
        for (target, _), hint in self.committed.items():
            targets.setdefault(hint.place.key, set()).add(target)
        return targets

    def commit(self) -> None:
        for place, hint in self.pending.items():
            if hint is None:
                self.committed.pop(place, None)
            else:
                self.committed[place] = hint
        self.pending.clear()


class MemoryStorageEngine:
    """Implements `StorageEngine`. After a crash the same object is used again, as the disk is."""

    def __init__(self) -> None:
        self.hints = MemoryHintQueues()
        self._committed: dict[Position, Record] = {}
        self._committed_metadata: dict[str, bytes] = {}
        self._committed_conflicts: frozenset[bytes] = frozenset()
        self.conflicted: set[bytes] = set()
        self._pending: dict[Position, Record | None] = {}
        self._pending_metadata: dict[str, bytes] = {}
        self._order: list[Position] = []
        """Every place ever written, sorted; places without a record are skipped by `scan`."""
        self._damaged: set[Position] = set()
        self._corrupt_reads = 0
        self._failed = False
        self.full = False
        self.fail_next_commit = False
        self.witnesses: list[DiskWitness] = []

    def get(self, partition: int, key: bytes) -> Record | None:
        place = Position(partition, key)
        if place in self._pending:
            return self._pending[place]
        if place in self._damaged:
            self._corrupt_reads += 1
            raise CorruptRecordError(f"the record for key {key!r} is corrupt")
        return self._committed.get(place)

    def may_hold(self, placed: PlacedKeys) -> Collection[int]:
        places = enumerate(zip(placed.partitions, placed.keys, strict=True))
        known = (self._committed, self._damaged, self._pending)
        return [at for at, place in places if any(place in some for some in known)]

    def put(self, partition: int, key: bytes, record: Record) -> None:
        place = Position(partition, key)
        self._tell_of(place, record)
        self._pending[place] = record
        self._index(place)

    def put_new(self, placed: PlacedKeys, records: Sequence[Record]) -> None:
        assert len(set(placed.keys)) == len(placed.keys) and not self.may_hold(placed)
        for entry in zip(placed.partitions, placed.keys, records, strict=True):
            self.put(*entry)

    def drop(self, partition: int, key: bytes) -> None:
        place = Position(partition, key)
        self._tell_of(place, None)
        self._pending[place] = None

    def scan(
        self,
        start: Position,
        stop_partition: int,
        *,
        limit: int,
        bytes_max: int,
        prefix: bytes = b"",
    ) -> ScanPage:
        entries: list[StoredEntry] = []
        total_bytes = 0
        for index in range(bisect_left(self._order, start), len(self._order)):
            place = self._order[index]
            if place.partition >= stop_partition:
                break
            if not place.key.startswith(prefix):
                continue
            record = self.get(*place)
            if record is None:
                continue
            total_bytes += len(record.content)
            if len(entries) == limit or (entries and total_bytes > bytes_max):
                return ScanPage(entries, place)
            entries.append(StoredEntry(*place, record))
        return ScanPage(entries, None)

    def metadata(self, name: str) -> bytes | None:
        return self._pending_metadata.get(name, self._committed_metadata.get(name))

    def set_metadata(self, name: str, value: bytes) -> None:
        self._pending_metadata[name] = value

    def note_conflict(self, key: bytes, *, conflicted: bool) -> None:
        (self.conflicted.add if conflicted else self.conflicted.discard)(key)

    def sync(self) -> None:
        """There is no power to lose."""

    @property
    def _unreadable(self) -> set[Position]:
        """Damaged records that the turn does not replace."""
        return self._damaged - self._pending.keys()

    def holes(self) -> frozenset[int]:
        return frozenset(place.partition for place in self._unreadable)

    def forget_quarantined(self, partitions: Collection[int]) -> None:
        """Damaged records are missing from the turn's commit on."""
        if self.holes() <= set(partitions):
            self._pending.update(dict.fromkeys(self._unreadable))

    def accepts_writes(self) -> bool:
        return not self.full

    def commit(self) -> None:
        """Raises `StorageFullError` when asked to, and from then on until `crash()`."""
        if not self._pending and not self._pending_metadata and not self.hints.pending:
            return
        if self._failed:
            raise StorageError("the storage engine cannot accept writes after a failed commit")
        if self.fail_next_commit:
            self.fail_next_commit = False
            self._failed = True
            raise StorageFullError("commit failed: the disk is full")
        for witness in self.witnesses:
            witness.on_commit(self._pending)
        for place, record in self._pending.items():
            self._damaged.discard(place)
            if record is None:
                self._committed.pop(place, None)
            else:
                self._committed[place] = record
        self._committed_metadata.update(self._pending_metadata)
        self._committed_conflicts = frozenset(self.conflicted)
        self.hints.commit()
        self._pending.clear()
        self._pending_metadata.clear()

    def maintain(self) -> bool:
        return False

    def stats(self) -> StorageStats:
        return StorageStats(
            keys_estimate=len(self._committed) + len(self._pending),
            memtable_keys=len(self._committed),
            corrupt_sstables=tuple(
                f"record {at}:{key.hex()}" for at, key in sorted(self._unreadable)
            ),
            corrupt_records=self._corrupt_reads,
        )

    def close(self) -> None:
        self.crash()

    def crash(self) -> None:
        """What was not committed never happened."""
        self._pending.clear()
        self._pending_metadata.clear()
        self.hints.pending.clear()
        self.conflicted = set(self._committed_conflicts)
        self._failed = self.fail_next_commit = False
        for witness in self.witnesses:
            witness.on_crash()

    def committed(self, partition: int, key: bytes) -> Record | None:
        """What the disk holds of a key, readable or not."""
        return self._committed.get(Position(partition, key))

    def committed_places(self) -> list[Position]:
        """Where the disk holds something, in order."""
        return sorted(self._committed)

    @property
    def stores(self) -> bool:
        """Whether the turn wants a record stored or dropped."""
        return bool(self._pending)

    def image(self) -> DiskImage:
        """The committed state as it is now."""
        return DiskImage(
            dict(self._committed),
            dict(self._committed_metadata),
            dict(self.hints.committed),
            frozenset(self._damaged),
            self._committed_conflicts,
        )

    def restore(self, image: DiskImage) -> None:
        """Replace everything by an image: of a backup, or of an empty disk."""
        self._committed_conflicts = image.conflicted
        self.crash()
        self._committed = dict(image.records)
        self._committed_metadata = dict(image.metadata)
        self._damaged = set(image.damaged)
        self._order = sorted(image.records)
        self.hints.committed = dict(image.hints)

    def is_damaged(self, place: Position) -> bool:
        """Whether reading the committed record raises."""
        return place in self._damaged

    def corrupt(self, partition: int, key: bytes) -> None:
        """Damage a committed record: reading it raises until it is written again."""
        self._damaged.add(Position(partition, key))

    def _tell_of(self, place: Position, new: Record | None) -> None:
        if self.witnesses:
            readable = place in self._pending or place not in self._damaged
            old = self.get(*place) if readable else None
            for witness in self.witnesses:
                witness.on_put(place, old, new)

    def _index(self, place: Position) -> None:
        at = bisect_left(self._order, place)
        if at == len(self._order) or self._order[at] != place:
            self._order.insert(at, place)
