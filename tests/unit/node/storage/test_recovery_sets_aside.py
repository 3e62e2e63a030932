"""Tests that recovery from missing, unreadable and corrupt files destroys nothing."""

import errno
import random
import shutil
import sqlite3
import threading
from contextlib import closing, nullcontext
from functools import partial
from pathlib import Path

import pytest

from kvctl_node.config import StorageConfig
from kvctl_node.errors import DataDirectoryError, StorageError
from kvctl_node.replication.bootstrap.witness import is_rewriting
from kvctl_node.storage.crash_points import CrashPoint
from kvctl_node.storage.damaged_store import DamagedStore
from kvctl_node.storage.disk.wal_tail import has_corrupt_commits
from kvctl_node.storage.lost_found import LostFound, Note, write_note
from tests.support.unprivileged import file_permissions_enforced
from tests.support.waiting import DEADLINE_S, attempts
from tests.unit.node.storage.stores import (
    PARTITIONS,
    fill,
    flush,
    has_records,
    key,
    key_position,
    open_engine,
    record,
    wait_until_idle,
    write_tables,
)

WAL = "data.sqlite-wal"
OLD, NEW = range(2000), range(2000, 2020)
WEAK_FILTERS = StorageConfig(bloom_bits_per_key=4)


def readable(directory: Path) -> set[int]:
    """Return the numbers of the keys that can be read, after checking their records."""
    with DamagedStore(directory) as store:
        records = {int(entry.key[4:]): entry.record for entry in store.records()}
    assert all(found == record(number) for number, found in records.items())
    return set(records)


def flip(path: Path, offset: int) -> None:
    content = bytearray(path.read_bytes())
    content[offset] ^= 0x21
    path.write_bytes(content)


@pytest.fixture
def crashed(tmp_path: Path) -> Path:
    """A store whose 30 records are all in the write-ahead log."""
    with closing(open_engine(tmp_path / "running")) as engine:
        fill(engine, range(30))
        return shutil.copytree(tmp_path / "running", tmp_path / "n1")


@pytest.mark.parametrize("name", ["sstables/00000001.sqlite", "sstables", "data.sqlite"])
def test_a_permission_error_names_the_file_and_changes_nothing(tmp_path: Path, name: str) -> None:
    write_tables(tmp_path, range(20))
    (tmp_path / name).chmod(0)
    with file_permissions_enforced(), pytest.raises(DataDirectoryError) as caught:
        open_engine(tmp_path).close()
    assert str(tmp_path / name) in caught.value.message
    assert "chmod" in caught.value.hint
    (tmp_path / name).chmod(0o700)
    with closing(open_engine(tmp_path)) as engine:
        assert has_records(engine, range(20))


def test_a_permission_error_in_a_running_node_is_not_corruption(tmp_path: Path) -> None:
    first, _ = write_tables(tmp_path, range(20), range(20, 40))
    with file_permissions_enforced(), closing(open_engine(tmp_path)) as engine:
        first.chmod(0)
        engine.maintenance.request_compaction(engine.last_written_segment)
        engine.maintain()
        wait_until_idle(engine)
        assert not engine.stats().corrupt_sstables
        assert first.name in engine.stats().background_error
        assert has_records(engine, range(40))


@pytest.mark.parametrize("is_recovered", [True, False])
def test_the_sstables_of_a_missing_database_are_the_last_copy_until_rebuilt(
    tmp_path: Path, is_recovered: bool
) -> None:
    write_tables(tmp_path, range(20), range(20, 40))
    (tmp_path / "data.sqlite").unlink()
    with closing(open_engine(tmp_path)) as engine:
        [(path, note)] = LostFound(tmp_path).entries()
        assert note.may_be_last_copy
        assert readable(path) == set(range(40))
        engine.settle_loss(is_recovered=is_recovered)
        engine.settle_loss(is_recovered=True)
        engine.commit()
    assert LostFound(tmp_path).entries()[0].note.may_be_last_copy is not is_recovered


def test_peers_that_rebuilt_from_nothing_prove_nothing(tmp_path: Path) -> None:
    found = LostFound(tmp_path)
    found.add_loss("n1", "it lost data")
    with closing(open_engine(tmp_path / "n1", lost_found=found)) as engine:
        engine.settle_loss(is_recovered=True, range_lost_ms=found.entries()[0].note.at_ms + 1)
        engine.commit()
    assert found.entries()[0].note.is_loss


def test_a_peer_with_a_loss_of_its_own_proves_nothing(tmp_path: Path) -> None:
    found = LostFound(tmp_path)
    found.add("n2", "it lost the same data", may_be_last_copy=True)
    found.add_loss("n1", "it lost data")
    with closing(open_engine(tmp_path / "n1", lost_found=found)) as engine:
        engine.settle_loss(is_recovered=True)
        engine.commit()
    assert [note.is_loss for _, note in found.entries()] == [True, True]


