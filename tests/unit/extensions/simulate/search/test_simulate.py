"""`kvctl.simulate`, used as an application's tests use it."""

import functools
import gc
import itertools
import os
import subprocess
import sys
import time
import weakref
from contextlib import suppress

import pytest

import kvctl
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from tests.support.buggy_programs import PROGRAMS, search
from tests.support.simulated import simulate, write


@pytest.mark.ci
@pytest.mark.sample("lost-update", "double-charge")
@pytest.mark.slow
@pytest.mark.parametrize("name", PROGRAMS)
def test_bug_is_found_shrunk_and_replayed_and_its_fix_passes(name) -> None:
    _, *timeline, last = search(name).splitlines()
    assert len(timeline) <= 16
    assert "buggy_programs.py:" in timeline[-1]
    replay = last.split('"')[1]
    assert search(name, replay=replay, runs=1).splitlines()[-1].split() == timeline[-1].split()
    for fault in replay.split()[1:]:
        assert "replayed" not in (search(name, replay=replay.replace(fault, ""), runs=1) or "")
    assert search(name, fixed=True, replay=replay, runs=5) is None


@pytest.mark.slow
def test_a_partition_can_make_a_default_cluster_miss_a_write() -> None:
    def test(sim):
        def write_then_read(client):
            with suppress(kvctl.UnavailableError, kvctl.IndeterminateError):
                client.put("k", "new")
                with kvctl.connect() as reader:
                    assert b"new" in reader.get("k").values, "stale read"

        sim.client().put("k", "old")
        sim.run(write_then_read)

    with pytest.raises(AssertionError, match="stale read"):
        kvctl.simulate(nodes=5, faults=["partition"])(test)()


@pytest.mark.long
def test_reports_do_not_depend_on_the_hash_seed(request) -> None:
    code = "from tests.support.buggy_programs import *; print(*map(search, PROGRAMS))"
    first, second = (
        subprocess.check_output(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": seed},
            cwd=request.config.rootpath,
        )
        for seed in "12"
    )
    assert first == second


@pytest.mark.sample(every=2)
@pytest.mark.parametrize("batched", [False, True])
@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        ("lost-request", (False, True, False)),
        ("lost-reply", (False, True, True)),
        ("app-crash", (True, False, False)),
        ("app-crash:1s", (True, False, True)),
        ("app-pause:6s", (False, False, True)),
    ],
)
def test_outcome_of_each_fault(fault, expected, batched) -> None:
    def write_in_batch(client):
        with client.batch() as batch:
            pending = batch.put("k", "v")
        pending.result()

    @kvctl.simulate(runs=1, replay=f"0 1.1:{fault}")
    def test(sim):
        (outcome,) = sim.run(write_in_batch if batched else write)
        is_unknown = isinstance(outcome.error, kvctl.IndeterminateError)
        seen.append((outcome.crashed, is_unknown, sim.client().get("k").found))

    seen = []
    test()
    assert seen[0] == expected


@pytest.mark.slow
class TestBesidePytestFeatures:
    @pytest.mark.parametrize("fault", ["partition", "node-crash"])
    def test_replicas_have_converged_after_run(self, fault) -> None:
        @kvctl.simulate(r=1, w=1, faults=[fault], runs=12)
        def test(sim):
            outcomes = sim.run(*[lambda client: client.increment("k")] * 3)
            assert not any(outcome.crashed for outcome in outcomes)
            (total,) = {sim.client().get("k", via=node).total for node in ("n1", "n2", "n3")}
            assert total >= sum(outcome.ok for outcome in outcomes)

        test()

    @kvctl.simulate(runs=1, faults=[])
    @pytest.mark.parametrize("value", [7])
    def test_method_gets_fixtures_and_parameters(self, tmp_path, sim, value) -> None:
        assert sim.run(lambda: (value, tmp_path.is_dir()))[0].value == (7, True)


def poll_forever():
    while True:
        with suppress(BaseException):
            time.sleep(0.5)


def spin():
    while True:
        pass


def generator():
    yield


def unavailable():
    raise kvctl.UnavailableError("always")


cached_client = functools.cache(kvctl.connect)
numbers = itertools.count()


