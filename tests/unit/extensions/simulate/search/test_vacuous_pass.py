"""Searches in which no fault can strike a request, because no function sends one."""

import time

import pytest

import kvctl
from kvctl.extensions.simulate.notes import collected_notes
from tests.support.redis_programs import store
from tests.support.simulated import simulate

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


def test_functions_that_use_a_fake_get_a_warning_although_the_test_sends_a_request():
    with pytest.warns(RuntimeWarning, match="fakeredis"):
        search_after_a_ping(fakeredis.FakeRedis())
    search_after_a_ping(fakeredis.FakeRedis(), faults=[])
    search_after_a_ping(store)


@pytest.mark.parametrize(("faults", "count"), [(None, 1), ([], 0)])
def test_a_cluster_test_without_any_request_gets_only_a_note(faults, count):
    with collected_notes() as notes:
        simulate(lambda: time.sleep(1), faults=faults)
    assert len(notes) == count
