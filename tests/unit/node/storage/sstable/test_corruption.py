"""Tests that an SSTable returns correct data or raises, however its file is corrupted."""

import os
import resource
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Position
from kvctl_node.storage.memtable import Memtable
from kvctl_node.storage.sstable.block import encode_sort_key
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.record_codec import ABSENT
from kvctl_node.storage.sstable.writer import flush
from tests.unit.node.storage.stores import key, record

LAST = 478
STORED = range(2, LAST + 1, 2)
"""The even key numbers; the odd ones between them are absent."""


def sort_key(number: int) -> bytes:
    return encode_sort_key(number // 40, key(number))


FROM_95 = [(sort_key(number), record(number)) for number in STORED if number >= 95]


def make_table(directory: Path, table_id: int = 1) -> SSTable:
    memtable = Memtable(table_id)
    for number in STORED:
        memtable.put(number // 40, key(number), record(number))
    return flush(directory, memtable, table_id, 10, lambda step: None)


def read_from(table: SSTable, start: Position) -> list[tuple[bytes, object]]:
    batches = table.scan(encode_sort_key(*start), encode_sort_key(100, b""))
    return [entry for batch in batches for entry in zip(*batch, strict=True)]


def count_read_errors(table: SSTable, step: int = 1) -> int:
    """Open the table, assert that every read is correct or raises, and return the error count."""
    errors = 0
    table.open()
    for number in range(1, LAST + 2, step):
        try:
            assert table.find(sort_key(number)) == (record(number) if number in STORED else ABSENT)
        except CorruptRecordError:
            errors += 1
    try:
        assert read_from(table, Position(2, key(95))) == FROM_95
    except CorruptRecordError:
        errors += 1
    table.close()
    return errors


def test_table_returns_written_records_and_proves_others_absent(tmp_path: Path) -> None:
    assert count_read_errors(make_table(tmp_path)) == 0


def test_fd_exhaustion_is_not_treated_as_corruption(tmp_path: Path) -> None:
    table = make_table(tmp_path)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    free = os.open(os.devnull, os.O_RDONLY)
    os.close(free)
    resource.setrlimit(resource.RLIMIT_NOFILE, (free, hard))  # The next open exceeds the limit.
    try:
        with pytest.raises(OSError, match="Too many open files"):
            table.open()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    assert count_read_errors(table) == 0


@pytest.mark.ci
@pytest.mark.slow
def test_flipped_bit_gives_correct_result_or_error(tmp_path: Path) -> None:
    table = make_table(tmp_path)
    intact = table.path.read_bytes()
    assert len(intact) >= 4 * 4096, "the file must have interior pages"
    errors = 0
    for offset in range(0, len(intact), 61):
        corrupted = bytearray(intact)
        corrupted[offset] ^= 1 << offset % 8
        table.path.write_bytes(corrupted)
        table.corruption = ""
        errors += count_read_errors(table, step=31)
    assert errors > 50


def test_corrupt_record_leaves_neighbors_readable(tmp_path: Path) -> None:
    table = make_table(tmp_path)
    table.path.write_bytes(table.path.read_bytes().replace(b"content-00200", b"content-90200"))
    assert count_read_errors(table) == 2, "one error for the record and one for the scan"


# ------------------------------------------------------------ valid databases with wrong rows


def alter(table: SSTable, statement: str, *values: object) -> None:
    """Change the table's rows while keeping the file a valid SQLite database."""
    with closing(sqlite3.connect(table.path, isolation_level=None)) as connection:
        assert connection.execute(statement, values).rowcount >= 1


def block_first_keys(table: SSTable) -> list[bytes]:
    with closing(sqlite3.connect(table.path)) as connection:
        return [row[0] for row in connection.execute("SELECT first FROM blocks ORDER BY first")]


@pytest.mark.parametrize("removed", [0, 2, -1])
def test_missing_block_is_detected_by_get_and_scan(tmp_path: Path, removed: int) -> None:
    """All remaining blocks are intact, so only the previous block's pointer reveals the gap."""
    table = make_table(tmp_path)
    blocks = block_first_keys(table)
    assert len(blocks) >= 5
    alter(table, "DELETE FROM blocks WHERE first = ?", blocks[removed])
    table.open()
    for lookup in (blocks[removed], blocks[removed] + b"never there"):
        with pytest.raises(CorruptRecordError, match=r"rows (at its start )?are missing"):
            table.find(lookup)
    with pytest.raises(CorruptRecordError):
        read_from(table, Position(0, b""))
    assert table.find(blocks[1]) != ABSENT
    assert table.find(blocks[3]) != ABSENT
    assert table.find(blocks[2][:-1]) is ABSENT, (
        "absence at the end of the previous block is provable"
    )
    table.close()


def test_block_from_another_table_is_rejected(tmp_path: Path) -> None:
    """Both tables are intact and have the same keys, but one is older."""
    older, newer = make_table(tmp_path), make_table(tmp_path, table_id=2)
    shutil.copyfile(older.path, newer.path)
    newer.open()
    with pytest.raises(CorruptRecordError, match="checksum mismatch"):
        newer.find(sort_key(100))
    newer.close()


@pytest.mark.parametrize(("source", "target"), [(1, 3), (3, 1)])
def test_block_in_wrong_row_is_rejected(tmp_path: Path, source: int, target: int) -> None:
    table = make_table(tmp_path)
    blocks = block_first_keys(table)
    for column in ("checksum", "header", "records"):
        copied = f"(SELECT {column} FROM blocks WHERE first = ?)"
        update = f"UPDATE blocks SET {column} = {copied} WHERE first = ?"
        alter(table, update, blocks[source], blocks[target])
    table.open()
    for lookup in (blocks[target], blocks[target] + b"never there"):
        with pytest.raises(CorruptRecordError, match=r"rows are (missing|out of order)"):
            table.find(lookup)
    with pytest.raises(CorruptRecordError):
        read_from(table, Position(0, b""))
    table.close()
