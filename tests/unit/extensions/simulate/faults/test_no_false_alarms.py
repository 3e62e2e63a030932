"""Tests that correct programs pass, whenever their functions start and pause."""

import time

import pytest
import redis

import kvctl

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.long

WRITES = {
    "SET": lambda cache: cache.set("k", 1, ex=120),
    "EXPIRE": lambda cache: cache.incr("k") and cache.expire("k", 120),
    "MULTI": lambda cache: cache.pipeline().incr("k").expire("k", 120).execute(),
    "EVAL": lambda cache: cache.eval("return redis.call('setex', KEYS[1], 120, 1)", 1, "k"),
}


@kvctl.simulate(redis=True, faults=[], runs=20)
def test_a_short_function_starts_before_a_key_expires(sim, port):
    cache = redis.Redis("127.0.0.1", port)

    def count():
        for _ in range(50):
            cache.incr("n")
            time.sleep(0.2)

    cache.set("k", 1, ex=5)
    assert sim.run(count, lambda: cache.get("k"))[1].value == b"1"


@kvctl.simulate(faults=[], runs=8)
def test_a_short_function_starts_before_a_key_expires_on_a_cluster(sim):
    def count(client):
        for _ in range(50):
            client.increment("n")
            time.sleep(0.2)

    sim.client().put("k", "1", ttl_s=5)
    assert sim.run(count, lambda client: client.get("k").found)[1].value


@pytest.mark.parametrize("write", WRITES)
@kvctl.simulate(redis=True, runs=60)
def test_a_function_reads_the_key_that_it_has_just_written(sim, port, write):
    pytest.importorskip("lupa")
    cache = redis.Redis("127.0.0.1", port)

    def use():
        WRITES[write](cache)
        assert cache.get("k")

    sim.run(use, use)


@kvctl.simulate(runs=30)
def test_a_function_reads_the_key_that_it_has_just_written_on_a_cluster(sim):
    def use(client):
        client.put("k", "1", ttl_s=120, mode="strict")
        assert client.get("k", mode="strict").found

    sim.run(use)


@kvctl.simulate(redis=True, runs=60)
def test_a_session_outlives_a_request_that_reads_it_once(sim, port):
    cache = redis.Redis("127.0.0.1", port)
    cache.set("session", "ann", ex=120)
    sim.run(lambda: cache.get("session") and cache.incr("visits"))
    assert cache.get("session") == b"ann"


@kvctl.simulate(redis=True, faults=["lost-reply", "app-pause"], runs=60)
def test_a_retried_read_does_not_attract_a_pause_past_the_ttl(sim, port):
    store = redis.Redis("127.0.0.1", port)
    store.set("session", "alice", ex=300)

    def read():
        assert store.get("session") == b"alice"

    sim.run(read, read)


@kvctl.simulate(redis=True, runs=60)
def test_a_key_of_the_test_outlives_a_function_that_reads_it_twice(sim, port):
    store = redis.Redis("127.0.0.1", port)
    store.set("settings", "v", ex=300)

    def work():
        assert store.get("settings") == b"v"
        store.incr("hits")
        assert store.get("settings") == b"v"

    sim.run(work, work)


@kvctl.simulate(linearizable=[""], faults=["app-pause"], runs=10)
def test_a_key_of_the_test_outlives_a_function_that_reads_it_twice_on_a_cluster(sim):
    def work(client):
        assert [client.get("settings").value for _ in range(2)] == [b"v", b"v"]

    sim.client().put("settings", "v", ttl_s=240)
    sim.run(work, work)


@kvctl.simulate(redis=True, faults=["app-pause"], runs=60)
def test_a_cached_value_outlives_the_function_that_only_reads_it(sim, port):
    cache = redis.Redis("127.0.0.1", port)

    def read():
        time.sleep(30)
        assert cache.get("page") and cache.get("page")

    sim.run(lambda: cache.set("page", 1, ex=200), read)
