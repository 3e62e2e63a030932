"""Tests that the simulated Redis server replies exactly as Redis does."""

import time

import pytest
import redis

import kvctl

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow


@pytest.fixture(params=[2, 3], ids=["RESP2", "RESP3"])
def check(request, port):
    """A decorator that runs a function, with a client, as a simulated test."""
    client = redis.Redis("127.0.0.1", port, protocol=request.param)
    simulate = kvctl.simulate(redis=True, runs=1, faults=[], network="deny")
    return lambda function: simulate(lambda sim: sim.run(lambda: function(client)))()


def test_floats_are_added_as_decimals(check):
    @check
    def add(cache):
        cache.incrbyfloat("total", 0.1)
        assert cache.incrbyfloat("total", 0.2) == 0.3
        assert cache.get("total") == b"0.3"


@pytest.mark.parametrize(
    "command", ["SETEX k 1 v", "PSETEX k 1000 v", "GETEX k PX 1000", "SET k v PX 1000"]
)
def test_a_ttl_is_not_rounded_to_whole_seconds(check, command):
    @check
    def expire(cache):
        for _ in range(3):
            cache.set("k", "v")
            _, ttl_ms = cache.pipeline().execute_command(*command.split()).pttl("k").execute()
            assert ttl_ms == 1000
            time.sleep(0.3)


SCRIPTS = {
    "return type(redis.pcall('incr', KEYS[1]).err)": b"string",
    "return redis.pcall('incr', KEYS[1]).err:sub(1, 9)": b"ERR value",
    "return type(select(2, pcall(redis.call, 'incr', KEYS[1])))": b"string",
    """return cjson.encode(cjson.decode('{"a":{}}'))""": b'{"a":{}}',
    "return cjson.encode('é/')": '"é\\/"'.encode(),
    "return cjson.encode({1 / 3, 1e15})": b"[0.33333333333333,1e+15]",
    "return {pcall(cjson.decode, '{') == false}": [1],
    "return 1, 2": 1,
}


def test_scripts_have_the_libraries_of_redis(check):
    pytest.importorskip("lupa")

    @check
    def evaluate(cache):
        cache.set("k", "text")
        assert {source: cache.eval(source, 1, "k") for source in SCRIPTS} == SCRIPTS
        with pytest.raises(redis.ResponseError, match="Error compiling script"):
            cache.script_load("return (")
        with pytest.raises(redis.ResponseError, match="nonexistent global variable 'typo'"):
            cache.eval("return typo", 0)


def test_a_scan_survives_deletions(check):
    @check
    def clear(cache):
        cache.mset({f"k{number}": 1 for number in range(30)})
        for key in cache.scan_iter("k*", count=4):
            cache.delete(key)
        assert cache.keys() == []


def test_the_server_describes_itself(check):
    @check
    def describe(cache):
        info = cache.info()
        assert (info["role"], info["cluster_enabled"], info["blocked_clients"]) == ("master", 0, 0)
        assert {"redis_mode", "uptime_in_seconds", "total_commands_processed"} <= info.keys()
        assert {"connected_clients", "connected_slaves", "total_connections_received"} < {*info}
        assert cache.client_info()["id"] == cache.client_id()
        assert cache.command_count() > 50
        assert cache.command()["get"]["arity"] == 2
        assert len(cache.command_list()) > 50
