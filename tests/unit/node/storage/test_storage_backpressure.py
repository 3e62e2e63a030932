"""Tests that a full disk or failing flush rejects writes, keeps serving reads and loses nothing."""

import errno
from pathlib import Path
from threading import Event
from unittest.mock import Mock

import pytest

from kvctl_node.config import StorageConfig
from kvctl_node.coordinator.put_responses import storage_backpressure
from kvctl_node.storage.crash_points import CrashPoint
from tests.support.waiting import DEADLINE_S, attempts
from tests.unit.node.storage.stores import (
    fill,
    flush,
    has_records,
    maintain_for,
    open_engine,
    wait_until_idle,
)

CONFIG = StorageConfig(memtable_bytes=4096, frozen_memtables_max=3, compaction_fanout=2)


class FailingDisk:
    """A disk that fails at one engine step while `broken` is true."""

    def __init__(self, point: CrashPoint) -> None:
        self.point = point
        self.broken = True

    def on_step(self, step: CrashPoint) -> None:
        if self.broken and step == self.point:
            raise OSError(errno.ENOSPC, "No space left on device")


@pytest.mark.slow
@pytest.mark.parametrize("point", [CrashPoint.FLUSH_BATCH_WRITTEN, CrashPoint.FLUSH_RENAMED])
def test_failing_flush_rejects_writes_then_recovers(tmp_path: Path, point: CrashPoint) -> None:
    disk = FailingDisk(point)
    engine = open_engine(tmp_path, CONFIG, on_step=disk.on_step)
    written = 0
    while engine.accepts_writes():
        fill(engine, [written])
        engine.maintain()
        written += 1
        assert written < 1000
    assert engine.stats().frozen_memtables == CONFIG.frozen_memtables_max
    assert "disk" not in storage_backpressure(1, Mock(storage=engine)).message
    for _ in attempts(lambda: f"the flush to fail: {engine.stats()}"):
        assert not maintain_for(engine, 0.2)
        if engine.stats().background_error:
            break
    assert "No space left" in engine.stats().background_error
    assert has_records(engine, range(written))
    disk.broken = False
    wait_until_idle(engine)
    assert engine.accepts_writes()
    assert engine.stats().background_error == ""
    assert engine.maintain() is False, "nothing is left to do"
    assert has_records(engine, range(written))
    engine.close()


def test_failing_compaction_keeps_old_tables_and_is_retried(tmp_path: Path) -> None:
    disk = FailingDisk(CrashPoint.COMPACTION_WRITTEN)
    engine = open_engine(tmp_path, CONFIG, on_step=disk.on_step)
    fill(engine, range(200))
    for _ in attempts(lambda: f"the compaction to fail: {engine.stats()}"):
        if not engine.stats().frozen_memtables and "compaction" in engine.stats().background_error:
            break
        assert not maintain_for(engine, 0.02)
    assert engine.accepts_writes()
    before = engine.stats().sstables
    disk.broken = False
    wait_until_idle(engine)
    assert engine.stats().sstables < before
    assert has_records(engine, range(200))
    engine.close()


def test_close_during_flush_loses_nothing(tmp_path: Path) -> None:
    started, resume = Event(), Event()

    def on_step(step: CrashPoint) -> None:
        if step == CrashPoint.FLUSH_BATCH_WRITTEN:
            started.set()
            assert resume.wait(DEADLINE_S)

    engine = open_engine(tmp_path, CONFIG, on_step=on_step)
    fill(engine, range(60))
    engine.maintain()
    assert started.wait(DEADLINE_S)
    resume.set()
    engine.close()
    engine = open_engine(tmp_path, CONFIG)
    assert has_records(engine, range(60))
    engine.close()


def test_writes_require_free_space_reserve(tmp_path: Path) -> None:
    free = [0]
    engine = open_engine(tmp_path, free_bytes=lambda: free[0])
    assert not engine.accepts_writes()
    assert storage_backpressure(1, Mock(storage=engine)).message.endswith("its disk is full")
    for room, accepts in ((0, True), (-1, False)):
        free[0] = CONFIG.disk_reserve_bytes + room
        engine.maintain()
        assert engine.accepts_writes() == accepts
    engine.close()


def test_full_commit_log_rejects_writes_until_flush(tmp_path: Path) -> None:
    engine = open_engine(tmp_path, StorageConfig(database_bytes_max=10_000))
    written = 0
    while engine.accepts_writes():
        fill(engine, [written])
        engine.maintain()
        written += 1
        assert written < 1000
    assert engine.stats().log_bytes >= 10_000
    flush(engine)
    engine.maintain()
    assert engine.accepts_writes()
    engine.close()
