"""Tests for unmodified redis-py in `kvctl.simulate(redis=True)`."""

import asyncio
import re
import socket
import sys
import time
from contextlib import suppress

import pytest
import redis
import redis.asyncio

import kvctl
from tests.support.redis_programs import PORT, PROGRAMS, async_store, search, store
from tests.support.simulated import simulate

pytest.importorskip("lupa")
pytestmark = pytest.mark.slow

ADDRESS = f"127.0.0.1:{PORT}"
BOTH_SERVERS = pytest.mark.parametrize("server", [True, "gateway"])
EVIDENCE = {
    "retried_increment": r"redis_programs.py:\d+ +INCRBY balance 100 -> 200",
    "missing_expiry": "hit crashes",
    "expired_lock": "SET total 1 -> OK",
    "impatient_contender": "SET total 1 -> OK",
    "gather_race": r"redis_programs.py:\d+ +EXISTS seat -> 0",
    "stale_release": r"(?s)pauses for.*SET leader \w NX EX 60 -> OK.*DEL leader -> 1",
    "expired_between_reads": "GET session -> nil",
    "brief_inconsistency": r'replay="\d+ 2:after:\d+"',
}


@pytest.mark.ci
@pytest.mark.sample(every=2)
@pytest.mark.parametrize("name", PROGRAMS)
def test_default_settings_find_the_bug(name):
    assert re.search(EVIDENCE[name], search(name))


@pytest.mark.ci
def test_a_pause_outlasts_a_lease_on_the_gateway():
    assert "SET total 1 -> OK" in search("expired_lock", server="gateway")


@pytest.mark.sample(every=2)
@pytest.mark.parametrize("name", ["stale_release", "brief_inconsistency"])
def test_a_takeover_and_a_late_start_replay(name):
    *_, failure, last = search(name).splitlines()
    replayed = search(name, replay=last.split('"')[1], runs=1)
    assert replayed.splitlines()[-1].split() == failure.split()


@pytest.mark.ci
def test_sleeps_still_order_functions():
    def slow():
        for _ in range(10):
            store.ping()
        time.sleep(1)
        assert store.get("k")
        for _ in range(10):
            store.ping()

    simulate(slow, lambda: store.set("k", 1), redis=True, faults=[], runs=12)


@pytest.mark.ci
@pytest.mark.parametrize("runs", [8, pytest.param(500, marks=pytest.mark.long)])
@pytest.mark.parametrize("name", PROGRAMS)
def test_the_corrected_program_passes(name, runs):
    assert search(name, fixed=True, runs=runs) is None


@pytest.mark.sample(every=6, ci="all")
@pytest.mark.parametrize("pool", ["ConnectionPool", "BlockingConnectionPool"])
@pytest.mark.parametrize(
    "url",
    [f"redis://:secret@{ADDRESS}/3?protocol=2", f"rediss://u:p@{ADDRESS}", "unix://{}/s"],
    ids=["tcp", "tls", "unix"],
)
def test_each_function_has_its_own_pool_whatever_the_url(url, pool, tmp_path):
    blocking, awaitable = (
        module.Redis.from_pool(
            getattr(module, pool).from_url(url.format(tmp_path), max_connections=1)
        )
        for module in (redis, redis.asyncio)
    )
    functions = [lambda: blocking.incr("n"), lambda: awaitable.incr("n")] * 2
    outcomes = simulate(*functions, redis=True)
    assert sorted(outcome.value for outcome in outcomes[:4]) == [1, 2, 3, 4]


