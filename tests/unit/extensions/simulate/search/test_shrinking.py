"""Faults stay on their requests when the faults before them, and their retries, are removed."""

import time
from contextlib import suppress

import pytest
import redis

import kvctl
from kvctl.extensions.simulate.faults.schedule import parse_schedule
from kvctl.extensions.simulate.search import searcher
from tests.support.redis_programs import store

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow


def retry(command, *arguments):
    while True:
        with suppress(redis.ConnectionError, redis.TimeoutError):
            return command(*arguments)
        time.sleep(1)


def flag_is_cleared(sim):
    def work():
        for number in range(20):
            retry(store.incr, f"before:{number}")
        retry(store.set, "busy", 1)
        retry(store.delete, "busy")
        for number in range(20):
            retry(store.incr, f"after:{number}")

    sim.run(work)
    assert not store.exists("busy")


def state_is_idle(sim):
    """All of the writes have the same line, command and key."""

    def work():
        for state in "idle", "idle", "idle", "busy", "idle", "idle":
            retry(store.set, "state", state)

    sim.run(work)
    assert store.get("state") != b"busy"


def reported_faults(test, **options):
    with pytest.raises(AssertionError, match=r"Run \d+ of \d+ failed") as failure:
        kvctl.simulate(redis=True, **options)(test)()
    replay = failure.value.__notes__[0].split('"')[-2]
    return [str(fault) for fault in parse_schedule(replay, ()).faults]


@pytest.mark.parametrize(
    ("test", "drawn", "shrunk"),
    [
        (flag_is_cleared, "1.2:lost-reply 1.24:app-crash", "1.22:app-crash"),
        (flag_is_cleared, "1.21:lost-reply 1.22:app-crash", "1.22:app-crash"),
        (flag_is_cleared, "1.21:lost-reply 1.23:app-crash", "1.21:app-crash:1s"),
        (flag_is_cleared, "1.22:lost-request 1.24:app-crash", "1.22:app-crash"),
        (state_is_idle, "1.1:lost-request 1.7:app-crash", "1.5:app-crash"),
        (state_is_idle, "1.1:outage:12s:error 1.27:app-crash", "1.5:app-crash"),
        (state_is_idle, "1.1:outage:12s:+0.0001s:error 1.27:app-crash", "1.5:app-crash"),
    ],
)
def test_a_crash_is_reported_without_the_faults_that_only_moved_it(
    test, drawn, shrunk, monkeypatch
):
    monkeypatch.setattr(searcher, "RandomSchedule", lambda *_: parse_schedule(f"0 {drawn}", ()))
    assert reported_faults(test, runs=1) == [shrunk]


@pytest.mark.ci
def test_the_random_search_does_not_excuse_a_crash_as_an_outage():
    (fault,) = reported_faults(flag_is_cleared, seed=3)
    assert "app-crash" in fault
