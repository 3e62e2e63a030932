"""Tests that rewriting a corrupt SSTable keeps readable records and resurrects no old ones."""

import random
import time
from collections.abc import Callable, Collection
from pathlib import Path

import pytest

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Record
from kvctl_node.storage.engine import SqliteStorageEngine
from tests.unit.node.storage.stores import (
    CONFIG,
    PARTITIONS,
    flush,
    key,
    key_position,
    maintain_for,
    open_engine,
    wait_until_idle,
)

OLD, NEW, NEWEST = Record(b"old", b"1"), Record(b"new", b"2"), Record(b"newest", b"3")
KEYS = sorted(range(2400), key=key_position)
"""Key numbers in table order, so that each block is read once."""


def write_three_tables(directory: Path) -> list[Path]:
    """Write three tables and return their paths, oldest first.

    The oldest has keys 0-399. The second overwrites 100-149 and drops 150-199. The newest
    overwrites 100-109.
    """
    engine = open_engine(directory)
    for numbers, record in ((range(400), OLD), (range(100, 150), NEW), (range(100, 110), NEWEST)):
        for number in numbers:
            engine.put(1, key(number), record)
        if record is NEW:
            for number in range(150, 200):
                engine.drop(1, key(number))
        flush(engine)
    engine.close()
    return sorted((directory / "sstables").iterdir())


def discard_corrupt(
    engine: SqliteStorageEngine, partitions: Collection[int] = range(PARTITIONS)
) -> bool:
    """Discard unreadable data in these ranges; return True if no table remains quarantined."""
    wait_until_idle(engine)
    engine.discard_quarantined(partitions)
    engine.commit()
    wait_until_idle(engine)
    return not engine.stats().corrupt_sstables


@pytest.mark.parametrize(
    "harm",
    [
        Path.unlink,
        lambda path: path.write_bytes(path.read_bytes()[:4096]),
        lambda path: path.write_bytes(b"\xa5" * path.stat().st_size),
    ],
    ids=["removed", "truncated", "scrambled"],
)
def test_lost_table_does_not_resurrect_older_versions(
    tmp_path: Path, harm: Callable[[Path], object]
) -> None:
    oldest, lost, _ = write_three_tables(tmp_path)
    harm(lost)
    engine = open_engine(tmp_path)
    wait_until_idle(engine)
    assert engine.stats().corrupt_sstables == (lost.name,)
    for number in (120, 160):
        with pytest.raises(CorruptRecordError):
            engine.get(1, key(number))
    assert discard_corrupt(engine)
    for _ in range(2):  # The second pass runs after a restart.
        engine.check_invariants()
        assert all(engine.get(1, key(number)) == NEWEST for number in range(100, 110))
        assert all(engine.get(1, key(number)) is None for number in range(110, 200))
        assert all(engine.get(1, key(n)) == OLD for n in (*range(100), *range(200, 400)))
        assert oldest.exists(), "the oldest table is not rewritten"
        engine.close()
        engine = open_engine(tmp_path)
    engine.close()


def test_newer_table_corrupted_during_discard_is_discarded_too(
    tmp_path: Path,
) -> None:
    _, lost, newest = write_three_tables(tmp_path)
    lost.unlink()
    engine = open_engine(tmp_path)
    wait_until_idle(engine)
    assert engine.corrupt_partitions() == {1}
    engine.discard_quarantined({1})
    newest.write_bytes(newest.read_bytes().replace(b"newest", b"nevest"))
    with pytest.raises(CorruptRecordError):
        engine.get(1, key(105))
    assert engine.corrupt_partitions() is None, "the extent of the new corruption is unknown"
    assert discard_corrupt(engine)
    engine.check_invariants()
    assert all(engine.get(1, key(number)) is None for number in range(100, 200))
    assert engine.get(1, key(300)) == OLD
    engine.close()


