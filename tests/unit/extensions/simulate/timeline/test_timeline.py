"""The layout of a timeline, and the rows that a shortened one keeps."""

import time

import pytest

import kvctl
from tests.support.redis_programs import store
from tests.support.restart_programs import replay

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow


@pytest.mark.sample("test-5", "function-5", "test-12")
@pytest.mark.parametrize("count", [5, 12])
@pytest.mark.parametrize("checker", ["test", "function"])
def test_a_timeline_shows_the_odd_one_among_the_final_reads(count, checker):
    others = [f"k{number}" for number in range(count)]

    def count_visit():
        for key in others:
            store.get(key)
        if store.exists("n"):
            store.incr("n")
        for key in others:
            store.get(key)

    def check():
        assert -1 not in [store.ttl(key) for key in ["n", *others]]

    @kvctl.simulate(redis=True, faults=["app-pause"])
    def test(sim):
        store.set("n", 0, ex=5)
        for number, key in enumerate(others):
            store.set(key, 0, ex=1000 + number)
        sim.run(count_visit)
        if checker == "test":
            check()
        else:
            sim.run(check)

    with pytest.raises(AssertionError) as failure:
        test()
    timeline = failure.value.__notes__[0]
    assert "TTL n -> -1" in timeline
    assert "INCRBY n 1 -> 1" in timeline
    assert len(timeline.splitlines()) < 45


@pytest.mark.parametrize("seconds", [0, 120, 86_400])
def test_a_row_number_is_separate_from_its_time(seconds):
    def test(sim):
        time.sleep(seconds)
        sim.run(lambda: store.set("k", 1))

    _, timeline = replay("1.1:redis-failover:1lost", test)
    number, time_s, *_ = timeline.splitlines()[1].split()
    assert (number, time_s.partition(".")[0]) == ("1", str(seconds))
