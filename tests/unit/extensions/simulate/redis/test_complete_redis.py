"""The complete Redis server of `kvctl.simulate(redis=True)`, and when a test gets the gateway."""

import asyncio
import contextvars
import functools
import os
import re
import select
import subprocess
import sys
import time
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

import pytest
import redis

import kvctl
from kvctl.extensions.gateways.redis.lua_interpreter import ScriptLimits
from tests.support.redis_programs import PORT, async_store, store
from tests.support.simulated import simulate

pytest.importorskip("fakeredis")
pytest.importorskip("lupa")
pytestmark = pytest.mark.slow


def connect(**options):
    return redis.from_url(f"redis://127.0.0.1:{PORT}", socket_timeout=None, **options)


def values(*functions, **options):
    return [outcome.value for outcome in simulate(*functions, redis=True, **options)]


def after(seconds, function):
    return lambda: (time.sleep(seconds), function())[1]


@pytest.mark.sample(every=8, ci="all")
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize(
    ("wait", "wake"),
    [
        (lambda r: r.blpop("k", 20), lambda r: r.rpush("k", "job")),
        (lambda r: r.blmove("k", "active", 20), lambda r: r.rpush("k", "job")),
        (lambda r: r.bzpopmin("k", 20), lambda r: r.zadd("k", {"job": 1})),
        (lambda r: r.xread({"k": "$"}, block=20_000), lambda r: r.xadd("k", {"job": 1})),
    ],
    ids=["BLPOP", "BLMOVE", "BZPOPMIN", "XREAD"],
)
def test_a_blocking_command_waits_in_simulated_time(wait, wake, protocol):
    def consume():
        client = connect(protocol=protocol)
        return [("job" in str(wait(client)), round(time.monotonic())) for _ in range(2)]

    assert values(consume, after(7, lambda: wake(store)))[0] == [(True, 7), (False, 27)]


def test_blocked_clients_are_served_in_order_and_a_crashed_one_is_not():
    def pop():
        return connect().blpop("k", 9)

    functions = after(2, pop), after(1, pop), pop, after(3, lambda: store.rpush("k", "job"))
    assert values(*functions, replay="0 3.1:app-crash:0.5s")[:3] == [None, (b"k", b"job"), None]


@pytest.mark.parametrize("protocol", [2, 3])
def test_messages_reach_a_subscriber_until_it_exits(protocol):
    def subscribe():
        subscriptions.append(pubsub := connect(protocol=protocol).pubsub())
        pubsub.subscribe("news")
        confirmation = pubsub.get_message(timeout=5)
        while not (message := pubsub.get_message()):  # Time must pass in a busy loop.
            pass
        return [confirmation["data"], message["data"]]

    def publish():
        return [after(1, lambda: store.publish("news", "hi"))() for _ in range(2)]

    subscriptions = []
    assert values(subscribe, publish)[:2] == [[1, b"hi"], [1, 0]]


def test_a_socket_can_be_polled_in_simulated_time():
    def subscribe():
        pubsub, poller = connect().pubsub(), select.poll()
        pubsub.subscribe("news")
        pubsub.get_message(timeout=5)
        poller.register(pubsub.connection._sock, select.POLLIN)
        return [(len(poller.poll(ms)), round(time.monotonic())) for ms in (0, 4000, None, 4000)]

    polls = values(subscribe, after(7, lambda: store.publish("news", "hi")))[0]
    assert polls == [(0, 0), (0, 4), (1, 7), (1, 7)]


def test_databases_are_separate_and_no_cluster_starts():
    @kvctl.simulate(redis=True, runs=1)
    def test(sim):
        sim.run(lambda: connect(db=1).hset("k", "a", 1))
        assert (connect(db=1).hlen("k"), store.hlen("k"), sim._run.cluster) == (1, 0, None)

    test()


def test_commands_of_the_gateway_that_fakeredis_lacks_work():
    def use():
        assert {"used_memory", "tcp_port"} <= store.info().keys()
        store.eval("redis.set_repl(redis.REPL_ALL) redis.call('set', 'k', redis.sha1hex(''))", 0)
        return store.touch("k", "missing"), store.config_get("maxmemory"), store.get("k")

    assert values(use) == [outcome.value for outcome in simulate(use, redis="gateway")]


