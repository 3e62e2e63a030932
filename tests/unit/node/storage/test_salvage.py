"""Tests that salvaging a stopped node's store keeps everything that is readable."""

import errno
from collections.abc import Callable
from contextlib import AbstractContextManager, closing
from pathlib import Path
from unittest import mock

import pytest
from msgspec.structs import replace

from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import StorageError
from kvctl_node.ports import Hint, StoredEntry
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.lost_found import LostFound
from kvctl_node.storage.salvage import salvage_store
from tests.support.full_disk import files_cannot_grow
from tests.unit.node.storage import stores
from tests.unit.node.storage.test_lost_found import entry_of, siblings

pytestmark = pytest.mark.ci
CONFIG = ClusterConfig((NodeSpec("n1"),), storage=stores.CONFIG, partitions=stores.PARTITIONS)


def write_store(directory: Path, *entries: StoredEntry) -> None:
    with closing(stores.open_engine(directory)) as engine:
        for entry in entries:
            engine.put(*entry)
        engine.commit()


def salvage(directory: Path) -> int:
    return salvage_store(directory, CONFIG, LostFound(directory.parent), "a test")


def test_hints_and_conflicts_are_indexed_again(tmp_path: Path) -> None:
    partition, key, record = entry_of(siblings(b"v"), b"hinted")
    hint = Hint("n2", number=41, since_ms=5, size_bytes=7, counted=True)
    hinted = StoredEntry(partition, key, replace(record, hints=(hint,)))
    write_store(tmp_path / "n1", hinted, entry_of(siblings(b"a", b"b"), b"conflicted"))
    assert salvage(tmp_path / "n1") == 2
    with closing(stores.open_engine(tmp_path / "n1")) as engine:
        [queued] = engine.hints.page("n2", after=0, limit=10)
        assert queued.key == key
        assert engine.get(partition, key).hints == (replace(hint, number=queued.number),)
        assert engine.conflicted == {b"conflicted"}


def test_a_store_larger_than_the_memtable_is_copied_in_full(tmp_path: Path) -> None:
    entries = [entry_of(siblings(b"." * 20_000), stores.key(number)) for number in range(30)]
    write_store(tmp_path / "n1", *entries)
    assert salvage(tmp_path / "n1") == len(entries)
    with closing(stores.open_engine(tmp_path / "n1")) as engine:
        assert engine.stats().sstables > 0
        assert all(engine.get(partition, key) == record for partition, key, record in entries)


def disk_fills_during_the_copy() -> AbstractContextManager[object]:
    return mock.patch.object(SqliteStorageEngine, "commit", side_effect=OSError(errno.ENOSPC, ""))


@pytest.mark.parametrize("full_disk", [files_cannot_grow, disk_fills_during_the_copy])
def test_a_salvage_on_a_full_disk_leaves_the_store_intact_and_unlocked(
    tmp_path: Path, full_disk: Callable[[], AbstractContextManager[object]]
) -> None:
    entry = entry_of(siblings(b"v"))
    write_store(tmp_path / "n1", entry)
    with pytest.raises((StorageError, OSError)), full_disk():
        salvage(tmp_path / "n1")
    assert [path.name for path in tmp_path.iterdir()] == ["n1"]
    with closing(stores.open_engine(tmp_path / "n1")) as engine:
        assert engine.get(entry.partition, entry.key) == entry.record
