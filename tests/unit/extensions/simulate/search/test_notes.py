"""Failures that are only notes, and how pytest reports a simulated test."""

import asyncio
import re
import subprocess
import sys
from contextlib import suppress

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

import kvctl
from tests.support.redis_programs import PORT

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow

store = redis.Redis("127.0.0.1", PORT, retry=Retry(NoBackoff(), 7))
"""Only an outage outlasts these retries."""


class UnavailableError(Exception):
    pass


@pytest.fixture
def search(monkeypatch, capsys):
    """Return a function that runs a test as if outside pytest, and returns its notes."""
    with suppress(ImportError):
        monkeypatch.setattr("kvctl.extensions.simulate.notes._collectors", [])

    def run(test, **options):
        kvctl.simulate(**{"redis": True, "runs": 15, **options})(test)()
        return capsys.readouterr().err

    return run


def options_in(note):
    """Return the arguments that replay a note's failure, and those that make it fail the test."""
    return [eval(f"dict({text})") for text in re.findall(r"add[^:]*: (.*)", note)]


def read(handle):
    try:
        return store.get("k")
    except redis.ConnectionError as error:
        return handle(error)


def read_and_raise_later():
    if error := read(lambda error: error):
        raise RuntimeError(error)


def raise_in_handler(error):
    raise RuntimeError


def raise_from(error):
    raise RuntimeError from error


def read_or_raise(error_type):
    if read(lambda error: True):
        raise error_type


def no_crash_means_success(sim):
    (outcome,) = sim.run(store.ping)
    assert outcome.crashed or outcome.value


def session_is_read(sim):
    store.set("session", 1, ex=60)
    (outcome,) = sim.run(lambda: int(store.get("session")) if store.exists("session") else 0)
    assert not outcome.ok or outcome.value == 1


@pytest.mark.ci
def test_a_failure_that_needs_an_unlisted_outage_is_one_note(search):
    note = search(no_crash_means_success)
    assert re.search(r"no_crash_means_success:\n.*\n.*test_notes.py:\d+: AssertionError", note)
    replay, listed = options_in(note)
    for options in replay, listed, {"replay": "0 9.9:outage:1s"}:
        with pytest.raises(AssertionError, match=r"FAULT.*outage"):
            search(no_crash_means_success, **options)


@pytest.mark.sample(every=7, ci="all")
@pytest.mark.parametrize(
    "function",
    [
        lambda: read(raise_from),
        lambda: read(raise_in_handler),
        read_and_raise_later,
        lambda: read(lambda error: sys.exit(1)),
        lambda: read_or_raise(UnavailableError),
        lambda: read_or_raise(AssertionError),
        lambda: read(lambda error: True) and pytest.fail("unavailable"),
    ],
    ids=["cause", "context", "argument", "exit", "own class", "assertion", "pytest.fail"],
)
def test_an_assertion_or_a_wrapped_connection_error_is_a_note(search, function):
    assert ":outage:" in search(lambda sim: sim.run(function))


def test_an_error_in_the_tests_own_checks_is_a_note(search):
    def test(sim):
        (outcome,) = sim.run(store.ping)
        assert outcome.crashed or int(outcome.value)

    assert "TypeError" in search(test)


def test_a_crash_inside_an_error_handler_fails_the_test(search):
    with pytest.raises(AttributeError, match="outage"):
        search(lambda sim: sim.run(lambda: read(lambda error: error.message)))


def test_a_built_in_error_that_wraps_nothing_fails_the_test(search):
    with pytest.raises(ValueError, match="outage"):
        search(lambda sim: sim.run(lambda: read_or_raise(ValueError)))


def test_the_search_goes_on_after_a_note(search, capsys):
    def test(sim):
        (outcome,) = sim.run(store.ping)
        errors.append(outcome.error)
        assert not outcome.error
        assert not (any(errors) and outcome.crashed), "found later"

    errors = []
    with pytest.raises(AssertionError, match=r"^found later"):
        search(test, runs=200)
    assert ":outage:" in capsys.readouterr().err


@pytest.mark.ci
def test_a_failure_that_the_control_run_discards_is_a_note(search):
    note = search(session_is_read, faults=["app-pause"])
    assert re.search(r"test_notes.py:\d+: TypeError", note)
    for options in options_in(note):
        with pytest.raises((TypeError, AssertionError), match="pauses for"):
            search(session_is_read, faults=["app-pause"], **options)
    assert not search(session_is_read, faults=["app-pause"], pause_s_max=12)


def test_a_note_says_how_to_silence_it(search):
    assert "notes=False" in search(no_crash_means_success)
    assert not search(no_crash_means_success, notes=False)


PROJECT = f"""
import logging, kvctl, pytest, redis

store = redis.Redis("127.0.0.1", {PORT})

@kvctl.simulate(redis=True, runs=15)
def test_noted(sim):
    assert not sim.run(store.ping)[0].error

@pytest.mark.parametrize("reason", ["same-1", "other", "same-2"])
@kvctl.simulate(redis=True, runs=15)
def test_each(sim, reason):
    if sim.run(store.ping)[0].error:
        raise AssertionError(reason[:4])

@kvctl.simulate(redis=True, faults=["app-crash"])
def test_noisy(sim):
    print("banner\\n" * 20)
    logging.warning("started\\n" * 20)
    assert sim.run(store.ping)[0].ok
"""


@pytest.mark.ci
@pytest.mark.parametrize("workers", ["0", pytest.param("1", marks=pytest.mark.long)])
def test_pytest_lists_the_notes_and_shows_the_output_of_one_run(workers, tmp_path):
    (tmp_path / "test_project.py").write_text(PROJECT)
    command = sys.executable, "-m", "pytest", "-W", "error", "-n", workers
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "1 failed, 4 passed" in result.stdout
    assert result.stdout.count("AssertionError: same") == 1
    assert "::test_each[same-1] (and 1 more with the same note)\n" in result.stdout
    assert "::test_each[other]\n" in result.stdout
    assert re.search(r"notes =+\ntest_project.py::test_noted\n.*\n.*AssertionError", result.stdout)
    assert result.stdout.count("banner\n") == result.stdout.count("started\n") == 20


def test_an_outage_that_skips_the_cleanup_of_a_test_ends_the_search(search):
    results = []

    def test(sim):
        sim.run(lambda: results.append(read(lambda error: "failed open")))
        assert results in ([], [None])
        results.clear()

    assert "search stopped" in search(test, runs=60)
    results.clear()
    assert "search stopped" in search(test, runs=60, notes=False)


@pytest.mark.ci
def test_an_error_in_a_task_group_is_judged_like_any_other(search):
    def in_task_group(error_type):
        async def work():
            read_or_raise(error_type)

        async def main():
            async with asyncio.TaskGroup() as group:
                group.create_task(work())

        return lambda sim: sim.run(main)

    assert ":outage:" in search(in_task_group(UnavailableError))
    with pytest.raises(ExceptionGroup, match="outage"):
        search(in_task_group(ValueError))
