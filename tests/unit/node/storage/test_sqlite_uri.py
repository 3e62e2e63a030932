"""Tests of the URIs with which SQLite opens files read-only."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from kvctl_node.storage.disk.sqlite_uri import sqlite_uri


@pytest.mark.parametrize("name", ["plain", "a b?mode=rw#c", "100%41", "caf\u00e9"])
def test_any_file_name_opens_in_the_requested_mode(tmp_path: Path, name: str):
    with closing(sqlite3.connect(tmp_path / name)) as database:
        database.execute("CREATE TABLE kept (value)")
    with closing(sqlite3.connect(sqlite_uri(tmp_path / name, "mode=ro"), uri=True)) as database:
        assert database.execute("SELECT * FROM kept").fetchall() == []
        with pytest.raises(sqlite3.OperationalError, match="readonly"):
            database.execute("INSERT INTO kept VALUES (1)")
