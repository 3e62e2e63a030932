"""The fault that closes a function's Redis connections, and outlasts its client's retries."""

import asyncio
import time
from contextlib import suppress

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.support.redis_programs import PORT, async_store, store
from tests.support.simulated import simulate

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow


def first_values(*functions, fault, server=True):
    outcomes = simulate(*functions, redis=server, replay=f"0 {fault}")
    return [outcome.error or outcome.value for outcome in outcomes[: len(functions)]]


def read_with_a_broken_handler():
    with suppress(redis.ConnectionError):
        value = store.get("k")
    return value


def test_an_outage_reaches_an_error_handler():
    with pytest.raises(UnboundLocalError, match="outage: read_with_a_broken_handler loses"):
        simulate(read_with_a_broken_handler, redis=True, runs=200, faults=["outage"])


def test_the_default_faults_have_no_outage():
    outcomes = simulate(read_with_a_broken_handler, redis=True, runs=60)
    assert not any(outcome.error for outcome in outcomes)


@pytest.mark.sample(every=12, ci="all")
@pytest.mark.parametrize("server", [True, "gateway"])
@pytest.mark.parametrize(("delay", "count"), [("", None), (":+0.0001s", b"1")])
@pytest.mark.parametrize(
    "client",
    [store, async_store, redis.Redis("127.0.0.1", PORT, retry=Retry(NoBackoff(), 0))],
    ids=["blocking", "asyncio", "no retries"],
)
def test_an_outage_can_end_as_soon_as_the_client_gives_up(client, delay, count, server):
    async def call(method):
        return await result if asyncio.iscoroutine(result := method("n")) else result

    async def increment():
        try:
            return await call(client.incr)
        except redis.ConnectionError:
            return "stored", await call(client.get)

    fault = f"1.1:outage:12s{delay}:error"
    assert first_values(increment, fault=fault, server=server) == [("stored", count)]


def test_an_outage_affects_one_function_for_its_duration():
    def poll():
        while True:
            with suppress(redis.ConnectionError):
                return store.ping() and 12 < time.monotonic() < 16
            time.sleep(2)

    def other():
        time.sleep(1)
        return store.ping() and time.monotonic() < 2

    assert first_values(poll, other, fault="1.1:outage:12s") == [True, True]


def test_an_outage_does_not_exhaust_the_steps_of_a_loop_without_a_backoff():
    client = redis.Redis("127.0.0.1", PORT, retry=Retry(NoBackoff(), -1))
    assert simulate(client.ping, redis=True, replay="0 1.1:outage:12s", steps_max=100)[0].ok


@pytest.mark.ci
def test_an_idle_subscriber_loses_its_connection_and_a_message():
    def listen():
        pubsub = store.pubsub(ignore_subscribe_messages=True)
        pubsub.subscribe("news")
        while time.monotonic() < 40:
            if pubsub.get_message(timeout=5):
                return
        raise AssertionError("the message was lost")

    def publish():
        time.sleep(20)
        while True:
            with suppress(redis.ConnectionError):
                return store.publish("news", "hi")

    with pytest.raises(AssertionError, match=r"(?s)19\.\d+s +FAULT.*outage: listen.*hi -> 0"):
        simulate(listen, publish, redis=True, faults=["outage"], runs=200)


@pytest.mark.ci
def test_a_watch_error_is_an_outcome_only_if_the_connection_was_lost():
    def update(interfere):
        with store.pipeline() as pipe:
            pipe.watch("k")
            interfere()
            pipe.multi()
            pipe.set("k", 1).execute()

    outcome, *_ = simulate(lambda: update(store.ping), redis=True, replay="0 1.3:outage:12s")
    assert isinstance(outcome.error, redis.WatchError)
    with pytest.raises(redis.WatchError):
        simulate(lambda: update(lambda: store.set("k", 2)), redis=True)
