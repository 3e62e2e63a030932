"""Verifying the files of a stopped node."""

import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from kvctl_node.storage.offline_check import has_all_records
from tests.unit.node.storage.stores import fill, flush, open_engine

TABLE = "sstables/00000001.sqlite"


@pytest.fixture(scope="module")
def crashed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A store with 200 records in an SSTable, and 10 in the write-ahead log."""
    root = tmp_path_factory.mktemp("store")
    with closing(open_engine(root / "running")) as engine:
        fill(engine, range(200))
        flush(engine)
        fill(engine, range(200, 210))
        return shutil.copytree(root / "running", root / "crashed")


def change(path: Path, old: bytes) -> None:
    assert old in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(old, old.upper()))


def execute(path: Path, statement: str) -> None:
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        assert database.execute(statement).rowcount


DAMAGES: dict[str, Callable[[Path], object]] = {
    "record": lambda home: change(home / TABLE, b"content-00100"),
    "block header": lambda home: change(home / TABLE, b"key-00100"),
    "missing block": lambda home: execute(home / TABLE, "DELETE FROM blocks WHERE rowid = 2"),
    "missing SSTable": lambda home: (home / TABLE).unlink(),
    "empty SSTable": lambda home: (home / TABLE).write_bytes(b""),
    "manifest": lambda home: execute(home / "data.sqlite", "UPDATE manifest SET checksum = 0"),
    "log batch": lambda home: execute(home / "data.sqlite", "UPDATE log SET checksum = 0"),
    "end of the log": lambda home: change(home / "data.sqlite-wal", b"content-00209"),
    "marker": lambda home: (home / "disk.mark").write_bytes(b""),
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_any_lost_record_is_noticed(crashed: Path, tmp_path: Path, damage: str) -> None:
    home = shutil.copytree(crashed, tmp_path / "n1")
    assert has_all_records(home)
    DAMAGES[damage](home)
    assert not has_all_records(home)
