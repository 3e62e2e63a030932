"""Tests for GC scheduling, the boot ID and process statistics."""

import gc
import weakref
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl_node.runtime import boot_id, process_stats, python_gc
from kvctl_node.runtime.boot_id import read_boot_id
from kvctl_node.runtime.python_gc import GcScheduler


class ReferenceCycle:
    """An object that only the cyclic garbage collector can free."""

    def __init__(self) -> None:
        self.self = self


@pytest.fixture
def schedule() -> Iterator[GcScheduler]:
    scheduler = GcScheduler()
    scheduler.begin()
    yield scheduler
    scheduler.end()
    assert gc.isenabled()


def make_garbage() -> weakref.ref[ReferenceCycle]:
    return weakref.ref(ReferenceCycle())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("idle", "new_objects"),
    [(True, python_gc.IDLE_OBJECTS_MIN), (False, python_gc.BUSY_OBJECTS_MAX)],
)
def test_gc_runs_between_turns_after_enough_allocations(
    schedule: GcScheduler, idle: bool, new_objects: int
) -> None:
    cycle = make_garbage()
    schedule.after_turn(idle=idle)
    assert cycle() is not None
    kept = [[] for _ in range(new_objects)]
    assert cycle() is not None, "GC must not run during a turn"
    schedule.after_turn(idle=idle)
    assert kept
    assert cycle() is None


def test_missing_boot_id_makes_every_start_a_new_boot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert read_boot_id() == read_boot_id()
    monkeypatch.setattr(boot_id.sys, "platform", "plan9")
    monkeypatch.setattr(boot_id, "_LINUX_BOOT_ID", tmp_path / "missing")
    assert read_boot_id() != read_boot_id()


def test_resident_memory_falls_back_to_peak_without_procfs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    current = process_stats.resident_bytes()
    monkeypatch.setattr(process_stats, "_STATM", tmp_path / "missing")
    peak = process_stats.resident_bytes()
    assert current > 1_000_000
    assert current / 4 < peak < current * 64
