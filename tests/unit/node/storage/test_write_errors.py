"""Tests for a disk that rejects writes although it has free space, as under a quota."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from kvctl_node.storage.sqlite_database import translate_error
from tests.support.full_disk import files_cannot_grow


def test_a_rejected_write_suggests_checking_the_quota(tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / "data.sqlite")) as database:
        with pytest.raises(sqlite3.OperationalError, match="I/O") as failure, files_cannot_grow():
            database.execute("CREATE TABLE log (batch)")
        assert "quota" in translate_error(failure.value, "committing").hint
