"""Tests of when flushes and compactions pause for clients, and for how long."""

import math
import random
from itertools import count
from pathlib import Path

import pytest
from msgspec.structs import replace

from kvctl_node.config import StorageConfig
from kvctl_node.storage import step_pacer
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.maintenance import COMPACTION_BACKLOG_FACTOR
from kvctl_node.storage.step_pacer import PAUSE_MAX_S, StepPacer
from tests.support.waiting import attempts
from tests.unit.node.storage.stores import fill, flush, has_records, open_engine, write_tables

CONFIG = StorageConfig(memtable_bytes=64 * 1024, durability="os")
BUSY, IDLE = math.inf, -math.inf


class FakeTime:
    """A clock that only sleeping advances, unless each reading takes `tick_s`."""

    def __init__(self) -> None:
        self.now_s = self.tick_s = self.oversleep_s = 0.0
        self.sleeps: list[float] = []

    def monotonic(self) -> float:
        self.now_s += self.tick_s
        return self.now_s

    def sleep(self, seconds: float) -> None:
        self.sleeps.append(seconds)
        self.now_s += seconds + self.oversleep_s


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> FakeTime:
    monkeypatch.setattr(step_pacer, "time", fake := FakeTime())
    return fake


def run_job(clock: FakeTime, steps_s: list[float], until_s: float) -> float:
    """Return how long a job with these steps takes."""
    pacer, began_s = StepPacer(), clock.now_s
    pacer.until_s = until_s
    pacer.begin()
    for step_s in steps_s:
        clock.now_s += step_s
        pacer.after_step()
    return clock.now_s - began_s


@pytest.mark.parametrize("oversleep_s", [0, 0.0001, 0.01])
def test_a_paced_job_takes_three_times_as_long_however_late_it_wakes(clock, oversleep_s):
    rng = random.Random(1)
    steps_s = [rng.uniform(0.0001, 0.005) for _ in range(1000)]
    clock.now_s, clock.oversleep_s = 100.0, oversleep_s
    assert run_job(clock, steps_s, BUSY) == pytest.approx(3 * sum(steps_s), abs=oversleep_s + 1e-6)


def test_pacing_ends_when_the_clients_leave(clock):
    run_job(clock, [0.01] * 100, until_s=0.05)
    assert clock.sleeps == pytest.approx([0.02, 0.02])


def test_a_stalled_step_does_not_earn_a_long_pause(clock):
    run_job(clock, [60.0], BUSY)
    assert clock.sleeps == [PAUSE_MAX_S]


def pauses_until(clock, engine: SqliteStorageEngine, is_done, clients_until_s=BUSY) -> bool:
    """Run maintenance until a job is done, and return whether it paused."""
    clock.tick_s = 0.001
    for _ in attempts(lambda: f"the job to end: {engine.stats()}"):
        engine.maintain(clients_until_s)
        if is_done():
            break
    return bool(clock.sleeps)


@pytest.mark.parametrize(
    ("settings", "later_share", "clients_until_s", "is_paced"),
    [
        ({}, 0, BUSY, True),
        ({}, 0.4, BUSY, True),
        ({"frozen_memtables_max": 3}, 0, BUSY, True),
        ({}, 0, IDLE, False),
        ({}, 0.6, BUSY, False),
        ({}, 1.1, BUSY, False),
        ({"frozen_memtables_max": 2}, 0, BUSY, False),
        ({"database_bytes_max": 10**9}, 0, BUSY, False),
        ({"disk_reserve_bytes": 2**62}, 0, BUSY, False),
    ],
)
def test_a_flush_pauses_only_for_clients_and_far_from_a_backlog(
    tmp_path: Path, clock, settings, later_share, clients_until_s, is_paced
):
    engine = open_engine(tmp_path, replace(CONFIG, **settings))
    for number in count():
        fill(engine, [number])
        if engine.maintenance.frozen:
            break
    fill(engine, range(1000, 1000 + round(later_share * number)))
    has_flushed = lambda: engine.maintenance.flushes  # noqa: E731
    assert pauses_until(clock, engine, has_flushed, clients_until_s) == is_paced
    assert has_records(engine, range(number))
    engine.close()


@pytest.mark.parametrize(
    ("tables", "clients_until_s", "is_paced"),
    [(2, BUSY, True), (2, IDLE, False), (2 * COMPACTION_BACKLOG_FACTOR, BUSY, False)],
)
def test_a_compaction_pauses_only_for_clients_and_below_the_backlog(
    tmp_path: Path, clock, tables, clients_until_s, is_paced
):
    engine = open_engine(tmp_path, replace(CONFIG, compaction_fanout=100))
    for number in range(tables):
        fill(engine, [number])
        flush(engine)
    engine.close()
    engine = open_engine(tmp_path, replace(CONFIG, compaction_fanout=2))
    has_compacted = lambda: engine.maintenance.compactions  # noqa: E731
    assert pauses_until(clock, engine, has_compacted, clients_until_s) == is_paced
    assert has_records(engine, range(tables))
    engine.close()


def test_neither_a_rewrite_nor_a_compaction_beside_it_pauses(tmp_path: Path, clock):
    write_tables(tmp_path, range(5), range(5, 10), range(10, 15))
    engine = open_engine(tmp_path, CONFIG)
    engine.tables.newest_first[-1].quarantine("a read failed")
    compaction = engine.maintenance._compaction_pacer
    engine.maintenance.pace(BUSY, flush_can_wait=True)
    assert compaction.until_s == IDLE
    assert not pauses_until(clock, engine, lambda: not engine.tables.quarantined_tables())
    engine.close()