def test_a_script_can_use_more_than_on_the_gateway():
    scripts = {
        "for _ = 1, 6000 do redis.call('incr', 'n') end return redis.call('get', 'n')": b"6000",
        """return loadstring("return redis.call('hset', 'h', 'a', 1)")()""": 1,
        "redis.setresp(3) return redis.call('hgetall', 'h').map.a": b"1",
        "return coroutine.wrap(function() coroutine.yield(7) end)()": 7,
    }
    assert values(lambda: {source: store.eval(source, 0) for source in scripts})[0] == scripts


def test_watch_notices_an_expiry():
    def watch():
        store.set("lease", 1, ex=1)
        with store.pipeline() as pipe, pytest.raises(redis.WatchError):
            pipe.watch("lease")
            time.sleep(2)
            pipe.multi()
            pipe.set("k", 1).execute()

    values(watch)


def observe_server():
    def observe():
        store.sadd("set", *"abcdefgh")
        script = "return {math.random(1e6), redis.call('sunion', 'set')}"
        replies = list(store.smembers("set")), store.spop("set", 3), store.eval(script, 0)
        return *replies, store.xadd("stream", {"a": 1}), store.info(), store.client_list()

    return values(observe)


@pytest.mark.long
def test_replies_are_the_same_on_replay_and_in_another_process(request):
    module = "tests.unit.extensions.simulate.redis.test_complete_redis"
    code = f"from {module} import *; print(observe_server())"
    env = {**os.environ, "PYTHONHASHSEED": "1"}
    other = subprocess.check_output(
        [sys.executable, "-c", code], env=env, cwd=request.config.rootpath
    )
    first, replayed = observe_server()
    assert first == replayed
    assert other.decode().strip() == str([first, replayed])


@pytest.mark.sample(every=8, ci="all")
@pytest.mark.parametrize(
    ("use", "reason"),
    [
        (lambda: store.execute_command("CLIENT TRACKING", "ON"), "CLIENT TRACKING"),
        (lambda: store.client_pause(10), "CLIENT PAUSE"),
        (lambda: store.execute_command("ZRANGE", "k", 0, 1, "NEW"), "an option of this ZRANGE"),
        (lambda: store.pipeline().execute_command("DEBUG", "x").execute(), "DEBUG"),
        (lambda: store.eval("redis.pcall('debug')", 0), "DEBUG"),
        (lambda: store.eval("pcall(function() return cmsgpack.pack(1) end)", 0), "cmsgpack"),
        (lambda: store.eval("while true do end", 0), "1000 Lua instructions"),
        (lambda: store.pubsub().psubscribe("__keyevent@0__:*"), "keyspace notifications"),
    ],
)
def test_what_the_server_lacks_fails_the_test_even_if_swallowed(use, reason, monkeypatch):
    def swallow():
        with suppress(Exception):
            use()

    limits = ScriptLimits(instructions=1000)
    monkeypatch.setattr("kvctl.extensions.simulate.redis.fakeredis_server.SCRIPT_LIMITS", limits)
    with pytest.raises(kvctl.SimulationError, match=f"unsupported use of Redis: .*{reason}"):
        values(swallow)


@pytest.mark.sample(every=5, ci="all")
@pytest.mark.parametrize(
    ("options", "first", "hint"),
    [
        ({"redis": "gateway"}, dict, 'sets `redis="gateway"`'),
        ({"linearizable": ["k"]}, dict, "sets `linearizable`"),
        ({"faults": ["partition"]}, dict, "has node faults"),
        ({}, kvctl.connect, "uses kvctl's own client"),
        ({}, lambda: store.execute_command("KV.QUORUM"), "uses kvctl's own commands"),
    ],
)
def test_the_gateway_says_why_it_is_in_use(options, first, hint):
    with pytest.raises(kvctl.SimulationError, match="HSET") as failure:
        simulate(lambda: (first(), store.hset("k", "a", 1)), **{"redis": True, **options})
    assert hint in failure.value.hint


