"""Time and randomness in simulated tests."""

import asyncio
import pickle
import queue
import random
import secrets
import threading
import time
import uuid
from datetime import UTC, date, datetime
from functools import cache, partial

import msgspec
import pytest

import kvctl
from kvctl.extensions.simulated_cluster.hosts import WALL_START_MS
from tests.support.simulated import simulate, write

START_S = WALL_START_MS / 1000


class Order(msgspec.Struct):
    """As with pydantic, an extension holds the factories and calls them."""

    wall_s: float = msgspec.field(default_factory=time.time)
    monotonic_s: float = msgspec.field(default_factory=time.monotonic)
    created: datetime = msgspec.field(default_factory=datetime.now)

    @staticmethod
    def stamp(now=time.time):
        return now()


back_off = partial(time.sleep, 20)
WALL_CLOCKS = {
    "factory": lambda: Order().wall_s,
    "datetime factory": lambda: datetime.timestamp(Order().created),
    "default argument": Order.stamp,
    "clock_gettime": partial(time.clock_gettime, time.CLOCK_REALTIME),
    "ctime": lambda: time.mktime(time.strptime(time.ctime())),
    "asctime": lambda: time.mktime(time.strptime(time.asctime())),
    "uuid1": lambda: uuid.uuid1().time / 1e7 + datetime(1582, 10, 15, tzinfo=UTC).timestamp(),
    **({"uuid7": lambda: uuid.uuid7().time / 1000} if hasattr(uuid, "uuid7") else {}),
}


def read_wall_clocks():
    return {name: read() for name, read in WALL_CLOCKS.items()}


def test_references_that_predate_the_test_follow_simulated_time() -> None:
    def observe():
        back_off()
        assert read_wall_clocks() == dict.fromkeys(WALL_CLOCKS, pytest.approx(START_S + 20, abs=1))
        assert date.today() == date.fromtimestamp(START_S)
        assert Order().monotonic_s == time.clock_gettime(time.CLOCK_MONOTONIC) < 21
        assert pickle.loads(pickle.dumps(time.monotonic)) is time.monotonic

    before = read_wall_clocks()
    simulate(observe)
    assert all(now_s >= before[name] for name, now_s in read_wall_clocks().items())
    assert time.sleep.__self__ is time


def test_randomness_follows_the_seed_only_inside_a_run() -> None:
    def draw():
        return uuid.uuid1(), uuid.uuid4(), secrets.token_hex(), random.random()

    before = random.getstate()
    first, replayed, second = simulate(draw, runs=2, faults=[])
    assert first == replayed != second
    assert random.getstate() == before


def test_one_time_use_of_entropy_does_not_change_the_replay() -> None:
    @cache
    def secret_key():
        return secrets.token_hex()

    first, replayed = simulate(lambda client: secret_key() and client.get(uuid.uuid4().hex).key)
    assert first == replayed


def test_other_threads_keep_real_time() -> None:
    def read_outside():
        requests.put(None)
        return replies.get()

    requests, replies, before = queue.SimpleQueue(), queue.SimpleQueue(), Order()
    thread = threading.Thread(target=lambda: [replies.put(requests.get() or Order()) for _ in "12"])
    thread.start()
    during = simulate(read_outside)[0].value
    thread.join()
    assert during.wall_s > before.wall_s
    assert during.monotonic_s > before.monotonic_s


@pytest.mark.parametrize(
    ("library", "name"), [("time_machine", "travel"), ("freezegun", "freeze_time")]
)
def test_time_travel_inside_a_run_is_refused(library, name) -> None:
    travel = getattr(pytest.importorskip(library), name)("2030-01-01")
    with pytest.raises(kvctl.SimulationError, match="would stop the simulated clock"):
        kvctl.simulate(runs=1)(travel(lambda sim: sim.run(write)))()


def test_monkeypatched_sleep_affects_neither_later_runs_nor_later_tests() -> None:
    @kvctl.simulate(runs=1, faults=[])
    def test(sim, monkeypatch):
        sleep = time.sleep
        monkeypatch.setattr(time, "sleep", lambda seconds: sleep(seconds / 2))
        sim.run(lambda: time.sleep(4))
        assert round(time.monotonic()) == 2

    with pytest.MonkeyPatch.context() as monkeypatch:
        test(monkeypatch)
    assert time.sleep is back_off.func


def test_simulated_time_overrides_the_mock_of_a_fixture(monkeypatch) -> None:
    monkeypatch.setattr(time, "time", lambda: 7)
    assert simulate(lambda: round(time.time()))[0].value == START_S
    assert time.time() == 7


def test_simulated_time_overrides_a_replaced_datetime_class(monkeypatch) -> None:
    kvctl.simulate()  # Import the simulator before the class is replaced.
    fake = type("FakeDatetime", (datetime,), {})
    for module in "datetime", "_datetime":
        monkeypatch.setattr(f"{module}.datetime", fake)
    assert round(simulate(lambda: Order().wall_s)[0].value) == START_S


@pytest.mark.slow
def test_pause_across_a_minute_boundary_is_found_and_replayed() -> None:
    def count(client):
        started = datetime.now(UTC)
        assert (started.year, started.month) == (2023, 11)
        client.put("k", "v")
        ended = datetime.now(UTC)
        if ended.minute != started.minute and (ended - started).seconds:
            raise LookupError

    with pytest.raises(LookupError) as failure:
        simulate(count, runs=30, faults=["app-pause"])
    report = failure.value.__notes__[0]
    start = report.rpartition("@")[2].split()[0]
    assert f"with 1 fault, starting at {start}:" in report
    with pytest.raises(LookupError):
        simulate(count, replay=report.split('"')[-2])


@pytest.mark.ci
def test_long_sleep_fits_the_default_limits_and_costs_few_turns() -> None:
    @kvctl.simulate(runs=1, linearizable=["lock"])
    def test(sim, seconds):
        def expire(client):
            for key in "session", "lock":
                client.put(key, "", ttl_s=seconds)
            for wait_s, is_found in (seconds - 2, True), (4, False):
                time.sleep(wait_s)
                assert client.get("session").found == client.get("lock").found == is_found

        assert all(outcome.ok for outcome in sim.run(expire, lambda: asyncio.sleep(seconds)))
        turns[seconds] = sum(host.turns for host in sim._run.cluster.hosts.values())

    turns = {}
    for seconds in 10, 3600, 365 * 86_400:
        test(seconds)
    assert max(turns.values()) <= 2 * turns[10]


def test_explicit_timeout_counts_idle_time() -> None:
    with pytest.raises(kvctl.SimulationError, match="within 10 simulated seconds"):
        simulate(back_off, timeout_s=10)