@pytest.mark.sample(every=9, ci="all")
@pytest.mark.parametrize(
    ("function", "options", "message"),
    [
        (poll_forever, {"timeout_s": 2}, "poll_forever did not finish within 2 simulated"),
        (poll_forever, {"steps_max": 3}, "within 3 requests"),
        pytest.param(spin, {"stall_s": 1}, "simulator at test_simulate.py", marks=pytest.mark.slow),
        (generator, {}, "generator functions"),
        (lambda: None, {"redis": True}, "sent no Redis command"),
        (unavailable, {}, "never returned"),
        (lambda: write(cached_client()), {}, "outside the run that created it"),
        (lambda client: client.get(str(next(numbers))), {}, "differently on replay"),
        (None, {}, "takes one or more functions"),
    ],
)
def test_code_that_cannot_be_simulated_gets_an_error(function, options, message) -> None:
    with pytest.raises(kvctl.SimulationError, match=message):
        simulate(function, **options)


def test_client_is_passed_only_to_a_parameter_that_expects_it() -> None:
    expecting = lambda kv: kv, lambda kv=None: kv, lambda client=0: client, lambda *all: all[0]
    assert all(isinstance(outcome.value, kvctl.Client) for outcome in simulate(*expecting))
    bound = functools.partial(lambda client: client, client="own")
    outcomes = simulate(lambda dry_run=False: dry_run, lambda n=3: n, bound)
    assert [outcome.value for outcome in outcomes[:3]] == [False, 3, "own"]


def test_client_of_another_cluster_is_refused() -> None:
    other = Driver(SimulatedCluster(partitions=8), 0).client("other")
    with pytest.raises(kvctl.SimulationError, match="client of a real cluster"):
        simulate(lambda: write(other))
    assert not other.get("k").found


def test_other_exceptions_fail_the_test_with_a_short_report() -> None:
    def divide(client):
        return len([client.get(str(number)) for number in range(30)]) / 0

    with pytest.raises(ZeroDivisionError) as failure:
        simulate(divide)
    assert len(failure.value.__notes__[0].splitlines()) == 18


@pytest.mark.parametrize(
    "options",
    [
        {"runs": 0},
        {"network": "off"},
        {"replay": "1@2023-13-01T00:00:00Z"},
        {"nodes": "3"},
        {"faults": ["fire"]},
        {"faults": ["outage"]},
        {"pause_s_max": 0},
        {"replay": "1 1.1:app-crash:+1s"},
        {"replay": "1 1.1:node-crash:1s:n9"},
        {"replay": ""},
        {"replay": "1 1.1:fire"},
        {"replay": "1 1.1:app-crash:1s:takeover"},
    ],
)
def test_invalid_arguments_are_rejected(options) -> None:
    with pytest.raises(kvctl.InvalidRequestError):
        kvctl.simulate(**options)


@pytest.mark.slow
def test_finished_runs_are_freed() -> None:
    clients = weakref.WeakSet()
    simulate(lambda client: (clients.add(client), write(client)), runs=6, faults=["app-crash"])
    gc.collect()
    assert len(clients) <= 1  # The last thread may not have exited yet.


@pytest.mark.slow
def test_a_search_frees_its_runs_as_it_goes_and_restores_the_collector() -> None:
    @kvctl.simulate(nodes=1, runs=20, faults=[])
    def test(sim):
        alive.append(len(simulations))
        simulations.add(sim)
        sim.run(write)

    simulations, alive = weakref.WeakSet(), []
    test()
    assert alive[-1] < 5
    assert gc.isenabled()


@pytest.mark.ci
@pytest.mark.slow
def test_lease_can_expire_before_its_holder_uses_an_external_resource() -> None:
    @kvctl.simulate(linearizable=["lock"], faults=["app-pause"])
    def test(sim):
        def work(client):
            while True:
                with suppress(kvctl.ConditionFailedError):
                    return tokens.append(client.put("lock", "", if_absent=True, ttl_s=1).revision)
                time.sleep(0.5)

        tokens = []
        sim.run(work, work)
        assert tokens == sorted(tokens)

    with pytest.raises(AssertionError):
        test()


@pytest.mark.ci
@pytest.mark.slow
def test_a_timeline_shows_each_request_of_a_batch() -> None:
    def work(client):
        with client.batch() as batch:
            batch.put("a", "1")
            batch.get("b")
            batch.delete("c")
            batch.increment("d", 41)
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError) as failure:
        simulate(work)
    for row in "put('a', '1') -> ok", "get('b') -> not found", "delete('c')", "'d' -> 41":
        assert row in failure.value.__notes__[0]
