"""The systematic search that follows the random runs, and the summary of what it covered."""

import re
import subprocess
import sys
from contextlib import suppress

import pytest

import kvctl
from kvctl.extensions.simulate import notes
from tests.support import window_programs
from tests.support.redis_programs import PORT, store
from tests.support.simulated import simulate

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow


def count(times):
    for _ in range(times):
        store.incr("n")


def coverage_of(*functions, **options):
    with notes.collected_coverage() as lines:
        simulate(*functions, **{"redis": True, **options})
    return lines[0].tried


def flag_is_cleared(sim):
    def work():
        count(20)
        store.set("busy", 1)
        store.delete("busy")
        count(20)

    sim.run(work)
    assert not store.exists("busy")


def test_a_small_budget_goes_to_distinct_writes_and_its_failure_replays():
    with pytest.raises(AssertionError, match=r"systematic search failed with 1 fault") as failure:
        kvctl.simulate(redis=True, runs=10, seed=3)(flag_is_cleared)()
    replay = failure.value.__notes__[0].split('"')[-2]
    with pytest.raises(AssertionError, match="The replayed run"):
        kvctl.simulate(redis=True, runs=1, replay=replay)(flag_is_cleared)()


def test_a_subcommand_decides_whether_a_command_is_a_write():
    def create_group():
        store.xgroup_create("jobs", "workers", mkstream=True)
        store.xinfo_groups("jobs")

    assert "crashed at 1 of 1 write" in coverage_of(create_group, runs=4, faults=["app-crash"])


@pytest.mark.long
@pytest.mark.parametrize("seed", range(100))
def test_the_default_search_finds_a_planted_window(seed):
    with pytest.raises(AssertionError, match="failed with"):
        window_programs.search(seed)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(6))
def test_a_program_without_its_window_passes(seed):
    window_programs.search(seed, is_fixed=True)


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        (["lost-reply"], [4, 4, 4]),
        (["app-crash"], [0, 1, 2, 1, 2]),  # The last two crash just after their writes.
        (["lost-request"], []),
    ],
)
def test_each_write_gets_the_enabled_faults_within_the_budget(faults, expected):
    @kvctl.simulate(redis=True, runs=10, faults=faults)
    def test(sim):
        sim.run(lambda: (store.get("n"), count(3)))
        totals.append(int(store.get("n") or 0))

    totals = []
    test()
    assert totals[11:] == expected  # The first run is repeated.


def test_the_suggested_number_of_runs_is_the_least_that_covers_every_write():
    def shares(runs):
        line = coverage_of(lambda: count(2), lambda: store.set("k", 1), runs=runs)
        return re.findall(r"(\d+) of 3 writes", line), re.findall(r"runs=(\d+)", line)

    assert shares(11) == (["3", "2"], ["12"])
    assert shares(12) == (["3", "3"], [])


@pytest.mark.ci
def test_the_writes_of_kvctls_client_are_covered():
    def write(client):
        client.get("k")
        with suppress(kvctl.IndeterminateError):
            client.put("k", "v")
        client.delete("k")

    assert coverage_of(write, redis=False, runs=8).count("2 of 2 writes") == 2


PROJECT = f"""
import kvctl, redis

store = redis.Redis("127.0.0.1", {PORT})

@kvctl.simulate(redis=True, runs=4)
def test_writes(sim):
    sim.run(lambda: [store.incr("n") for _ in range(3)])
"""


@pytest.mark.ci
@pytest.mark.parametrize(
    ("options", "is_shown"),
    [("-v", True), ("", False), pytest.param("-v -n1", True, marks=pytest.mark.long)],
)
def test_pytest_shows_the_coverage_only_if_verbose(options, is_shown, tmp_path):
    (tmp_path / "test_project.py").write_text(PROJECT)
    command = sys.executable, "-m", "pytest", "-W", "error", *options.split()
    output = subprocess.check_output(command, cwd=tmp_path, text=True)
    assert bool(re.search(r"::test_writes: .*1 of 3 writes.*runs=12", output)) == is_shown
