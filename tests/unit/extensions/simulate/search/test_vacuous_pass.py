"""Searches in which no fault can strike, or in which a function never returns."""

import time

import pytest

import kvctl
from tests.support.redis_programs import store
from tests.support.simulated import simulate, write

fakeredis = pytest.importorskip("fakeredis")
pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("error"),
    pytest.mark.usefixtures("no_earlier_garbage"),
]


def search_after_a_ping(client, **options):
    @kvctl.simulate(redis=True, runs=3, **options)
    def test(sim):
        store.ping()
        sim.run(lambda: client.set("k", 1))

    test()


def test_functions_that_use_a_fake_fail_although_the_test_sends_a_request():
    with pytest.raises(kvctl.SimulationError, match="fakeredis"):
        search_after_a_ping(fakeredis.FakeRedis())
    search_after_a_ping(fakeredis.FakeRedis(), faults=[])
    search_after_a_ping(store)


@pytest.mark.parametrize(
    ("function", "faults"),
    [
        (lambda: time.sleep(1), None),
        (lambda: time.sleep(1), ["app-crash", "lost-reply"]),
        (lambda: None, ["app-crash"]),
    ],
)
def test_faults_that_have_nothing_to_strike_fail_the_test(function, faults):
    with pytest.raises(kvctl.SimulationError, match="no fault could strike") as failure:
        simulate(function, faults=faults)
    assert "faults=[]" in failure.value.hint


@pytest.mark.parametrize("faults", [[], ["app-pause", "app-crash"]])
def test_a_function_that_only_sleeps_needs_no_other_faults(faults):
    assert simulate(lambda: time.sleep(1), faults=faults)[0].ok


def test_a_partition_needs_two_nodes():
    with pytest.raises(kvctl.InvalidRequestError, match="one node"):
        simulate(write, nodes=1, faults=["partition"])


def unavailable():
    raise kvctl.UnavailableError("down")


def test_a_function_that_never_returns_fails_the_test():
    with pytest.raises(kvctl.SimulationError, match="unavailable never returned"):
        simulate(unavailable, write)


def test_an_earlier_function_of_the_same_name_does_not_hide_it():
    @kvctl.simulate(runs=1)
    def test(sim):
        sim.run(lambda client: client.get("k"))
        sim.run(lambda: unavailable() or 1)

    with pytest.raises(kvctl.SimulationError, match="lambda never returned"):
        test()
