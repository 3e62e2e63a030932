"""When the functions of a simulated test start, and which keys a pause outlasts."""

import re
import threading
import time

import pytest

import kvctl
from tests.support.redis_programs import search, store
from tests.support.simulated import simulate

pytest.importorskip("fakeredis")
pytest.importorskip("lupa")
pytestmark = pytest.mark.slow

LONG_PAUSE = r"pauses for (1[3-9]|[2-9]\d|\d{3})[\d.]*s"
"""A pause of 13 seconds or more, which only an expiry can cause."""


def report_of(*functions, **options):
    with pytest.raises(AssertionError) as failure:
        simulate(*functions, **{"redis": True, "runs": 200, **options})
    return failure.value.__notes__[0]


def busy(count=150):
    for _ in range(count):
        store.get("other")


def transfer(before=lambda: busy(14)):
    before()
    store.decr("a")
    store.incr("b")


def audit():
    assert sum(int(balance or 0) for balance in store.mget("a", "b")) == 0


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize(
    ("first", "limit_s"),
    [(busy, 0.1), (lambda: time.sleep(30), 0.1), (lambda: time.sleep(0.04) or busy(), 0.02)],
)
def test_a_late_start_is_brief_and_precedes_the_end_of_a_sleep(first, limit_s):
    @kvctl.simulate(redis=True, faults=[], runs=1, replay="0 2:after:140")
    def test(sim):
        store.ping()
        starts = sim.run(lambda: (time.monotonic(), first())[0], time.monotonic)
        delays_s.append(starts[1].value - starts[0].value)

    delays_s = []
    test()
    assert 0.01 <= delays_s[0] <= limit_s + 1e-6


def test_an_idle_thread_does_not_hide_a_race():
    def start_idle_thread():
        threading.Thread(target=threading.Event().wait, args=(30,), daemon=True).start()
        busy(20)

    assert "no faults" in report_of(lambda: transfer(start_idle_thread), audit, faults=[])


@pytest.mark.ci
def test_a_pause_reaches_a_point_that_is_too_late_for_a_start():
    def poll():
        for _ in range(4):
            store.get("other")
            time.sleep(0.5)

    functions = lambda: transfer(poll), audit
    report = report_of(*functions, faults=["app-pause"])
    assert re.search(r"audit pauses for [12]", report)
    assert "The replayed run" in report_of(*functions, replay=report.split('"')[-2], runs=1)


@pytest.mark.ci
@pytest.mark.parametrize("server", [True, "gateway"])
def test_a_pause_spares_a_plain_key_of_the_function(server):
    def use():
        store.get("settings")
        store.pipeline().incr("k").expire("k", 120).execute()
        store.get("settings")
        assert store.get("k")

    @kvctl.simulate(redis=server, faults=["app-pause"], runs=15)
    def test(sim):
        store.set("settings", 1, ex=200)
        sim.run(use)

    test()


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize(
    "acquire",
    [
        lambda: store.setnx("lock", 1) and store.expire("lock", 60),
        lambda: store.eval("return redis.call('set', KEYS[1], 1, 'nx', 'ex', 60)", 1, "lock"),
        lambda: store.eval(
            "return not redis.call('get', KEYS[1]) and redis.call('setex', KEYS[1], 60, 1)",
            *(1, "lock"),
        ),
    ],
    ids=["SETNX", "script with NX", "script with a check"],
)
def test_a_pause_outlasts_a_lease_however_it_was_taken(acquire):
    def work():
        if acquire():
            time.sleep(1)
            assert store.get("lock")

    assert re.search(LONG_PAUSE, report_of(work, work, faults=["app-pause"]))


@pytest.mark.ci
def test_a_report_does_not_suggest_the_limit_that_would_hide_its_bug():
    report = search("expired_between_reads")
    assert re.search(LONG_PAUSE, report)
    assert "pause_s_max" not in report
    assert search("expired_between_reads", pause_s_max=12, runs=40) is None


def test_a_race_with_the_expiry_of_an_own_key_is_found_once_it_has_been_read():
    def count():
        store.set("n", 0, ex=60)
        if store.exists("n"):
            store.incr("n")
        assert store.ttl("n") != -1

    assert "INCRBY n 1 -> 1" in report_of(count, faults=["app-pause"], pause_s_max=300)


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize("other_ttl_s", [80, 100, 130])
def test_a_function_may_rely_on_its_own_keys_however_often_it_reads_them(other_ttl_s):
    def use():
        store.get("hint")
        store.set("k", 1, ex=100)
        assert store.get("k")
        store.set("other", 1, ex=other_ttl_s)
        store.get("k")
        assert store.get("other") and store.get("other")

    @kvctl.simulate(redis=True, faults=["app-pause"], runs=25)
    def test(sim):
        store.set("hint", 1, ex=20)
        sim.run(use)

    test()


@pytest.mark.ci
def test_an_explicit_limit_lets_pauses_outlast_a_key_that_the_test_relies_on():
    def use():
        store.set("k", 1, ex=60)
        assert store.get("k") and store.get("k")

    simulate(use, redis=True, faults=["app-pause"], runs=25)
    assert "GET k -> nil" in report_of(use, faults=["app-pause"], pause_s_max=300)


def count_after_creating():
    if not store.exists("n"):
        store.set("n", 0, ex=60)
    store.incr("n")
    assert store.ttl("n") != -1


def greet_after_another_write():
    store.set("seen", 1, ex=30)
    assert not store.exists("session") or store.get("session")


@pytest.mark.ci
@pytest.mark.parametrize("function", [count_after_creating, greet_after_another_write])
def test_an_explicit_limit_spares_no_key(function):
    @kvctl.simulate(redis=True, faults=["app-pause"], pause_s_max=300)
    def test(sim):
        store.set("session", "ann", ex=60)
        sim.run(function)

    with pytest.raises(AssertionError, match=LONG_PAUSE):
        test()


def test_a_pause_past_a_lease_spares_a_key_that_expires_soon_afterward():
    def work():
        store.set("lock", 1, nx=True, ex=30)
        store.set("n", 1)
        assert store.get("settings")
        return store.exists("lock")

    @kvctl.simulate(redis=True, faults=["app-pause"], runs=25)
    def test(sim):
        store.set("earlier", 1, ex=20)
        store.set("settings", 1, ex=60)
        held.extend(outcome.value for outcome in sim.run(work))

    held = []
    test()
    assert set(held) == {0, 1}


def test_a_long_pause_is_shortened_if_it_need_not_be_long():
    def work():
        store.set("lock", 1, nx=True, ex=200)
        started_s = time.monotonic()
        store.get("lock")
        assert time.monotonic() - started_s < 10

    report = report_of(work, faults=["app-pause"])
    assert "pauses for 12s" in report
    assert "pause_s_max" not in report


def test_the_limit_applies_to_ordinary_pauses():
    def measure():
        store.get("k")
        return time.monotonic()

    outcomes = simulate(measure, redis=True, faults=["app-pause"], pause_s_max=0.5, runs=30)
    assert 0.5 < max(outcome.value for outcome in outcomes) < 1
