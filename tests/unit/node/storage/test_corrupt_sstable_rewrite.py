"""Tests that a partial scan and a rewrite keep exactly the records that a get can read."""

import random
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from kvctl_node.config import StorageConfig
from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Position
from kvctl_node.replication.bootstrap.witness import is_rewriting
from kvctl_node.storage.sstable.block import encode_sort_key
from tests.support.waiting import attempts
from tests.unit.node.storage.stores import (
    PARTITIONS,
    flush,
    key_position,
    open_engine,
    record,
    wait_until_idle,
    write_tables,
)

KEYS = range(200)
INDEX = ("sqlite_autoindex_blocks_1",)


def scan(engine, prefix=b"", **options):
    records, unreadable, position = {}, set(), Position(0, b"")
    while position is not None:
        page = engine.scan(position, PARTITIONS, limit=7, bytes_max=9999, prefix=prefix, **options)
        records |= {(partition, key): found for partition, key, found in page.entries}
        unreadable |= page.unreadable
        position = page.next
    return records, unreadable


def get_each(engine):
    records, unreadable = {}, set()
    for position in map(key_position, KEYS):
        try:
            if found := engine.get(*position):
                records[position] = found
        except CorruptRecordError:
            unreadable.add(position)
    return records, unreadable


def write_corrupt_overwrites(directory: Path, corrupt) -> dict:
    """Overwrite or drop every key in a second SSTable, corrupt it, and return the new records."""
    write_tables(directory, KEYS)
    engine = open_engine(directory)
    newest = {key_position(number): record(number + 500) for number in KEYS if number % 10}
    for position in map(key_position, KEYS):
        if position in newest:
            engine.put(*position, newest[position])
        else:
            engine.drop(*position)
    flush(engine)
    engine.close()
    path = max((directory / "sstables").iterdir())
    path.write_bytes(corrupt(path.read_bytes()))
    return newest


def zero_page(seed):
    def corrupt(content):
        start = 4096 * random.Random(seed).randrange(1, len(content) // 4096)
        return content[:start] + bytes(4096) + content[start + 4096 :]

    return corrupt


@pytest.mark.sample(every=7, ci="all")
@pytest.mark.parametrize(
    ("corrupt", "lost"),
    [
        pytest.param(lambda data: data.replace(b"content-00577", b"content-90577"), 1, id="record"),
        pytest.param(lambda data: data.replace(b"key-00077", b"key-90077"), None, id="header"),
        pytest.param(lambda data: b"", len(KEYS), id="file"),
        *(pytest.param(zero_page(seed), None, id=f"page{seed}") for seed in range(4)),
    ],
)
def test_only_unreadable_records_are_skipped_and_discarded(tmp_path: Path, corrupt, lost) -> None:
    newest = write_corrupt_overwrites(tmp_path, corrupt)
    engine = open_engine(tmp_path)
    readable, unreadable = get_each(engine)
    assert readable == {key: found for key, found in newest.items() if key not in unreadable}
    for prefix in (b"", b"key-"):
        records, partitions = scan(engine, prefix, skip_corrupt=True)
        assert records == readable
        assert partitions >= {partition for partition, _ in unreadable}

    wait_until_idle(engine)
    pending = engine.stats().unreadable_records
    assert pending == lost if lost else pending <= len(unreadable)
    listed, _ = scan(engine, skip_corrupt=True)
    engine.discard_quarantined(engine.corrupt_partitions())
    engine.commit()
    wait_until_idle(engine)
    rewritten, _ = scan(engine)
    assert readable.items() <= rewritten.items() <= newest.items()
    assert rewritten.items() <= listed.items()
    stats = engine.stats()
    assert (stats.unreadable_records, stats.discarded_records) == (0, pending)
    engine.close()


def read_block_index(path: Path) -> tuple[bytes, list[bytes]]:
    """Return the only page of SQLite's index of the blocks, and the sort keys in it."""
    with closing(sqlite3.connect(path)) as database:
        [(page,)] = database.execute("SELECT rootpage FROM sqlite_master WHERE name = ?", INDEX)
        firsts = [first for (first,) in database.execute("SELECT first FROM blocks ORDER BY first")]
    return path.read_bytes()[4096 * (page - 1) : 4096 * page], firsts


@pytest.mark.parametrize("free_bytes", [1 << 40, 0], ids=["rewritten", "no-space-to-rewrite"])
def test_a_partial_scan_needs_no_block_index(tmp_path: Path, free_bytes) -> None:
    """Otherwise, a rewrite would bring back records that the stale-disk check has not seen."""

    def corrupt(content):
        page, _ = read_block_index(max((tmp_path / "sstables").iterdir()))
        return content.replace(page, bytes(4096)).replace(b"content-00577", b"content-90577")

    newest = write_corrupt_overwrites(tmp_path, corrupt)
    del newest[key_position(77)]
    engine = open_engine(tmp_path, free_bytes=lambda: free_bytes)
    assert get_each(engine)[0] == {}
    for _ in attempts("the rewrite to end"):
        engine.maintain()
        if not is_rewriting(engine):
            break
    assert get_each(engine) == (newest, {key_position(77)})
    assert scan(engine, skip_corrupt=True) == (newest, {key_position(77)[0]})
    engine.close()


def test_a_large_block_is_read_despite_a_wrong_entry_in_the_block_index(tmp_path: Path) -> None:
    engine = open_engine(tmp_path, StorageConfig())
    records = {key_position(n): record(n, 40_000 if n == 8 else 40) for n in KEYS}
    for position, value in records.items():
        engine.put(*position, value)
    flush(engine)
    engine.close()
    [path] = (tmp_path / "sstables").iterdir()
    page, firsts = read_block_index(path)
    wrong_page = page.replace(firsts[1], encode_sort_key(*key_position(8)))
    assert wrong_page != page
    path.write_bytes(path.read_bytes().replace(page, wrong_page))
    engine = open_engine(tmp_path)
    assert engine.get(*key_position(0)) == records[key_position(0)]  # This caches the block.
    assert engine.get(*key_position(8)) == records[key_position(8)]
    engine.close()


def test_an_sstable_that_failed_to_open_is_readable_once_it_has_been_rewritten(tmp_path) -> None:
    newest = write_corrupt_overwrites(tmp_path, lambda data: data.replace(b"t-00577", b"t-90577"))
    del newest[key_position(77)]
    path = max((tmp_path / "sstables").iterdir())
    path.rename(tmp_path / "away")
    engine = open_engine(tmp_path)
    (tmp_path / "away").rename(path)
    wait_until_idle(engine)
    assert scan(engine, skip_corrupt=True)[0] == newest
    engine.close()
