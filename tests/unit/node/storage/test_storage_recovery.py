"""Tests for recovery, quarantine and rejection when the engine opens a data directory."""

import errno
import random
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from kvctl_node.config import StorageConfig
from kvctl_node.errors import CorruptRecordError, DataDirectoryError, DataFormatError
from kvctl_node.storage.crash_points import CrashPoint
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.migrations import FORMAT_VERSION
from kvctl_node.storage.migrations.runner import read_format_version
from kvctl_node.storage.offline_identity import OfflineIdentity, read_offline_identity
from kvctl_node.storage.sqlite_database import PAGE_BYTES, Database
from tests.support.long_tests import sizes
from tests.unit.node.storage.stores import (
    CONFIG,
    fill,
    flush,
    has_records,
    maintain_for,
    open_engine,
    record,
    wait_until_idle,
    write_tables,
)

TABLES, LOG = range(40), range(40, 60)
"""The key numbers in the SSTables and in the commit log of the `store` fixture."""


@pytest.fixture
def store(tmp_path: Path) -> Path:
    """Return a closed store with two SSTables and a commit log."""
    write_tables(tmp_path, TABLES[:20], TABLES[20:])
    engine = open_engine(tmp_path)
    fill(engine, LOG)
    engine.close()
    return tmp_path


def test_locked_or_mismatched_directory_is_rejected_and_left_unlocked(tmp_path: Path) -> None:
    engine = open_engine(tmp_path / "deep" / "data")
    engine.commit()
    with pytest.raises(DataDirectoryError, match=r"in use by process \d+"):
        open_engine(tmp_path / "deep" / "data")
    engine.close()
    with pytest.raises(DataDirectoryError, match=r"8 token ranges, but .* `partitions` to 16"):
        SqliteStorageEngine.open(tmp_path / "deep" / "data", CONFIG, partitions=16)
    open_engine(tmp_path / "deep" / "data").close()
    assert (tmp_path / "deep" / "data").stat().st_mode & 0o777 == 0o700


READ_DATABASE_SCRIPT = """
import sqlite3, sys
database = sqlite3.connect(sys.argv[1], timeout=0)
database.execute("SELECT * FROM log").fetchall()
database.close()
"""


@pytest.mark.slow
@pytest.mark.parametrize("is_new", [True, False])
def test_other_process_cannot_open_database_and_remove_wal(store: Path, is_new: bool) -> None:
    """Another process must not be able to open the database and remove its write-ahead log.

    SQLite deletes the write-ahead log when the last connection to a database closes.
    """
    directory = store / "new" if is_new else store
    engine = open_engine(directory)
    engine.sync()
    fill(engine, range(100, 110))
    flush(engine)
    engine.database.checkpoint()
    command = [sys.executable, "-c", READ_DATABASE_SCRIPT, str(directory / "data.sqlite")]
    other = subprocess.run(command, capture_output=True, text=True, check=False)
    assert engine.database.wal_path.exists()
    assert "database is locked" in other.stderr
    engine.close()


# ------------------------------------------------------------ corrupt database


def execute_sql(directory: Path, statement: str) -> None:
    with closing(sqlite3.connect(directory / "data.sqlite", isolation_level=None)) as database:
        database.execute(statement)


@pytest.mark.parametrize(
    "statement",
    [
        "UPDATE log SET batch = zeroblob(length(batch)) WHERE sequence = 45",
        "DELETE FROM log WHERE sequence = 45",
        "UPDATE log SET segment = segment + 1 WHERE sequence = 45",
        "UPDATE metadata SET value = x'00'",
        "DELETE FROM manifest WHERE table_id = 1",
        "UPDATE manifest SET row_count = row_count + 1",
        "DELETE FROM bloom WHERE table_id = 1",
        "UPDATE bloom SET bits = zeroblob(length(bits))",
    ],
)
def test_missing_or_altered_rows_are_rejected(store: Path, statement: str) -> None:
    execute_sql(store, statement)
    with pytest.raises(CorruptRecordError):
        open_engine(store)


@pytest.mark.parametrize("version", [0, 99])
def test_unknown_data_format_error_mentions_possible_corruption(store: Path, version: int) -> None:
    execute_sql(store, f"PRAGMA user_version = {version}")
    with pytest.raises(DataFormatError, match=rf"data format {version}.*the file is corrupt or"):
        open_engine(store)


