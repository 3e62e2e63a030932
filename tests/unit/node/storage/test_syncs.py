"""Tests of when the commit log is synced, and of what a power failure leaves of it."""

import errno
import os
import shutil
import sqlite3
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl_node.config import StorageConfig
from kvctl_node.errors import StorageError
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.storage import sqlite_database
from kvctl_node.storage.disk import commit_marker, durable_file
from kvctl_node.storage.disk.commit_marker import read_marked_sequence
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.lost_found import LostFound
from tests.unit.node.storage.stores import fill, has_records, key_position, open_engine, record

FSYNC = StorageConfig(durability="fsync")
FILES = ("data.sqlite", "data.sqlite-wal")
SQLITE_NORMAL, SQLITE_FULL = 1, 2


@pytest.fixture
def sync(monkeypatch: pytest.MonkeyPatch) -> Mock:
    monkeypatch.setattr(sqlite_database, "sync_data", mock := Mock())
    return mock


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[SqliteStorageEngine]:
    with closing(open_engine(tmp_path / "n1", FSYNC)) as engine:
        engine.set_metadata("boot_id", b"first")
        engine.set_metadata("durability", b"fsync")
        fill(engine, range(3))
        yield engine


def close_without_checkpoint(engine: SqliteStorageEngine, wal_bytes: int | None = None) -> Path:
    """Leave the files as a crash would, with the WAL cut to `wal_bytes`. Return the directory."""
    directory = engine.database.path.parent
    for name in FILES:
        shutil.copy(directory / name, directory.parent)
    engine.close()
    for name in FILES:
        (directory.parent / name).replace(directory / name)
    if wal_bytes is not None:
        os.truncate(engine.database.wal_path, wal_bytes)
    return directory


@pytest.mark.parametrize(("durability", "syncs"), [("os", 0), ("fsync", 1)])
def test_durability_decides_whether_each_transaction_is_synced(
    tmp_path: Path, sync: Mock, durability: str, syncs: int
) -> None:
    with closing(open_engine(tmp_path, StorageConfig(durability=durability))) as engine:
        database = engine.database
        fill(engine, [1])
        engine.commit()
        assert sync.call_count == syncs
        with database.transaction():
            in_maintenance = database.execute("PRAGMA synchronous").fetchone()
        assert in_maintenance == (SQLITE_FULL if syncs else SQLITE_NORMAL,)
        assert database.execute("PRAGMA synchronous").fetchone() == (SQLITE_NORMAL,)
        engine.sync()
        engine.commit()
        assert sync.call_count == syncs + 1
        assert os.path.samestat(os.fstat(*sync.call_args.args), database.wal_path.stat())


def test_a_commit_is_marked_only_once_it_is_synced(engine: SqliteStorageEngine, sync: Mock) -> None:
    directory, marked_during_sync = engine.database.path.parent, []
    sync.side_effect = lambda _: marked_during_sync.append(read_marked_sequence(directory))
    engine.put(*key_position(3), record(3))
    sequence = engine.begin_commit()
    assert not sync.called
    engine.commit()
    assert (marked_during_sync, read_marked_sequence(directory)) == ([sequence - 1], sequence)


def test_a_failed_sync_fails_every_later_commit(engine: SqliteStorageEngine, sync: Mock) -> None:
    sync.side_effect = [OSError(errno.EIO, "Input/output error"), None]
    with pytest.raises(StorageError, match="Input/output error"):
        fill(engine, [3])
    with pytest.raises(StorageError, match="an earlier commit failed"):
        fill(engine, [4])


def test_a_restart_moves_a_commit_that_was_killed_before_its_sync_to_the_database(
    engine: SqliteStorageEngine,
) -> None:
    engine.put(*key_position(3), record(3))
    sequence = engine.begin_commit()
    directory = close_without_checkpoint(engine)
    with closing(open_engine(directory, FSYNC)):
        without_wal = shutil.copy(directory / FILES[0], directory.parent)
    with closing(sqlite3.connect(without_wal)) as database:
        assert database.execute("SELECT max(sequence) FROM log").fetchone() == (sequence,)


def test_macos_flushes_the_drive_cache(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(durable_file, "sys", Mock(platform="darwin"))
    monkeypatch.setitem(sys.modules, "fcntl", fcntl := Mock())
    durable_file.sync_data(7)
    fcntl.fcntl.assert_called_once_with(7, fcntl.F_FULLFSYNC)


@pytest.mark.parametrize("is_synced", [False, True])
def test_only_the_loss_of_the_unsynced_commit_needs_no_rebuild(
    engine: SqliteStorageEngine, is_synced: bool
) -> None:
    wal_bytes = engine.database.wal_path.stat().st_size
    engine.put(*key_position(3), record(3))
    engine.begin_commit()
    if is_synced:
        engine.commit()
    directory = close_without_checkpoint(engine, wal_bytes)
    with closing(open_engine(directory, FSYNC, boot_id="second")) as restarted:
        assert restarted.stale_disk_reason is (RebuildReason.LOG_TRUNCATED if is_synced else None)
        assert has_records(restarted, range(3))
        assert restarted.get(*key_position(3)) is None


@pytest.mark.parametrize("leftover", ["sstable", "torn commit"])
@pytest.mark.parametrize(
    ("boot_id", "durability", "is_loss"),
    [("second", b"fsync", False), ("first", b"fsync", True), ("second", b"os", True)],
    ids=["power failure", "no reboot", "power failure without fsync"],
)
def test_what_a_power_failure_interrupted_is_not_reported_as_lost(
    engine: SqliteStorageEngine,
    monkeypatch: pytest.MonkeyPatch,
    leftover: str,
    boot_id: str,
    durability: bytes,
    is_loss: bool,
) -> None:
    engine.set_metadata("durability", durability)
    engine.commit()
    engine.put(*key_position(3), record(3))
    engine.begin_commit()
    directory = close_without_checkpoint(engine)
    if leftover == "sstable":
        (directory / "sstables/00000001.sqlite").write_bytes(b"flushed, but not yet installed")
    else:
        wal = engine.database.wal_path
        wal.write_bytes(wal.read_bytes()[:-8] + b"torn end")
    # A marker's ctime reaches the disk sooner than its content, so it looks like a copy.
    monkeypatch.setattr(commit_marker.CommitMarker, "was_touched", True)
    with closing(open_engine(directory, FSYNC, boot_id=boot_id)) as restarted:
        assert has_records(restarted, range(3))
    assert any(note.may_be_last_copy for _, note in LostFound(directory).entries()) is is_loss
