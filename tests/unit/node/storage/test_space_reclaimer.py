"""Tests that the disk space of dropped records is released without a manual compaction."""

from contextlib import closing

import pytest

from kvctl_node.config import StorageConfig
from kvctl_node.storage import space_reclaimer
from tests.unit.node.storage.stores import flush, key_position, open_engine, record, wait_until_idle

CONFIG = StorageConfig(disk_reserve_bytes=0)
KEYS = 200
VALUE_BYTES = 10_000


@pytest.fixture(autouse=True)
def no_pause(monkeypatch):
    monkeypatch.setattr(space_reclaimer, "PAUSE_S", 0.0)


def put_all(engine):
    for number in range(KEYS):
        engine.put(*key_position(number), record(number, VALUE_BYTES))
    engine.commit()


def drop(engine, count):
    for number in range(count):
        engine.drop(*key_position(number))
    engine.commit()


def run_maintenance(engine):
    """Run enough turns for every step of a reclaim, letting each background job finish."""
    for _ in range(6):
        engine.maintain()
        engine.commit()
        wait_until_idle(engine)
    engine.check_invariants()


def disk_bytes(directory):
    return sum(path.stat().st_size for path in directory.rglob("*.sqlite*"))


def stored_numbers(engine):
    return [number for number in range(KEYS) if engine.get(*key_position(number)) is not None]


@pytest.mark.parametrize("is_flushed", [False, True])
def test_dropped_records_leave_the_disk(tmp_path, is_flushed):
    with closing(open_engine(tmp_path, CONFIG)) as engine:
        put_all(engine)
        if is_flushed:
            flush(engine)
        drop(engine, KEYS - 5)
        run_maintenance(engine)
        assert engine.stats().keys_estimate == 5, "no removal marker is left"
        assert disk_bytes(tmp_path) < KEYS * VALUE_BYTES / 10
    with closing(open_engine(tmp_path, CONFIG)) as engine:
        assert not engine.stale_disk_reason
        assert stored_numbers(engine) == list(range(KEYS - 5, KEYS))


def test_a_store_with_few_dropped_records_is_not_rewritten(tmp_path):
    with closing(open_engine(tmp_path, CONFIG)) as engine:
        put_all(engine)
        flush(engine)
        drop(engine, KEYS // 5)
        run_maintenance(engine)
        assert (engine.stats().flushes, engine.stats().compactions) == (1, 0)


def test_a_reclaim_resumes_after_a_restart_and_runs_once(tmp_path):
    with closing(open_engine(tmp_path, CONFIG)) as engine:
        put_all(engine)
        flush(engine)
        drop(engine, KEYS // 2)
        engine.maintain()
        engine.commit()
    with closing(open_engine(tmp_path, CONFIG)) as engine:
        run_maintenance(engine)
        assert engine.stats().keys_estimate == KEYS // 2
        put_all(engine)
        run_maintenance(engine)
        assert engine.stats().compactions == 1


def test_a_reclaim_waits_for_enough_free_space(tmp_path):
    free = [KEYS * VALUE_BYTES // 2]
    with closing(open_engine(tmp_path, CONFIG, free_bytes=lambda: free[0])) as engine:
        put_all(engine)
        flush(engine)
        drop(engine, KEYS)
        run_maintenance(engine)
        assert (engine.stats().compactions, engine.stats().background_error) == (0, "")
        free[0] *= 4
        run_maintenance(engine)
        assert engine.stats().keys_estimate == 0
