"""Tests that the storage engine's memory use does not depend on how many large records it has."""

import tracemalloc
from contextlib import closing, contextmanager

import pytest

from kvctl_node.config import StorageConfig
from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Position
from kvctl_node.storage.compaction import merge
from kvctl_node.storage.sstable.scanner import TableScanner
from tests.unit.node.storage.stores import flush, key, open_engine, record

SIZE, TABLES, RECORDS = 100_000, 6, 36


@pytest.fixture
def engine(tmp_path):
    with closing(open_engine(tmp_path, StorageConfig())) as engine:
        for first in range(TABLES):
            for number in range(first, RECORDS, TABLES):
                engine.put(0, key(number), record(number, SIZE))
            flush(engine)
        yield engine


@contextmanager
def holding_at_most(records):
    tracemalloc.start()
    try:
        yield
        assert tracemalloc.get_traced_memory()[1] < records * SIZE
    finally:
        tracemalloc.stop()


def test_compaction_buffers_about_one_record_per_table(engine):
    scanners = [TableScanner(table) for table in engine.tables.newest_first]
    with holding_at_most(2 * TABLES):
        assert sum(len(keys) for keys, _ in merge(scanners, [], keep_markers=False)) == RECORDS


def test_a_scan_reads_only_the_records_in_its_page(engine):
    position = Position(0, b"")
    with holding_at_most(4):
        for number in range(RECORDS):
            page = engine.scan(position, 1, limit=10, bytes_max=SIZE)
            assert [entry.record for entry in page.entries] == [record(number, SIZE)]
            position = page.next
    assert position is None


def test_a_corrupt_large_record_is_not_taken_for_absent(engine):
    table = engine.tables.newest_first[-1]
    table.path.write_bytes(table.path.read_bytes().replace(b"content-00006", b"CONTENT-00006"))
    with pytest.raises(CorruptRecordError):
        engine.get(0, key(6))
    with pytest.raises(CorruptRecordError):
        engine.scan(Position(0, b""), 1, limit=10, bytes_max=10 * SIZE)
    assert engine.get(0, key(12)) == record(12, SIZE)
