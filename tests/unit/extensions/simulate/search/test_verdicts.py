"""Every fault that a run injects can fail the test, and a pass names those that it did not try."""

import re
import subprocess
import sys

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

import kvctl
from kvctl.extensions.simulate import notes
from tests.support.redis_programs import PORT
from tests.support.simulated import simulate, write

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow

store = redis.Redis("127.0.0.1", PORT, retry=Retry(NoBackoff(), 7))
"""Only an outage outlasts these retries."""
EXPIRY = "pauses that outlast keys other than leases"


def needs_redis(sim):
    (outcome,) = sim.run(store.ping)
    return not outcome.error


def needs_a_key(sim):
    store.set("session", 1, ex=60)
    (outcome,) = sim.run(lambda: [store.get("session") for _ in range(2)])
    return not outcome.ok or all(outcome.value)


def needs_a_lease(sim):
    def work():
        return store.setnx("lock", 1) and store.expire("lock", 60) and store.get("lock")

    store.set("session", 1, ex=30)  # No pause can outlast the lease and spare this key.
    sim.run(work)
    return store.exists("session")


@pytest.mark.parametrize(
    ("program", "options", "cause"),
    [
        (needs_redis, {}, None),
        (needs_redis, {"faults": ["outage"]}, "outage"),
        (needs_a_key, {"faults": ["app-pause"]}, None),
        (needs_a_key, {"faults": ["app-pause"], "pause_s_max": 300}, "pauses for"),
        (needs_a_lease, {"faults": ["app-pause"]}, "pauses for"),
    ],
)
def test_a_test_passes_only_if_all_of_its_runs_do(program, options, cause):
    @kvctl.simulate(redis=True, runs=30, **options)
    def test(sim):
        results.append(program(sim))
        assert results[-1]

    results = []
    if cause:
        with pytest.raises(AssertionError, match=f"FAULT.*{cause}"):
            test()
    else:
        test()
        assert all(results)


@pytest.mark.parametrize(
    ("options", "untried"),
    [
        ({"runs": 40}, ["outage", "redis-restart", "redis-failover", EXPIRY]),
        ({"runs": 40, "pause_s_max": 300}, ["outage", "redis-restart", "redis-failover"]),
        (
            {"runs": 100, "faults": "lost-request lost-reply outage redis-restart redis-failover"},
            ["app-pause", "app-crash"],
        ),
        (
            {"runs": 1, "redis": False, "nodes": 1, "replay": "0 1.1:app-crash"},
            ["lost-request", "lost-reply", "node-crash", "app-pause"],
        ),
    ],
)
def test_a_pass_names_the_faults_that_no_run_had(options, untried):
    function = (
        (lambda: (store.get("k"), store.set("k", 1))) if options.get("redis", True) else write
    )
    with notes.collected_coverage() as searches:
        simulate(function, **{"redis": True, **options})
    assert [coverage.untried for coverage in searches] == [untried]


PROJECT = f"""
import logging, kvctl, pytest, redis

store = redis.Redis("127.0.0.1", {PORT})

@pytest.mark.parametrize("case", ["first", "second"])
@kvctl.simulate(redis=True, runs=15)
def test_noted(sim, case):
    sim.run(lambda: store.wait(1, 0))

@kvctl.simulate(redis=True, runs=1, notes=False)
def test_silenced(sim):
    sim.run(lambda: store.wait(1, 0))

@kvctl.simulate(redis=True, faults=["app-crash"])
def test_noisy(sim):
    print("banner\\n" * 20)
    logging.warning("started\\n" * 20)
    assert sim.run(store.ping)[0].ok
"""


@pytest.mark.ci
@pytest.mark.parametrize("workers", ["0", pytest.param("1", marks=pytest.mark.long)])
def test_pytest_lists_the_notes_and_gaps_and_shows_the_output_of_one_run(workers, tmp_path):
    (tmp_path / "test_project.py").write_text(PROJECT)
    command = sys.executable, "-m", "pytest", "-W", "error", "-n", workers
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "1 failed, 3 passed" in result.stdout
    assert re.search(r"did not try: .*outage \(3 tests\)", result.stdout)
    assert "::test_noted[first] (and 1 more with the same note)\n" in result.stdout
    assert result.stdout.count("WAIT returned 0") == 1
    assert result.stdout.count("banner\n") == result.stdout.count("started\n") == 20
