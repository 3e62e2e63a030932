"""The rows that a shortened timeline keeps."""

import pytest

import kvctl
from tests.support.redis_programs import store

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow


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
