"""Tests that the cost of a prefix scan depends on its results, measured in reads, not time."""

import random
import sqlite3
from contextlib import closing

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.config import StorageConfig
from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Position
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.sstable import key_index, reader
from kvctl_node.storage.sstable.block import Block, decode_block, encode_sort_key, extract_key
from tests.unit.node.storage.stores import flush, record

PARTITIONS = 256
USERS = [(number * 7 % PARTITIONS, b"user:%05d" % number) for number in range(5)]
OTHERS = [
    (number % PARTITIONS, b"%b:%05d" % (name, number))
    for name in (b"item", b"zone")
    for number in range(5000)
]


def open_store(directory):
    return SqliteStorageEngine.open(directory, StorageConfig(), partitions=PARTITIONS)


@pytest.fixture
def table(tmp_path):
    """Return the path of the only SSTable of a closed store."""
    with closing(open_store(tmp_path)) as engine:
        for position in USERS + OTHERS:
            engine.put(*position, record(1))
        flush(engine)
        return engine.tables.newest_first[0].path


def scan_prefix(engine, prefix):
    found, start = [], Position(0, b"")
    while start is not None:
        page = engine.scan(start, PARTITIONS, limit=512, bytes_max=10**6, prefix=prefix)
        found += [(entry.partition, entry.key) for entry in page.entries]
        start = page.next
    return found


def alter(table, statement):
    with closing(sqlite3.connect(table, isolation_level=None)) as connection:
        connection.execute(statement)


def test_prefix_scan_reads_only_matching_blocks(tmp_path, table, monkeypatch):
    blocks, records = [], []
    payloads = Block.payloads

    def count_block(header, *rest):
        blocks.append(header)
        return decode_block(header, *rest)

    def count_records(block, *which):
        found = payloads(block, *which)
        records.extend(found)
        return found

    monkeypatch.setattr(reader, "decode_block", count_block)
    monkeypatch.setattr(Block, "payloads", count_records)
    with closing(open_store(tmp_path)) as engine:
        assert scan_prefix(engine, b"user:") == sorted(USERS)
        assert len(records) == len(USERS)
        assert len(blocks) <= 2 * len(USERS), "a prefix may begin at the end of the block before"
        assert scan_prefix(engine, b"item:") == sorted(OTHERS[:5000]), "too many for the index"


def test_table_without_key_index_is_still_scanned(tmp_path, table):
    alter(table, "DROP TABLE key_index")
    with closing(open_store(tmp_path)) as engine:
        assert scan_prefix(engine, b"user:") == sorted(USERS)
        assert not engine.tables.quarantined_tables()


HAS_USER_KEYS = "instr(content, CAST('user:' AS BLOB))"


@pytest.mark.parametrize(
    "statement",
    [
        f"DELETE FROM key_index WHERE {HAS_USER_KEYS}",
        "DELETE FROM key_index WHERE run = 0",
        "UPDATE OR REPLACE key_index SET run = 0 WHERE run = 1",
        f"UPDATE key_index SET checksum = checksum + 1 WHERE {HAS_USER_KEYS}",
    ],
)
def test_corrupt_key_index_hides_no_keys(tmp_path, table, statement):
    alter(table, statement)
    with closing(open_store(tmp_path)) as engine:
        with pytest.raises(CorruptRecordError, match="key index"):
            scan_prefix(engine, b"user:")
        assert scan_prefix(engine, b"user:") == sorted(USERS), (
            "a quarantined table is scanned without its index"
        )


KEYS = st.lists(st.sampled_from(b"a\x00\xff"), min_size=1, max_size=4).map(bytes)


@pytest.mark.ci
@given(st.dictionaries(KEYS, st.integers(0, 3), max_size=30), KEYS)
def test_key_index_returns_exactly_keys_with_prefix(partition_of, prefix):
    sort_keys = sorted(encode_sort_key(partition, key) for key, partition in partition_of.items())
    with pytest.MonkeyPatch.context() as patch, closing(sqlite3.connect(":memory:")) as database:
        patch.setattr(key_index, "RUN_KEYS", 7)
        patch.setattr(key_index, "ROW_KEYS", 2)
        writer = key_index.KeyIndexWriter(database, 1)
        writer.append(sort_keys)
        writer.write_run()
        found = key_index.find_by_prefix(database, 1, len(sort_keys), prefix)
    assert sorted(found) == [
        sort_key for sort_key in sort_keys if extract_key(sort_key).startswith(prefix)
    ]


def test_corrupt_record_fails_only_the_page_that_reaches_it(tmp_path, table):
    """A scan reads blocks ahead, and must leave their corruption to the page that needs them."""
    positions = sorted(USERS + OTHERS)
    with closing(sqlite3.connect(table)) as connection:
        query = "SELECT first FROM blocks WHERE first <= ? ORDER BY first DESC LIMIT 1"
        [first] = connection.execute(query, (encode_sort_key(*positions[800]),)).fetchone()
    alter(table, f"UPDATE blocks SET records = zeroblob(99) WHERE first = x'{first.hex()}'")
    intact = [position for position in positions if encode_sort_key(*position) < first]
    with closing(open_store(tmp_path)) as engine:
        page = engine.scan(Position(0, b""), PARTITIONS, limit=len(intact) - 1, bytes_max=10**6)
        assert [*zip(page.partitions, page.keys, strict=True), page.next] == intact
        assert not engine.tables.quarantined_tables()
        with pytest.raises(CorruptRecordError):
            engine.scan(Position(0, b""), PARTITIONS, limit=len(intact) + 1, bytes_max=10**6)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_pages_have_the_newest_entry_of_each_key_in_any_number_of_tables(tmp_path, seed):
    rng, expected = random.Random(seed), {}
    with closing(open_store(tmp_path)) as engine:
        for layer in range(4):
            flush(engine)
            for position in rng.sample(OTHERS[:900], rng.choice([30, 700])):
                if rng.random() < 0.2:
                    engine.drop(*position)
                    expected.pop(position, None)
                else:
                    expected[position] = record(layer, 40_000 if rng.random() < 0.01 else 100)
                    engine.put(*position, expected[position])
        found, start = [], Position(0, b"")
        while start is not None:
            limit, bytes_max = rng.choice([1, 20, 300]), rng.choice([2000, 10**6])
            stop = rng.randint(start.partition + 1, PARTITIONS)
            page = engine.scan(start, stop, limit=limit, bytes_max=bytes_max)
            assert len(page.keys) <= limit
            assert len(page.keys) <= 1 or sum(len(r.content) for r in page.records) <= bytes_max
            found += [((partition, key), stored) for partition, key, stored in page.entries]
            start = page.next or (Position(stop, b"") if stop < PARTITIONS else None)
    assert found == sorted(expected.items())