def test_quarantined_table_without_corrupt_records_is_fully_rewritten(tmp_path: Path) -> None:
    write_three_tables(tmp_path)
    engine = open_engine(tmp_path)
    engine.tables.newest_first[1].quarantine("found by someone else")
    assert engine.get(1, key(120)) == NEW, "the record is read from intact bytes"
    wait_until_idle(engine)
    assert not engine.stats().corrupt_sstables
    assert engine.get(1, key(120)) == NEW
    engine.close()


def write_two_tables(directory: Path) -> Path:
    """Write two tables with the same keys in all ranges and return the newer one's path."""
    engine = open_engine(directory)
    for record in (OLD, NEW):
        for number in KEYS:
            engine.put(*key_position(number), record)
        flush(engine)
    engine.close()
    return max((directory / "sstables").iterdir())


def corrupt_block(path: Path, number: int) -> None:
    """Corrupt the block that contains this key."""
    data = path.read_bytes()
    offset = data.index(key(number))
    path.write_bytes(data[:offset] + b"\xff" + data[offset + 1 :])


def read_all(engine: SqliteStorageEngine) -> dict[int, Record | None]:
    """Return the result of each key that can be read without an error."""
    results = {}
    for number in KEYS:
        try:
            results[number] = engine.get(*key_position(number))
        except CorruptRecordError:
            continue
    return results


def check_rewritten(engine: SqliteStorageEngine, before: Collection[int]) -> None:
    """Discard unreadable data, then assert that no other key is lost and no old version returns."""
    wait_until_idle(engine)
    holes = engine.corrupt_partitions()
    assert holes
    assert discard_corrupt(engine, holes)
    assert engine.corrupt_partitions() == frozenset()
    results = read_all(engine)
    assert len(results) == len(KEYS)
    assert set(results.values()) <= {NEW, None}
    lost = [number for number, record in results.items() if record is None]
    assert {key_position(number)[0] for number in lost} <= holes
    assert not set(lost).intersection(before)