@pytest.mark.parametrize("outcome", ["recovered", "peers lacked data", "range was lost"])
def test_the_leftovers_of_a_crash_during_a_rebuild_share_its_outcome(
    tmp_path: Path, outcome: str
) -> None:
    found = LostFound(tmp_path)
    [table] = write_tables(tmp_path / "n1", range(20))
    shutil.copy(table, table.with_name("00000009.sqlite"))
    write_note(found.add_loss("n1", "it lost data"), Note("n1", "it lost data", True, 1, True))
    with closing(open_engine(tmp_path / "n1", lost_found=found)) as engine:
        assert [note.is_loss for _, note in found.entries()] == [False, False]
        engine.settle_loss(
            is_recovered=outcome != "peers lacked data",
            range_lost_ms=2 if outcome == "range was lost" else 0,
        )
        engine.commit()
    assert [note.is_loss for _, note in found.entries()] == [outcome != "recovered"] * 2


def test_a_clean_stop_leaves_no_unlisted_sstable(tmp_path: Path) -> None:
    renamed = threading.Event()

    def on_step(point: CrashPoint) -> None:
        if point == "flush.renamed":
            renamed.set()

    with closing(open_engine(tmp_path, on_step=on_step)) as engine:
        fill(engine, range(5))
        engine.freeze_memtable()
        engine.maintenance._start_flush()
        assert renamed.wait(DEADLINE_S)
    with closing(open_engine(tmp_path)) as engine:
        assert has_records(engine, range(5))
    assert LostFound(tmp_path).entries() == []


def test_a_stop_keeps_an_sstable_whose_installation_was_interrupted(tmp_path: Path) -> None:
    def on_step(point: CrashPoint) -> None:
        if point is CrashPoint.FLUSH_INSTALLED:
            raise MemoryError

    with closing(open_engine(tmp_path, on_step=on_step)) as engine:
        fill(engine, range(5))
        with pytest.raises(MemoryError):
            flush(engine)
    with closing(open_engine(tmp_path)) as engine:
        assert has_records(engine, range(5))


def test_the_log_of_a_missing_database_is_set_aside(crashed: Path) -> None:
    (crashed / "data.sqlite").unlink()
    open_engine(crashed).close()
    [entry] = LostFound(crashed).entries()
    assert readable(entry.path) == set(range(30))


@pytest.mark.parametrize("offset", [0, 9, 17, 25, 32 + 4120 * 12 + 9, -4120 * 5, -2000])
def test_writes_after_a_bad_byte_in_the_log_are_set_aside(crashed: Path, offset: int) -> None:
    assert not has_corrupt_commits(crashed / WAL)
    flip(crashed / WAL, offset)
    open_engine(crashed).close()
    [entry] = LostFound(crashed).entries()
    assert entry.note.may_be_last_copy
    assert len(readable(entry.path)) >= 29


