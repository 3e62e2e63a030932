"""Tests for the keys that a cleanup of all runs must spare."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.bench import cleanup
from kvctl.bench.cleanup import Spared, new_run_id, remove_keys
from kvctl.bench.run_lock import is_running, marked_as_running
from kvctl.bench.workload import WorkloadClient, WorkloadOptions
from kvctl.sim.cluster import SimulatedCluster
from kvctl.sim.driver import Driver

RUNNING, DECIMAL, FINISHED = 0xABCDE, 0x20270104, 0xFFFFF


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))
    return tmp_path / "home"


def test_a_cleanup_spares_a_running_benchmark_and_counters_that_may_be_the_users() -> None:
    with Driver(SimulatedCluster(1, r=1, w=1, partitions=8), 0) as driver:
        client, spared = driver.client("bench"), {}

        def remaining_runs() -> set[int]:
            return {int(record.text.split("/")[1], 16) for record in client.scan()}

        for run in (RUNNING, DECIMAL, FINISHED):
            for number in range(2):
                client.increment(f"bench/{run:x}/1/{number}")
        values = WorkloadOptions(keys=2, in_flight=1, run=0x123456)
        WorkloadClient(client, values, 1, clock=driver.monotonic).preload()
        with marked_as_running(RUNNING):
            assert remove_keys(client, on_spared=spared.__setitem__) == 4
            assert spared == {Spared.RUNNING: ["abcde"], Spared.AMBIGUOUS: ["20270104"]}
            assert remove_keys(client) == 0
            assert remaining_runs() == {RUNNING, DECIMAL}
            assert remove_keys(client, DECIMAL, check_values=True) == 2
        assert remove_keys(client) == 2
        assert remaining_runs() == set()


def test_a_new_run_id_cannot_be_mistaken_for_a_number(monkeypatch: pytest.MonkeyPatch) -> None:
    randrange = Mock(side_effect=[DECIMAL, FINISHED])
    monkeypatch.setattr(cleanup.SystemRandom, "randrange", randrange)
    assert new_run_id() == FINISHED
    randrange.assert_called_with(0x10000, 0x1_0000_0000)  # It has five to eight digits.


def test_no_lock_file_outlasts_its_run(home: Path) -> None:
    with marked_as_running(RUNNING):
        [path] = home.iterdir()
        assert (is_running(RUNNING), is_running(FINISHED)) == (True, False)
    assert not path.exists()
    path.touch()  # A killed run leaves its file.
    assert (is_running(RUNNING), path.exists()) == (False, False)


def test_a_run_needs_no_usable_home_directory(home: Path) -> None:
    home.touch()
    with marked_as_running(RUNNING):
        assert not is_running(RUNNING)