@pytest.mark.ci
@pytest.mark.sample(every=3)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(9))
def test_rewrite_keeps_readable_records(tmp_path: Path, seed: int) -> None:
    """Rewriting a corrupt table must keep its readable records.

    The table has random bytes overwritten or is truncated.
    """
    rng = random.Random(seed)
    path = write_two_tables(tmp_path)
    data = bytearray(path.read_bytes())
    if seed % 3:
        for _ in range(rng.randint(1, 4)):
            offset = rng.randrange(len(data))
            data[offset : offset + rng.randint(1, 200)] = rng.randbytes(rng.randint(1, 200))
        del data[path.stat().st_size :]
    else:
        del data[rng.randrange(len(data) // 2) :]
    path.write_bytes(data)
    engine = open_engine(tmp_path)
    check_rewritten(engine, read_all(engine))
    engine.close()


def test_rewrite_reads_disk_instead_of_sqlite_cache(tmp_path: Path) -> None:
    """The first page, which SQLite never rereads, is destroyed while the table is open."""
    path = write_two_tables(tmp_path)
    engine = open_engine(tmp_path)
    assert engine.get(*key_position(1)) == NEW
    data = bytearray(path.read_bytes())
    data[data.index(key(1201))] ^= 0xFF
    data[:512] = bytes(512)
    with path.open("r+b") as file:
        file.write(data)
    assert len(read_all(engine)) < len(KEYS)
    assert engine.corrupt_partitions() is None, "not known yet"
    check_rewritten(engine, ())
    engine.close()


def test_table_stays_quarantined_until_all_lost_ranges_are_discarded(tmp_path: Path) -> None:
    corrupt_block(write_two_tables(tmp_path), 1201)
    engine = open_engine(tmp_path)
    before = read_all(engine)
    assert 1201 not in before
    assert not discard_corrupt(engine, {0, 2, 3})
    assert engine.corrupt_partitions() == {key_position(1201)[0]}
    check_rewritten(engine, before)
    engine.close()


@pytest.mark.ci
def test_further_corruption_requires_another_discard(tmp_path: Path) -> None:
    path = write_two_tables(tmp_path)
    corrupt_block(path, 1201)
    engine = open_engine(tmp_path)
    assert 1201 not in read_all(engine)
    wait_until_idle(engine)
    corrupt_block(path, 1205)
    assert not discard_corrupt(engine, {key_position(1201)[0]})
    assert engine.corrupt_partitions() == {key_position(1201)[0], key_position(1205)[0]}
    check_rewritten(engine, ())
    engine.close()


def test_table_that_reappears_loses_only_keys_shadowed_by_lost_table(tmp_path: Path) -> None:
    oldest, lost, _ = write_three_tables(tmp_path)
    lost.unlink()
    moved = oldest.rename(tmp_path / "away")
    engine = open_engine(tmp_path)
    wait_until_idle(engine)
    engine.discard_quarantined({1})
    moved.rename(oldest)
    wait_until_idle(engine)
    assert not engine.stats().corrupt_sstables
    assert all(engine.get(1, key(number)) is None for number in range(110, 200))
    assert engine.get(1, key(300)) == OLD
    engine.close()


def test_discard_does_not_apply_to_table_corrupted_later(tmp_path: Path) -> None:
    oldest, lost, _ = write_three_tables(tmp_path)
    lost.unlink()
    engine = open_engine(tmp_path)
    wait_until_idle(engine)
    oldest.write_bytes(oldest.read_bytes().replace(b"old", b"odd"))
    assert not discard_corrupt(engine, {1})
    assert engine.stats().corrupt_sstables == (oldest.name, lost.name)
    assert discard_corrupt(engine, {1})
    assert all(engine.get(1, key(number)) is None for number in range(110, 200))
    engine.close()


# ------------------------------------------------------------ disk space


def test_discard_needs_only_space_for_corrupt_table(tmp_path: Path) -> None:
    _, lost, _ = write_three_tables(tmp_path)
    free_bytes = CONFIG.disk_reserve_bytes + lost.stat().st_size
    lost.unlink()
    engine = open_engine(tmp_path, free_bytes=lambda: free_bytes)
    assert discard_corrupt(engine)
    assert engine.get(1, key(120)) is None
    assert engine.get(1, key(300)) == OLD
    engine.close()


@pytest.mark.ci
@pytest.mark.slow
def test_intact_tables_compact_while_rewrite_lacks_disk_space(tmp_path: Path) -> None:
    path = write_two_tables(tmp_path)
    corrupt_block(path, 1201)
    free_bytes = CONFIG.disk_reserve_bytes + path.stat().st_size - 1
    engine = open_engine(tmp_path, free_bytes=lambda: free_bytes)
    assert 1201 not in read_all(engine)
    for number in range(CONFIG.compaction_fanout):
        engine.put(*key_position(number), NEW)
        engine.commit()
        engine.freeze_memtable()
    deadline_s = time.monotonic() + 30
    while not (engine.stats().compactions and "disk space" in engine.stats().background_error):
        assert not maintain_for(engine, 0.02)
        assert time.monotonic() < deadline_s, engine.stats()
    assert engine.stats().corrupt_sstables == (path.name,)
    assert engine.corrupt_partitions() is None, (
        "nothing is discarded without space for the replacement"
    )
    free_bytes += 1
    check_rewritten(engine, ())
    assert engine.stats().background_error == ""
    engine.close()


def test_quarantined_table_leaves_no_extra_files(tmp_path: Path) -> None:
    """A table that remains in quarantine must leave no extra files on disk.

    A table stays quarantined when its keys have no other replicas.
    """
    corrupt_block(write_two_tables(tmp_path), 1201)
    files = set((tmp_path / "sstables").iterdir())
    engine = open_engine(tmp_path)
    assert 1201 not in read_all(engine)
    wait_until_idle(engine)
    assert engine.corrupt_partitions()
    assert set((tmp_path / "sstables").iterdir()) == files
    engine.close()