@pytest.mark.parametrize(
    "harm",
    [
        lambda content: content[:17],
        lambda content: content[: 3 * PAGE_BYTES],
        lambda content: b"no database at all" * 300 + content[5400:],
        lambda content: bytes(4096) + content[4096:],
        lambda content: (
            content[:18] + b"\x03" + content[19:]
        ),  # This makes the file read-only for SQLite.
    ],
    ids=["truncated header", "truncated", "text", "zeros", "header"],
)
def test_invalid_database_file_is_rejected(store: Path, harm: Callable[[bytes], bytes]) -> None:
    database = store / "data.sqlite"
    database.write_bytes(harm(database.read_bytes()))
    with pytest.raises(CorruptRecordError):
        open_engine(store)


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.parametrize("samples", sizes(60, long=300))
def test_flipped_bit_is_harmless_or_detected(store: Path, samples: int) -> None:
    """Flip a bit in every byte of the SQLite header, and in a sample of the other bytes."""
    database = store / "data.sqlite"
    intact = database.read_bytes()
    rng = random.Random(5)
    offsets = [*range(100), *rng.sample(range(100, len(intact)), samples)]
    rejected = 0
    for offset in offsets:
        corrupted = bytearray(intact)
        corrupted[offset] ^= 1 << rng.randrange(8)
        database.write_bytes(corrupted)
        try:
            engine = open_engine(store)
        except CorruptRecordError, DataFormatError:
            rejected += 1
        else:
            assert has_records(engine, [*TABLES, *LOG]), f"byte {offset}"
            engine.close()
    assert rejected > len(offsets) / 10


# ------------------------------------------------------------ commit log


@pytest.mark.slow
def test_recovered_log_segments_are_released_individually(tmp_path: Path) -> None:
    """A crash between the flushes of two recovered segments must not lose the second segment."""
    config = StorageConfig(memtable_bytes=4096, compaction_fanout=100)
    flushes_allowed = 0

    def on_step(step: CrashPoint) -> None:
        nonlocal flushes_allowed
        if step == CrashPoint.FLUSH_BATCH_WRITTEN:
            flushes_allowed -= 1
            if flushes_allowed < 0:
                raise OSError(errno.EIO, "not now")

    engine = open_engine(tmp_path, config, on_step=on_step)
    fill(engine, range(60))
    segments = engine.stats().frozen_memtables
    assert segments >= 4
    engine.close()
    for _ in range(segments):
        flushes_allowed = 1
        engine = open_engine(tmp_path, config, on_step=on_step)
        engine.check_invariants()
        while engine.stats().flushes < 1:
            maintain_for(engine, 0.02)
        maintain_for(engine, 0.02)
        assert engine.stats().flushes == 1
        assert has_records(engine, range(60))
        engine.close()


@pytest.mark.slow
def test_log_stays_bounded_when_one_key_is_overwritten_repeatedly(tmp_path: Path) -> None:
    engine = open_engine(tmp_path, StorageConfig(memtable_bytes=4096))
    sizes = []
    for _ in range(5):
        for number in range(400):
            engine.put(1, b"hot", record(number))
            engine.commit()
        wait_until_idle(engine)
        assert engine.stats().log_bytes <= 5 * 4096
        assert engine.get(1, b"hot") == record(399)
        sizes.append(engine.database.execute("PRAGMA page_count").fetchone()[0])
    assert sizes[-1] <= 1.5 * sizes[0]
    engine.close()


def test_the_format_is_readable_after_only_the_first_transaction(tmp_path: Path) -> None:
    (tmp_path / "running").mkdir()
    with closing(Database(tmp_path / "running" / "data.sqlite", "fsync")):
        home = shutil.copytree(tmp_path / "running", tmp_path / "crashed")
    assert read_format_version(home) == FORMAT_VERSION


def test_an_identity_field_that_was_never_stored_is_zero(tmp_path: Path) -> None:
    with closing(open_engine(tmp_path / "running")) as engine:
        engine.set_metadata("generation", b"3")
        engine.commit()
        home = shutil.copytree(tmp_path / "running", tmp_path / "crashed")
    assert read_offline_identity(home) == OfflineIdentity(generation=3, actor_epoch=0)


def test_a_few_writes_stay_in_the_memtable(tmp_path: Path) -> None:
    with closing(open_engine(tmp_path)) as engine:
        fill(engine, range(3))
        engine.maintain()
        wait_until_idle(engine)
        assert not engine.tables.newest_first