def test_without_fakeredis_the_gateway_says_how_to_install_it(monkeypatch):
    monkeypatch.setitem(sys.modules, "fakeredis", None)
    assert values(lambda: store.incr("n"))[0] == 1
    with pytest.raises(kvctl.SimulationError, match="HSET") as failure:
        values(lambda: store.hset("k", "a", 1))
    assert "'fakeredis>=" in failure.value.hint


@pytest.mark.ci
def test_a_parameter_that_may_not_expect_a_client_keeps_its_default():
    assert values(lambda ttl=None: store.set("k", 1, ex=ttl) and store.ttl("k"))[0] == -1
    assert values(lambda client=store: client.incr("n"))[0] == 1
    assert values(lambda client=None: store.set("k", 1) and client.get("k").value)[0] == b"1"
    with pytest.raises(AttributeError, match="passes kvctl's client"):
        values(lambda client: client.incr("n"))


def test_a_redis_command_is_not_passed_a_client():
    calls = (
        functools.partial(store.sadd, "visitors", "ann"),
        functools.partial(store.set, "k", 1),
        functools.partial(store.execute_command, "ECHO", "hi"),
        functools.partial(async_store.rpush, "jobs", "a"),
    )
    assert values(*calls)[:4] == [1, True, b"hi", 1]


def test_bound_variadic_arguments_get_a_client_only_in_a_wrapper():
    class Task:
        def delay(self, *args, **kwargs):
            return store.ping() and len(args)

    def decorated(*args, **kwargs):
        return len(args)

    functions = lambda *names: len(names), lambda key, *args: 1 + len(args), Task().delay, decorated
    assert values(*(functools.partial(f, "ann") for f in functions))[-4:] == [1, 1, 1, 2]


def test_an_old_client_gets_the_minimum_version(monkeypatch):
    monkeypatch.setattr(redis, "__version__", "4.6.0")
    with pytest.raises(kvctl.SimulationError, match=r"redis-py 5.0 or later, but 4.6.0"):
        values(store.ping)


def test_valkey_clients_reach_the_same_server():
    valkey = pytest.importorskip("valkey")
    url = f"valkey://127.0.0.1:{PORT}"
    functions = (
        lambda: valkey.from_url(url).incr("n"),
        lambda: valkey.asyncio.from_url(url).incr("n"),
    )
    assert sorted(values(*functions, lambda: store.incr("n"))[:3]) == [1, 2, 3]


def test_code_in_a_new_context_stays_in_the_simulator():
    async def in_task():
        return await asyncio.create_task(async_store.incr("n"), context=contextvars.Context())

    in_context = lambda: contextvars.Context().run(connect().incr, "n")  # noqa: E731
    assert sorted(values(in_task, in_context)[:2]) == [1, 2]
    assert simulate(lambda: contextvars.Context().run(kvctl.connect).put("k", "v"))[0].ok


@pytest.mark.ci
def test_a_warm_up_is_allowed_and_its_failure_replays():
    version = functools.cache(lambda: store.info()["redis_version"])

    @kvctl.simulate(redis=True, runs=3, faults=[])
    def passing(sim):
        sim.run(lambda: version() and store.incr("n"))

    def failing(sim):
        sim.run(lambda: version() and store.incr("n"))
        assert int(store.get("n") or 0) < 2

    passing()
    version.cache_clear()
    with pytest.raises(AssertionError) as failure:
        kvctl.simulate(redis=True)(failing)()
    version.cache_clear()
    with pytest.raises(AssertionError, match="The replayed run"):
        kvctl.simulate(redis=True, runs=1, replay=failure.value.__notes__[0].split('"')[-2])(
            failing
        )()


@pytest.mark.parametrize("has_warm_up", [False, True])
def test_state_that_makes_later_runs_test_less_is_reported(has_warm_up):
    @functools.cache
    def charge():
        return has_warm_up and store.info(), store.incr("charges")

    with pytest.raises(kvctl.SimulationError, match=r"(?s)differently on replay.*INCRBY charges"):
        values(lambda: (charge(), store.get("k")), runs=3)