@pytest.mark.sample(every=10, ci="all")
@pytest.mark.parametrize(
    ("use", "reason"),
    [
        (lambda: store.hset("k", "a", 1), "HSET"),
        (lambda: store.sadd("k", 1), "SADD"),
        (lambda: store.execute_command("CLIENT TRACKING", "ON"), "CLIENT TRACKING"),
        (lambda: store.pipeline().sadd("k", 1).execute(), "SADD"),
        (lambda: store.eval("pcall(redis.call, 'lpush', 'k', 1)", 0), "LPUSH"),
        (lambda: store.eval("redis.pcall('get', '')", 0), "empty"),
        (lambda: store.pubsub().subscribe("news"), "SUBSCRIBE"),
        (lambda: store.set(b"\xff", 1), "UTF-8"),
        (lambda: store.setrange("k", 1 << 21, "x"), "maximum allowed size"),
        (lambda: [redis.from_url(f"redis://{ADDRESS}/{db}").get("k") for db in "01"], "databases"),
    ],
)
def test_a_command_that_the_gateway_lacks_fails_even_if_it_is_swallowed(use, reason):
    def swallow():
        with suppress(Exception):
            use()

    with pytest.raises(kvctl.SimulationError, match=f"unsupported use of Redis: .*{reason}"):
        simulate(swallow, redis="gateway")


def test_a_missing_lupa_fails_even_if_the_error_is_swallowed(monkeypatch):
    monkeypatch.setitem(sys.modules, "lupa.lua51", None)
    with pytest.raises(kvctl.SimulationError, match=r"pip install.* 'lupa>="):
        simulate(
            lambda: store.pipeline().eval("", 0).execute(raise_on_error=False), redis="gateway"
        )


def test_real_network_io_is_denied():
    def connect():
        store.get("k")
        with socket.socket() as client:
            client.connect(listener.getsockname())

    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        pytest.raises(kvctl.SimulationError, match="real network") as failure,
    ):
        simulate(connect, redis=True)
    assert "redis=True" not in failure.value.hint


@pytest.mark.ci
@pytest.mark.sample(every=2)
@BOTH_SERVERS
@pytest.mark.parametrize("is_transaction", [True, False])
def test_only_a_transaction_is_atomic_across_keys(is_transaction, server):
    def write():
        return [store.pipeline(is_transaction).incr("a").incr("b").execute() for _ in range(3)]

    outcomes = simulate(*[write] * 4, redis=server, runs=5)
    assert all(a == b for outcome in outcomes for a, b in outcome.value or ()) == is_transaction


@BOTH_SERVERS
def test_watch_notices_a_key_that_was_created_and_deleted(server):
    def watch():
        with store.pipeline() as pipe, pytest.raises(redis.WatchError):
            pipe.watch("a", "b")
            store.set("b", 1)
            store.delete("b")
            pipe.multi()
            pipe.set("a", 1).execute()
        assert store.keys() == []

    simulate(watch, redis=server)


@pytest.mark.ci
@BOTH_SERVERS
def test_expiry_and_cancellation_follow_simulated_time(server):
    async def wait():
        await async_store.set("k", 1, ex=3)
        assert abs((await async_store.time())[0] - time.time()) < 2
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(1):
                while await async_store.get("k"):
                    pass
        await asyncio.sleep(2)
        assert await async_store.get("k") is None

    simulate(wait, redis=server)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("fault", "errors"),
    [
        ("lost-reply", {redis.ConnectionError, redis.TimeoutError}),
        ("partition", {redis.ResponseError}),
    ],
)
def test_an_outage_is_an_outcome(fault, errors):
    def write():
        client = redis.from_url(f"redis://{ADDRESS}", socket_timeout=30)
        client.pipeline(transaction=False).incr("n").execute()
        client.pipeline().incr("n").execute()

    outcomes = simulate(write, write, redis=True, nodes=2, faults=[fault], runs=10)
    assert {type(outcome.error) for outcome in outcomes if outcome.error} == errors


def test_peeking_at_a_socket_leaves_its_data_unread():
    """With hiredis, redis-py peeks to tell a reply from a closed connection."""

    def peek():
        connection = redis.Connection(host="127.0.0.1", port=PORT)
        connection.send_command("PING")
        return connection._sock.recv(1, socket.MSG_PEEK), connection.read_response()

    assert simulate(peek, redis=True)[0].value == (b"+", b"PONG")