def test_a_commit_that_a_crash_tore_is_no_loss(tmp_path: Path) -> None:
    with closing(open_engine(tmp_path / "n1")) as engine:
        fill(engine, range(3))
        wal = (tmp_path / "n1" / WAL).read_bytes()
        database = (tmp_path / "n1" / "data.sqlite").read_bytes()
    (tmp_path / "n1" / "data.sqlite").write_bytes(database)
    (tmp_path / "n1" / WAL).write_bytes(wal + wal[-4120:-4096] + bytes(4096))
    assert has_corrupt_commits(tmp_path / "n1" / WAL)
    open_engine(tmp_path / "n1").close()
    assert LostFound(tmp_path / "n1").entries() == []


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.parametrize("name", ["data.sqlite", "sstables/00000001.sqlite"])
def test_one_bad_byte_anywhere_costs_at_most_its_page(
    tmp_path: Path, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl_node.storage.damaged_store.BAD_ROWS_MAX", 200)
    write_tables(tmp_path, range(150))
    with closing(open_engine(tmp_path)) as engine:
        fill(engine, range(150, 300))
    intact = (tmp_path / name).read_bytes()
    sample = random.Random(1).sample(range(len(intact)), 25)
    for offset in (0, 16, 21, 29, 47, 100, intact.index(b"CREATE TABLE") + 3, *sample):
        flip(tmp_path / name, offset)
        assert len(readable(tmp_path)) >= 300 - 70, offset
        (tmp_path / name).write_bytes(intact)


def write_old_and_new(directory: Path) -> Path:
    """Write two SSTables whose Bloom filters have many false positives. Return the newer one."""
    with closing(open_engine(directory, WEAK_FILTERS)) as engine:
        for numbers in (OLD, NEW):
            for number in numbers:
                engine.put(*key_position(number), record(number))
            flush(engine)
    return max((directory / "sstables").iterdir())


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize("offset", [0, 16, 100], ids=["magic", "page-size", "schema"])
def test_a_corrupt_first_page_costs_no_record(tmp_path: Path, offset: int) -> None:
    newest = write_old_and_new(tmp_path)
    flip(newest, offset)
    with closing(open_engine(tmp_path, WEAK_FILTERS)) as engine:
        engine.tables.newest_first[0].quarantine("a read failed")
        wait_until_idle(engine)
        assert not engine.stats().corrupt_sstables
        assert has_records(engine, [*OLD, *NEW])
        assert engine.tables.unlisted_files() == []


@pytest.mark.ci
@pytest.mark.parametrize("offset", [0, 100], ids=["magic", "schema"])
def test_a_corrupt_first_page_and_record_cost_that_record(tmp_path: Path, offset: int) -> None:
    newest = write_old_and_new(tmp_path)
    flip(newest, offset)
    flip(newest, newest.read_bytes().index(record(NEW[0]).content))
    corrupt = newest.read_bytes()
    with closing(open_engine(tmp_path, WEAK_FILTERS)) as engine:
        engine.tables.newest_first[0].quarantine("a read failed")
        wait_until_idle(engine)
        assert has_records(engine, NEW[1:]), "reads see what the rewrite will keep"
        engine.discard_quarantined(range(PARTITIONS))
        engine.commit()
        wait_until_idle(engine)
        assert (engine.stats().discarded_records, engine.stats().set_aside_records) == (1, 0)
        assert has_records(engine, [*OLD, *NEW[1:]])
        assert engine.tables.unlisted_files() == []
    [entry] = LostFound(tmp_path).entries()
    assert (entry.path / newest.name).read_bytes() == corrupt


def test_a_corrupt_first_page_is_no_loss_while_the_disk_lacks_space(tmp_path: Path) -> None:
    newest = write_old_and_new(tmp_path)
    flip(newest, 0)
    free_bytes = WEAK_FILTERS.disk_reserve_bytes + newest.stat().st_size
    with closing(open_engine(tmp_path, WEAK_FILTERS, free_bytes=lambda: free_bytes)) as engine:
        for _ in attempts("the rewrite to end"):
            engine.maintain()
            if not is_rewriting(engine):
                break
        assert "disk space" in engine.stats().background_error
        assert engine.corrupt_partitions() is None
        assert engine.tables.unlisted_files() == []


@pytest.mark.ci
@pytest.mark.parametrize("has_index", [True, False])
def test_a_hole_hides_other_keys_only_without_an_index_and_they_are_set_aside(
    tmp_path: Path, has_index: bool
) -> None:
    newest = write_old_and_new(tmp_path)
    content = newest.read_bytes()
    newest.write_bytes(content.replace(key(2011), b"bad-02011", 1) if has_index else b"")
    with closing(open_engine(tmp_path, WEAK_FILTERS)) as engine:
        engine.tables.newest_first[0].quarantine("a read failed")
        wait_until_idle(engine)
        engine.discard_quarantined(range(PARTITIONS))
        engine.commit()
        wait_until_idle(engine)
        assert engine.stats().discarded_records == len(NEW)
        hidden = {number for number in OLD if not has_records(engine, [number])}
        assert engine.stats().set_aside_records == len(hidden)
    assert bool(hidden) is not has_index
    [entry] = LostFound(tmp_path).entries()
    assert (entry.path / newest.name).exists()
    assert readable(entry.path) == hidden


def test_a_missing_database_is_not_searched_for_rows(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    queries = []

    class CountingConnection(sqlite3.Connection):
        def execute(self, query: str, *arguments: object) -> sqlite3.Cursor:
            queries.append(query)
            return super().execute(query, *arguments)

    write_tables(tmp_path, range(10))
    (tmp_path / "data.sqlite").unlink()
    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=CountingConnection))
    assert readable(tmp_path) == set(range(10))
    assert 0 < len(queries) < 100


@pytest.mark.ci
@pytest.mark.parametrize(
    ("code", "has_loss", "is_deleted"),
    [(errno.ENOSPC, False, True), (errno.ENOSPC, True, False), (errno.EIO, False, False)],
)
def test_an_unlisted_sstable_is_deleted_only_on_a_full_disk_that_has_lost_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int, has_loss: bool, is_deleted: bool
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise OSError(code, "a test")

    [table] = write_tables(tmp_path / "n1", range(20))
    unlisted = shutil.copyfile(table, table.with_name("00000009.sqlite"))
    found = LostFound(tmp_path)
    if has_loss:
        found.add_loss("n1", "it lost data")
    monkeypatch.setattr(found, "add", fail)
    with nullcontext() if is_deleted else pytest.raises(StorageError):
        open_engine(tmp_path / "n1", lost_found=found).close()
    assert (table.exists(), unlisted.exists()) == (True, not is_deleted)


@pytest.mark.ci
def test_a_corrupt_log_is_left_untouched_if_it_cannot_be_set_aside(
    crashed: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise OSError(errno.ENOSPC, "a test")

    flip(crashed / WAL, (crashed / WAL).stat().st_size // 2)
    before = (crashed / WAL).read_bytes()
    monkeypatch.setattr("kvctl_node.storage.set_aside.copy_durably", fail)
    with pytest.raises(StorageError):
        open_engine(crashed).close()
    assert (crashed / WAL).read_bytes() == before
    assert LostFound(crashed).entries() == []
