"""Tests that a write-ahead log is set aside if, and only if, a restore has left it behind."""

import os
import shutil
from contextlib import closing

import pytest

from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.membership.identity import mark_clean_stop
from kvctl_node.storage.disk import commit_marker
from kvctl_node.storage.disk.commit_marker import MARKER_FILE
from tests.unit.node.storage.stores import open_engine

WAL = f"{DATABASE_FILE}-wal"


@pytest.fixture(autouse=True)
def _every_marker_is_a_copy(monkeypatch):
    monkeypatch.setattr(commit_marker, "_TOLERANCE_NS", -(10**9))


def save_then_crash(tmp_path, *, checkpoints):
    """Return a directory that was saved after a clean stop, and its state after a later crash."""
    live, saved, crashed = (tmp_path / name for name in ("live", "saved", "crashed"))
    with closing(open_engine(live)) as engine:
        engine.set_metadata("state", b"saved")
        mark_clean_stop(engine)
        engine.commit()
    shutil.copytree(live, saved, ignore=shutil.ignore_patterns(WAL))  # Apple's SQLite keeps it.
    with closing(open_engine(live)) as engine:
        engine.set_metadata("clean_stop", b"0")
        engine.commit()
        if checkpoints:
            engine.database.checkpoint()
        engine.set_metadata("state", b"later")
        engine.commit()
        shutil.copytree(live, crashed)
    return saved, crashed


def state_of(directory):
    with closing(open_engine(directory)) as engine:
        return engine.metadata("state")


@pytest.mark.parametrize("checkpoints", [False, True])
@pytest.mark.parametrize("copy", [shutil.copy2, shutil.copy], ids=["cp -a", "cp -r"])
def test_restore_over_a_crash_replays_nothing(tmp_path, checkpoints, copy):
    saved, crashed = save_then_crash(tmp_path, checkpoints=checkpoints)
    wal = (crashed / WAL).read_bytes()
    shutil.copytree(saved, crashed, copy_function=copy, dirs_exist_ok=True)
    assert state_of(crashed) == b"saved"
    assert [path.read_bytes() for path in crashed.glob(f"lost+found/*/{WAL}")] == [wal]


@pytest.mark.parametrize("checkpoints", [False, True])
def test_copy_of_a_crashed_directory_keeps_its_log(tmp_path, checkpoints):
    _, crashed = save_then_crash(tmp_path, checkpoints=checkpoints)
    assert state_of(crashed) == b"later"


def test_old_marker_alone_does_not_discard_the_log(tmp_path):
    saved, crashed = save_then_crash(tmp_path, checkpoints=False)
    shutil.copy2(saved / MARKER_FILE, crashed)
    written_ns = (crashed / DATABASE_FILE).stat().st_ctime_ns + 1
    os.utime(crashed / WAL, ns=(written_ns, written_ns))  # The database predates its log.
    assert state_of(crashed) == b"later"
