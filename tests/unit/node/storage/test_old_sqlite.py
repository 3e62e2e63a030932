"""Tests for running on an SQLite version that has no STRICT tables, or few variables."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from kvctl_node.config import StorageConfig
from kvctl_node.errors import DataDirectoryError
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.migrations.runner import run_migration
from kvctl_node.storage.sqlite_database import translate_open_error
from kvctl_node.storage.sstable.block import encode_sort_keys
from kvctl_node.storage.sstable.bloom_filter import BloomFilter
from kvctl_node.storage.sstable.writer import SegmentSpan, build_table
from tests.old_formats.stores import unpack


@pytest.fixture
def early_sqlite(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the installed SQLite report version 3.34."""
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 34, 0))
    monkeypatch.setattr(sqlite3, "sqlite_version", "3.34.0")


@pytest.mark.usefixtures("early_sqlite")
def test_old_sqlite_opens_new_and_migrated_data(tmp_path: Path) -> None:
    home = unpack(4, tmp_path) / "clusters" / "shop" / "nodes" / "n1"
    run_migration(home, owner="shop n1", reap_grace_ms=0, on_progress=lambda count: None)
    for directory in (home, tmp_path / "new"):
        SqliteStorageEngine.open(directory, StorageConfig(), partitions=64).close()
        with closing(sqlite3.connect(directory / "data.sqlite")) as database:
            query = "SELECT count(*) FROM sqlite_master WHERE sql LIKE '%STRICT%'"
            assert database.execute(query).fetchone() == (0,)


@pytest.mark.usefixtures("early_sqlite")
def test_strict_tables_on_old_sqlite_give_version_error_not_corruption(tmp_path: Path) -> None:
    cause = sqlite3.DatabaseError('malformed database schema (log) - near ",": syntax error')
    error = translate_open_error(cause, tmp_path)
    assert isinstance(error, DataDirectoryError)
    assert "requires SQLite 3.37 or later" in error.message
    assert "the Python interpreter uses SQLite 3.34.0" in error.message


def test_a_large_batch_is_written_with_at_most_999_variables(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    connect = sqlite3.connect

    def connect_with_limit(*arguments, **options) -> sqlite3.Connection:
        connection = connect(*arguments, **options)
        connection.setlimit(sqlite3.SQLITE_LIMIT_VARIABLE_NUMBER, 999)
        return connection

    monkeypatch.setattr(sqlite3, "connect", connect_with_limit)
    keys = [b"key-%03d" % number for number in range(600)]
    batch = encode_sort_keys(0, keys), [bytes(4000)] * len(keys)  # one block for each key
    bloom, span = BloomFilter.for_keys(len(keys), 8), SegmentSpan(1, 1, 1)
    table = build_table(tmp_path, 1, span, [batch], bloom, job_name="flush", on_step=lambda _: None)
    with closing(connect(table.path)) as database:
        assert database.execute("SELECT count(*) FROM blocks").fetchone() == (len(keys),)
