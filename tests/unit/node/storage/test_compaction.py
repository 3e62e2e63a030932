"""Tests for which tables are compacted, when, and how failed compactions are handled."""

import sqlite3
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from threading import Event

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.config import StorageConfig
from kvctl_node.ports import Position
from kvctl_node.storage import maintenance
from kvctl_node.storage.compaction import choose_run, size_tier
from kvctl_node.storage.crash_points import CrashPoint
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.maintenance import COMPACTION_BACKLOG_FACTOR, QUIET_S
from kvctl_node.storage.sstable.bloom_filter import BloomFilter
from kvctl_node.storage.sstable.reader import SSTable, TableDescription
from kvctl_node.storage.sstable.table_set import TableSet
from tests.support.waiting import DEADLINE_S, wait_until
from tests.unit.node.storage import stores
from tests.unit.node.storage.stores import fill, has_records, key_position, open_engine, record

BASE = 100
FANOUT = 4
CONFIG = StorageConfig(compaction_fanout=FANOUT)


# ------------------------------------------------------------ table selection


def table(first: int, last: int, size: int) -> SSTable:
    description = TableDescription(
        table_id=last,
        first_segment=first,
        last_segment=last,
        last_sequence=last,
        row_count=1,
        file_bytes=size,
        low=Position(0, b""),
        high=Position(0, b""),
        bloom_bytes=8,
        bloom_checksum=0,
    )
    return SSTable(Path(), description, BloomFilter.for_keys(1, 1))


@pytest.mark.parametrize(
    ("sizes", "run"),
    [
        ((5000, 300, 300, 300, 50, 50, 50), []),
        ((5000, 300, 50, 50, 50, 50), [3, 4, 5, 6]),
        ((300, 300, 300, 300, 50, 50, 50, 50), [5, 6, 7, 8]),
        ((50, 300, 50, 300, 50), [1, 2, 3, 4]),
    ],
    ids=[
        "no tier is full",
        "a full tier, and only that",
        "the lowest full tier first",
        "a small table older than a large one is not stranded",
    ],
)
def test_lowest_full_tier_is_compacted_first(sizes: tuple[int, ...], run: list[int]) -> None:
    tables = [table(number, number, size) for number, size in enumerate(sizes, 1)]
    chosen = choose_run(tables[::-1], base_bytes=BASE, fanout=FANOUT)
    assert [sstable.description.table_id for sstable in reversed(chosen)] == run


@given(sizes=st.lists(st.integers(1, 10 * BASE), max_size=120), keep=st.floats(0.1, 1.0))
def test_table_count_stays_below_fanout_per_tier(sizes: list[int], keep: float) -> None:
    present: list[SSTable] = []
    for segment, size in enumerate(sizes, 1):
        present.insert(0, table(segment, segment, size))
        while run := choose_run(present, base_bytes=BASE, fanout=FANOUT):
            start = present.index(run[0])
            assert present[start : start + len(run)] == run, "a run consists of adjacent tables"
            merged = 1 + int(keep * sum(sstable.description.file_bytes for sstable in run))
            first, last = run[-1].description.first_segment, run[0].description.last_segment
            present[start : start + len(run)] = [table(first, last, merged)]
        tiers = 1 + max(
            size_tier(sstable.description.file_bytes, BASE, FANOUT) for sstable in present
        )
        assert len(present) <= (FANOUT - 1) * tiers


# ------------------------------------------------------------ scheduling


class Clock:
    """A manually advanced clock for the maintenance schedule."""

    def __init__(self) -> None:
        self.now_s = 1000.0

    def monotonic(self) -> float:
        return self.now_s


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock()
    monkeypatch.setattr(maintenance, "time", clock)
    return clock


@pytest.fixture
def engine(tmp_path: Path, clock: Clock) -> Iterator[SqliteStorageEngine]:
    engine = open_engine(tmp_path, CONFIG)
    yield engine
    engine.close()


def maintain_until(engine: SqliteStorageEngine, until: Callable[[], bool]) -> None:
    """Run maintenance as a node does, until the condition holds and no work is ready."""
    wait_until(
        lambda: not engine.maintain() and until(),
        lambda: f"maintenance: {engine.stats()}",
        pause=lambda _: time.sleep(0.001),  # A busy loop would starve the other threads of the GIL.
    )


def flush(engine: SqliteStorageEngine, times: int) -> None:
    """Flush `times` memtables, waiting for each to become an SSTable."""
    for _ in range(times):
        flushed = engine.stats().flushes
        fill(engine, [flushed])
        engine.freeze_memtable()
        maintain_until(engine, lambda flushed=flushed: engine.stats().flushes > flushed)


