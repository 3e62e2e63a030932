"""Pauses outlast the TTL of a hash field under the same rules as that of a key."""

import time

import pytest
import redis

import kvctl
from tests.support.redis_programs import store

pytest.importorskip("fakeredis")
pytest.importorskip("lupa")
pytestmark = pytest.mark.slow


def search(*functions, **options):
    @kvctl.simulate(redis=True, faults=["app-pause"], **options)
    def test(sim):
        store.hset("h", mapping={"f": 1, "lasting": 2})
        store.hexpire("h", 60, "f")
        sim.run(*functions)

    test()


@pytest.mark.parametrize(
    "has_field",
    [
        lambda: store.hexists("h", "f"),
        lambda: b"f" in store.hkeys("h"),
        lambda: store.eval("return redis.call('hexists', KEYS[1], 'f')", 1, "h"),
    ],
    ids=["by name", "whole hash", "script"],
)
def test_a_field_expires_between_two_reads(has_field):
    with pytest.raises(TypeError, match="HGET h f -> nil"):
        search(lambda: int(store.hget("h", "f")) if has_field() else 0, pause_s_max=300)


def test_a_pause_outlasts_a_lease_in_a_field():
    def work():
        if store.hsetnx("locks", "job", 1):
            store.hexpire("locks", 60, "job")
            time.sleep(1)
            assert store.hget("locks", "job")

    with pytest.raises(AssertionError, match="HGET locks job -> nil"):
        search(work)


def test_a_pause_spares_a_plain_field_of_the_function():
    def use():
        store.hget("h", "f")
        store.pipeline().hset("own", "n", 1).hexpire("own", 30, "n").execute()
        assert store.hget("own", "n")

    search(use, runs=25)


def test_a_test_may_rely_on_a_field():
    def read_twice():
        assert store.hget("h", "f") and store.hget("h", "f")

    search(read_twice, runs=25)


def test_a_pause_does_not_aim_at_a_field_that_the_function_never_used():
    def read_twice():
        started_s = time.monotonic()
        store.hget("h", "lasting")
        store.hget("h", "lasting")
        assert time.monotonic() - started_s < 60

    search(read_twice, runs=25, pause_s_max=300)


def test_setting_the_ttl_of_a_field_aborts_a_transaction_that_watches_its_hash():
    def expire_while_watching():
        with store.pipeline() as pipeline:
            pipeline.watch("h")
            store.hexpire("h", 600, "lasting")
            pipeline.multi()
            with pytest.raises(redis.WatchError):
                pipeline.hget("h", "f").execute()

    search(expire_while_watching, runs=1)
