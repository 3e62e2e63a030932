"""Tests for reading a store without side effects, from a running engine and from its files."""

import os
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from kvctl_node.core.admin.records import read_disk_copy, read_page
from kvctl_node.errors import StorageError
from kvctl_node.protocol.inspect_messages import RecordsRequest
from kvctl_node.storage import offline_store
from kvctl_node.storage.offline_store import OfflineStore
from tests.unit.node.storage.stores import (
    PARTITIONS,
    fill,
    key,
    key_position,
    open_engine,
    record,
    write_tables,
)


@pytest.fixture
def crashed(tmp_path: Path) -> Path:
    """A killed node's directory: keys 0 and 1 are flushed, and the WAL drops 1 and adds 2."""
    write_tables(tmp_path / "running", range(2))
    with closing(open_engine(tmp_path / "running")) as engine:
        engine.drop(*key_position(1))
        fill(engine, [2])
        return shutil.copytree(tmp_path / "running", tmp_path / "crashed")


def overwrite(path: Path, text: bytes) -> None:
    assert text in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(text, b"?" * len(text)))


def test_looking_changes_neither_the_statistics_nor_the_row_cache(tmp_path: Path) -> None:
    write_tables(tmp_path, range(1), range(1, 2))
    with closing(open_engine(tmp_path)) as engine:
        fill(engine, [1])
        before = engine.stats()
        found = [engine.peek(*key_position(number)) for number in range(3)]
        assert found == [(record(0), "SSTable 1"), (record(1), "memtable"), (None, None)]
        assert len(read_page(engine, RecordsRequest(), PARTITIONS, 0).keys) == 2
        assert engine.stats() == before
        assert engine.get_with_path(*key_position(0))[1].source == "sstable"


def test_files_are_read_without_being_changed_or_locked(crashed: Path) -> None:
    def ctimes() -> dict[Path, int]:
        return {path: path.stat().st_ctime_ns for path in (crashed, *crashed.rglob("*"))}

    before = ctimes()
    with closing(OfflineStore.open(crashed)) as store:
        assert store.peek(*key_position(0)) == (record(0), "SSTable 1")
        assert store.peek(*key_position(1))[0] is None
        assert store.peek(*key_position(2)) == (record(2), "commit log")
        assert ctimes() == before
        open_engine(crashed).close()
        shutil.rmtree(crashed / "sstables")  # A compaction would delete these files too.
        assert read_page(store, RecordsRequest(), PARTITIONS, 0).keys == [key(0), key(2)]


def test_a_wiped_directory_has_no_records(tmp_path: Path) -> None:
    (tmp_path / "node.log").touch()
    with closing(OfflineStore.open(tmp_path)) as store:
        assert store.peek(*key_position(0)) == (None, None)


def test_a_node_that_starts_during_the_copy_causes_a_retry(
    crashed: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def copy_then_write(source: Path, target: Path) -> None:
        shutil.copyfile(source, target)
        monkeypatch.setattr(offline_store, "copyfile", shutil.copyfile)
        with closing(open_engine(crashed)) as engine:
            fill(engine, [3])

    monkeypatch.setattr(offline_store, "copyfile", copy_then_write)
    with closing(OfflineStore.open(crashed)) as store:
        assert store.peek(*key_position(3))[0] == record(3)


@pytest.mark.parametrize(
    "damage",
    [
        lambda directory: (directory / "data.sqlite").unlink(),
        lambda directory: (directory / "data.sqlite-wal").unlink(),
        lambda directory: os.truncate(directory / "data.sqlite", 0),
        lambda directory: overwrite(directory / "data.sqlite-wal", record(2).content),
        shutil.rmtree,
    ],
)
def test_a_damaged_database_is_an_error(crashed: Path, damage: Callable[[Path], None]) -> None:
    damage(crashed)
    with pytest.raises(StorageError):
        OfflineStore.open(crashed)


@pytest.mark.parametrize("damage", [Path.unlink, lambda path: overwrite(path, record(0).content)])
def test_a_damaged_sstable_makes_only_its_records_unreadable(
    crashed: Path, damage: Callable[[Path], None]
) -> None:
    damage(*(crashed / "sstables").iterdir())
    with closing(OfflineStore.open(crashed)) as store:
        assert read_disk_copy(store, *key_position(0)).error
        page = read_page(store, RecordsRequest(), PARTITIONS, 0)
        assert page.keys == [key(2)] and key_position(0)[0] in page.unreadable