def segment_spans(engine: SqliteStorageEngine) -> list[tuple[int, int]]:
    """Return the first and last log segment of every table, newest first."""
    descriptions = [table.description for table in engine.tables.newest_first]
    return [(description.first_segment, description.last_segment) for description in descriptions]


def test_compaction_waits_for_quiet_period(engine: SqliteStorageEngine, clock: Clock) -> None:
    flush(engine, FANOUT - 1)
    assert not engine.stats().compaction_due
    flush(engine, 2)
    assert engine.stats().compaction_due
    clock.now_s += QUIET_S * 0.99
    assert not engine.maintain()
    flush(engine, 1)
    clock.now_s += QUIET_S * 0.99
    assert not engine.maintain(), "the flush restarted the quiet period"
    assert (engine.stats().sstables, engine.stats().compactions) == (FANOUT + 2, 0)
    clock.now_s += QUIET_S
    maintain_until(engine, engine.maintenance.is_idle)
    assert segment_spans(engine) == [(1, FANOUT + 2)]


def test_compaction_backlog_skips_quiet_period(engine: SqliteStorageEngine) -> None:
    flush(engine, COMPACTION_BACKLOG_FACTOR * FANOUT - 1)
    assert (engine.stats().compaction_due, engine.stats().compactions) == (True, 0)
    flush(engine, 1)
    maintain_until(engine, engine.maintenance.is_idle)
    assert segment_spans(engine) == [(1, COMPACTION_BACKLOG_FACTOR * FANOUT)]


def test_dropped_key_stays_dropped_after_partial_compaction(tmp_path: Path) -> None:
    engine = open_engine(tmp_path, StorageConfig(memtable_bytes=64 * 1024, compaction_fanout=2))
    for number in range(2000):
        engine.put(*key_position(number), record(number))
    stores.flush(engine)
    engine.drop(*key_position(5))
    stores.flush(engine)
    fill(engine, [2000])
    stores.flush(engine)
    assert segment_spans(engine) == [(2, 3), (1, 1)], "the large table is in another tier"
    assert engine.get(*key_position(5)) is None
    assert has_records(engine, range(6, 2001))
    engine.close()


# ------------------------------------------------------------ failures


def test_compaction_skips_corrupt_table_and_merges_newer_ones(
    engine: SqliteStorageEngine, clock: Clock
) -> None:
    flush(engine, 2 * FANOUT + 1)
    clock.now_s += QUIET_S
    corrupted = engine.tables.newest_first[FANOUT].path
    corrupted.write_bytes(corrupted.read_bytes().replace(b"content", b"konkret"))
    maintain_until(engine, engine.maintenance.is_idle)
    older = [(segment, segment) for segment in range(FANOUT + 1, 0, -1)]
    assert segment_spans(engine) == [(FANOUT + 2, 2 * FANOUT + 1), *older]
    assert engine.stats().corrupt_sstables == (corrupted.name,)


def test_table_quarantined_during_compaction_is_replaced_once(
    engine: SqliteStorageEngine, clock: Clock
) -> None:
    written, resume = Event(), Event()

    def on_step(step: CrashPoint) -> None:
        if step == CrashPoint.COMPACTION_WRITTEN:
            written.set()
            assert resume.wait(DEADLINE_S)

    engine.on_step = on_step
    flush(engine, FANOUT)
    clock.now_s += QUIET_S
    maintain_until(engine, written.is_set)
    engine.tables.newest_first[1].quarantine("found by a read")
    engine.maintain()
    resume.set()
    maintain_until(engine, engine.maintenance.is_idle)
    assert segment_spans(engine) == [(1, FANOUT)]
    assert engine.stats().compactions == 1


def test_failed_compaction_install_is_retried(
    engine: SqliteStorageEngine, clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    flush(engine, FANOUT)
    clock.now_s += QUIET_S

    def fail_install(*_: object) -> None:
        raise sqlite3.OperationalError("database or disk is full")

    with monkeypatch.context() as full:
        full.setattr(TableSet, "install", fail_install)
        maintain_until(engine, lambda: "full" in engine.stats().background_error)
        assert engine.stats().compaction_due
    maintain_until(engine, engine.maintenance.is_idle)
    assert segment_spans(engine) == [(1, FANOUT)]
    assert has_records(engine, range(FANOUT))