def test_a_short_report_keeps_the_writes_to_the_keys_involved():
    touch = store.register_script("return redis.call('incr', KEYS[1])")

    def work():
        store.set("lease", 1)
        for number in range(40):
            store.delete("lease") if number == 20 else store.get(f"other:{number}")
            if number == 15:
                store.exists("lease")
        touch(["count"])
        store.get("other")
        assert store.get("lease")

    with pytest.raises(AssertionError) as failure:
        values(work)
    report = failure.value.__notes__[0]
    assert re.search(r"(?s)SET lease 1 -> OK.*EXISTS lease -> 1.*DEL lease -> 1.*EVALSHA", report)
    assert not re.search("NOSCRIPT|SCRIPT LOAD|other:10", report)


@pytest.mark.ci
def test_the_members_of_a_set_come_in_order_even_from_a_pipeline():
    def read():
        store.sadd("set", *members)
        [piped] = store.pipeline().smembers("set").execute()
        direct = store.smembers("set")
        return list(piped), [direct.pop() for _ in members]

    members = [bytes([letter]) for letter in b"abcdefghijklmnop"]
    assert values(read)[0] == (members, members)


@pytest.mark.ci
@pytest.mark.parametrize(
    "use",
    [
        lambda: (store.hset("k", "a", "text"), store.hincrbyfloat("k", "a", 1)),
        lambda: (store.set("k", 1), store.blmove("k", "other", 1)),
        lambda: store.eval("return 1", 2, "k"),
    ],
    ids=["HINCRBYFLOAT", "BLMOVE", "EVAL"],
)
def test_a_wrong_argument_is_an_error_reply_as_in_redis(use):
    def work():
        with pytest.raises(redis.ResponseError):
            use()
        return store.ping()

    assert values(work)[0] is True


@pytest.mark.ci
def test_watch_notices_the_deletion_of_a_stream_entry():
    def watch():
        entry = store.xadd("stream", {"a": 1})
        with store.pipeline() as pipe, pytest.raises(redis.WatchError):
            pipe.watch("stream")
            store.xdel("stream", entry)
            pipe.multi()
            pipe.set("k", 1).execute()

    values(watch)


def test_reading_a_pending_entry_again_resets_its_idle_time():
    def consume():
        ids = [store.xadd("jobs", {"number": number}) for number in range(3)]
        store.xgroup_create("jobs", "workers", "0")
        store.xreadgroup("workers", "first", {"jobs": ">"})
        store.xdel("jobs", ids[0])
        time.sleep(10)
        store.xreadgroup("workers", "first", {"jobs": "0"}, count=2)
        pending = store.xpending_range("jobs", "workers", "-", "+", 3)
        assert [entry["times_delivered"] for entry in pending] == [1, 2, 1]
        assert store.xautoclaim("jobs", "workers", "second", 5000, justid=True) == ids[2:]

    values(consume)


def test_the_server_is_the_version_that_the_manual_names():
    def probe():
        with pytest.raises(redis.ResponseError, match="unknown command"):
            store.execute_command("DELEX", "k")
        return store.info()["redis_version"].removesuffix(".0")

    page = Path(kvctl.__file__).with_name("manual") / "reference/simulate-reference.md"
    assert f"simulates Redis {values(probe)[0]}," in page.read_text()


@pytest.mark.skipif(bool(find_spec("jsonpath_ng")), reason="jsonpath-ng is installed")
def test_a_json_command_names_the_package_that_it_needs():
    with pytest.raises(kvctl.SimulationError, match=r"pip install.* jsonpath-ng"):
        values(lambda: store.json().set("k", "$", 1))


@pytest.mark.parametrize("ending", ["return 1", "return redis.call('lpop', 'inner')"])
@pytest.mark.parametrize("command", ["eval", "evalsha", "fcall"])
def test_select_in_a_script_does_not_affect_the_connection(command, ending):
    body = f"redis.call('select', 2) redis.call('set', 'inner', 1) {ending}"
    first, second = (redis.Redis("127.0.0.1", PORT, db=number) for number in (1, 2))

    def use():
        first.function_load(f"#!lua name=lib\nredis.register_function('f', function() {body} end)")
        script = {"eval": body, "evalsha": first.script_load(body), "fcall": "f"}[command]
        with suppress(redis.ResponseError):
            first.execute_command(command, script, 0)
        first.set("outer", 1)
        return first.keys(), second.keys()

    assert values(use)[0] == ([b"outer"], [b"inner"])
