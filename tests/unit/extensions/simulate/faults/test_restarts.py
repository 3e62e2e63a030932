"""Restarts and failovers of the simulated Redis server."""

import asyncio
import re
import time
from contextlib import suppress
from pathlib import Path

import pytest
import redis
import redis.asyncio

import kvctl
from kvctl.errors import SimulationError
from kvctl.extensions.simulate import notes
from kvctl_node.errors import InvalidRequestError
from tests.support.redis_programs import PORT
from tests.support.restart_programs import (
    COUNT,
    FAILOVER,
    LIBRARY,
    PROGRAMS,
    RESTART,
    cached_digest,
    impatient_store,
    replay,
    search,
    store,
)
from tests.support.simulated import simulate

pytest.importorskip("fakeredis")
pytest.importorskip("lupa")
pytestmark = pytest.mark.slow

URL = f"redis://127.0.0.1:{PORT}"
EACH_PROGRAM = pytest.mark.parametrize("program", PROGRAMS, ids=lambda program: program.__name__)


def outcome_of(faults, function):
    return replay(faults, lambda sim: sim.run(function)[0])[0]


def report_of(test, **options):
    with pytest.raises(AssertionError) as failure:
        kvctl.simulate(redis=True, **options)(test)()
    return failure.value.__notes__[0]


# ---------------------------------------------------------------- the search


@EACH_PROGRAM
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 20))]
)
def test_the_search_finds_the_bug(program, seed):
    fault, error, text = PROGRAMS[program]
    with pytest.raises(error, match=text) as failure:
        search(program, [fault], seed=seed)
    assert "failed with 1 fault" in failure.value.__notes__[0]


@EACH_PROGRAM
@pytest.mark.parametrize(
    ("client", "runs"),
    [
        pytest.param(impatient_store, 20, marks=pytest.mark.ci, id="brief"),
        pytest.param(impatient_store, 400, marks=pytest.mark.long, id="no-retries"),
        pytest.param(store, 400, marks=pytest.mark.long, id="retries"),
    ],
)
def test_the_corrected_program_passes(program, client, runs):
    search(program, [RESTART, FAILOVER], client=client, fixed=True, runs=runs)


@pytest.mark.ci
def test_the_default_faults_leave_the_server_running():
    search(cached_digest, None, runs=30)


def test_the_systematic_search_strikes_after_each_write():
    @kvctl.simulate(redis=True, runs=8, faults=[RESTART, FAILOVER])
    def test(sim):
        sim.run(lambda: [impatient_store.rpush("list", item) for item in "ab"])
        lists.append(b"".join(store.lrange("list", 0, -1)))

    lists = []
    with notes.collected_coverage() as lines:
        test()
    assert lists[-4:] == [b"ab", b"b", b"ab", b"a"]
    assert [line.tried for line in lines] == [
        "8 random runs; restarted Redis after 2 of 2 writes, failed over after 2 of 2 writes"
    ]


@pytest.mark.parametrize("needed", [2, pytest.param(23, marks=pytest.mark.ci)])
def test_shrinking_finds_the_smallest_loss(needed):
    def test(sim):
        def count():
            for _ in range(needed + 8):
                store.incr("n")

        [outcome] = sim.run(count)
        assert not outcome.ok or int(store.get("n") or 0) > 8

    report = report_of(test, faults=[FAILOVER], seed=3)
    losses = re.findall(r"failover: (\d+) acknowledged", report)
    assert sum(map(int, losses)) == needed
    assert report_of(test, replay=report.split('"')[-2]).count("(lost)") == needed


def test_shrinking_shows_that_a_failure_needs_no_lost_write():
    with pytest.raises(redis.exceptions.NoScriptError) as failure:
        search(cached_digest, [FAILOVER])
    assert re.search(r"(?s)failover: no writes lost.*-> NOSCRIPT", failure.value.__notes__[0])


def test_a_short_timeline_shows_the_rows_that_a_failover_cites():
    def test(sim):
        def work():
            for key in "ab":
                store.set(key, 1)
                for number in range(20):
                    store.get(f"other:{number}")
            store.set("c", 1)

        sim.run(work)
        assert store.exists("a", "b") or not store.exists("c")

    report = report_of(test, faults=[FAILOVER])
    cited = re.search(r"failover: 2 acknowledged writes lost \(rows (\d+) and (\d+)\)", report)
    assert re.findall(r"(?m)^ *(\d+) .* SET [ab] 1 -> OK \(lost\)$", report) == list(cited.groups())
    assert "..." in report


@pytest.mark.parametrize(
    "options",
    [
        {"redis": False, "faults": [RESTART]},
        {"redis": False, "replay": "1 1.1:redis-restart"},
        {"redis": "gateway", "faults": [FAILOVER]},
        {"redis": True, "faults": [RESTART, "node-crash"]},
        {"redis": True, "faults": [RESTART]},  # The function's parameter asks for a cluster.
    ],
)
def test_other_servers_refuse_these_faults(options):
    with pytest.raises(InvalidRequestError, match="the fault 'redis-") as refusal:
        simulate(lambda client: client.put("k", "v"), **options)
    assert "node-crash" in refusal.value.hint


def test_only_a_failover_can_lose_writes_in_a_replay():
    with pytest.raises(InvalidRequestError, match="invalid replay"):
        kvctl.simulate(redis=True, replay="1 1.1:redis-restart:2lost")


# ---------------------------------------------------------------- what a client sees


def write_twice(client):
    return [client.incr("n"), client.incr("n")]


@pytest.mark.parametrize(
    ("fault", "client", "error"),
    [
        ("redis-restart", impatient_store, None),
        ("redis-restart:0.5s", impatient_store, redis.BusyLoadingError),
        ("redis-restart:0.5s", store, None),
        ("redis-failover:9s", store, redis.ReadOnlyError),
    ],
)
def test_a_refusal_is_an_outcome_and_ends_with_the_functions(fault, client, error):
    def test(sim):
        client.ping()
        return *sim.run(lambda: write_twice(client)), client.incrby("n", 0)

    (outcome, total), _ = replay(f"1.1:{fault}", test)
    assert type(outcome.error) is (error or type(None))
    assert total == (1 if error else 2)


@pytest.mark.parametrize(
    "write",
    [
        lambda: store.pipeline().get("n").incr("n").execute(),
        lambda: store.pipeline(transaction=False).get("n").incr("n").execute(),
        lambda: store.eval(COUNT, 1, "n"),
    ],
)
def test_a_read_only_connection_closes_after_a_while(write):
    def work():
        store.ping()
        with pytest.raises(redis.ReadOnlyError):
            write()
        time.sleep(2)
        write()
        return store.get("n")

    assert outcome_of("1.1:redis-failover:1s", work).value == b"1"


@pytest.mark.parametrize("fault", ["redis-restart", "redis-failover:1s"])
def test_a_blocked_command_ends_with_its_connection(fault):
    def test(sim):
        def push():
            time.sleep(0.5)
            return store.rpush("jobs", 1), store.llen("jobs")

        return sim.run(lambda: impatient_store.blpop("jobs", 3), push)

    (consumer, producer), _ = replay(f"1.1:{fault}", test)
    assert isinstance(consumer.error, redis.ConnectionError)
    assert producer.value == (1, 1)


def test_a_restart_ends_a_watch():
    def work():
        with store.pipeline() as pipeline:
            pipeline.watch("n")
            pipeline.multi()
            pipeline.incr("n").execute()

    (outcome, total), _ = replay("1.1:redis-restart", lambda sim: (*sim.run(work), store.get("n")))
    assert isinstance(outcome.error, redis.WatchError)
    assert total is None


def test_a_restart_ends_a_subscription_that_the_test_made():
    def test(sim):
        pubsub = impatient_store.pubsub()
        pubsub.subscribe("news")
        return sim.run(lambda: [store.publish("news", 1) for _ in range(2)])[0].value

    assert replay("1.1:redis-restart", test)[0] == [1, 0]


def test_a_restart_changes_the_run_id():
    def work():
        return {store.info("server")["run_id"] for _ in range(3)}

    assert len(outcome_of("1.1:redis-restart", work).value) == 2


@pytest.mark.parametrize("fault", ["redis-restart", "redis-failover:0.001s"])
def test_a_script_survives_only_until_its_reload_has_been_used(fault):
    script = store.register_script(COUNT)

    def work():
        script(["n"])  # The steps are EVALSHA, SCRIPT LOAD and EVALSHA.
        for _ in range(8):
            time.sleep(1)
        return store.script_exists(script.sha)

    assert outcome_of(f"1.2:{fault}", work).value == [True]
    assert outcome_of(f"1.3:lost-reply 1.4:{fault}", work).value == [True]  # At the backoff.
    assert outcome_of(f"1.2:{fault} 1.9:{fault}", work).value == [False]


@pytest.mark.parametrize(
    "runs", [pytest.param(20, marks=pytest.mark.ci), pytest.param(400, marks=pytest.mark.long)]
)
def test_asyncio_clients_reconnect_and_reload_scripts(runs):
    @kvctl.simulate(redis=True, faults=[RESTART, FAILOVER], runs=runs)
    async def test(sim):
        client = redis.asyncio.from_url(URL)
        script = client.register_script(COUNT)

        async def hit():
            await asyncio.gather(script(["n"]), script(["n"]))

        await client.set("n", 10)
        sim.run(hit, hit)
        assert 10 <= int(await client.get("n")) <= 14

    test()


# ---------------------------------------------------------------- what a failover loses

WRITES = [
    "SET string new", "SET fresh 1", "APPEND string x", "DEL string list", "RENAME string hash",
    "PERSIST lease", "EXPIRE lease 900", "GETDEL lease", "LPOP list", "LMOVE list other LEFT LEFT",
    "BLPOP list 1", "BLMOVE list other LEFT LEFT 1", "SORT list ALPHA STORE string", "SPOP set",
    "HSET hash f 2", "HEXPIRE hash 50 FIELDS 1 f", "SUNIONSTORE string set", "ZINCRBY zset 1 m",
    "PFADD visitors b", "XADD stream * f v", "XGROUP CREATE stream late 0",
    "XGROUP DESTROY stream group", "XREADGROUP GROUP group c STREAMS stream >",
    "XACK stream group 1-1", "XCLAIM stream group thief 0 1-1", "MOVE string 1",
    "COPY hash copy DB 1", "SWAPDB 0 1", "FLUSHDB", "FLUSHALL", "FUNCTION FLUSH",
]  # fmt: skip
READS = {
    b"string": ["GET {}"],
    b"list": ["LRANGE {} 0 -1"],
    b"hash": ["HGETALL {}", "HEXPIRETIME {} FIELDS 1 f"],
    b"set": ["SMEMBERS {}"],
    b"zset": ["ZRANGE {} 0 -1 WITHSCORES"],
    b"stream": ["XRANGE {} - +", "XINFO GROUPS {}"],
}


def execute(client, command):
    return client.execute_command(*command.split())


def fill():
    for command in (
        "SET string old", "SET lease me EX 100", "RPUSH list a b", "HSET hash f 1", "SADD set a b",
        "ZADD zset 1 m", "PFADD visitors a", "XADD stream 1-1 f v", "XADD stream 1-2 f v",
        "XGROUP CREATE stream group 0", "XREADGROUP GROUP group c COUNT 1 STREAMS stream >",
    ):  # fmt: skip
        execute(store, command)
    store.function_load(LIBRARY)


def contents():
    state = {"functions": store.function_list()}
    for number in 0, 1:
        client = redis.from_url(f"{URL}/{number}")
        for key in client.scan_iter():
            name = key.decode()
            if name == "visitors":
                reads = ["PFCOUNT {}"]
            else:
                reads = [*READS[client.type(key)], "PEXPIRETIME {}"]
            state[number, name] = [execute(client, read.format(name)) for read in reads]
    return state


@pytest.mark.sample(every=8)
@pytest.mark.parametrize("command", WRITES)
def test_a_failover_reverts_a_write_of_any_kind(command):
    def test(sim):
        fill()
        before = contents()
        time.sleep(5)
        sim.run(lambda: execute(store, command))
        return before, contents()

    (before, after), timeline = replay("1.1:redis-failover:9lost", test)
    assert after == before
    assert "failover: 1 acknowledged write lost" in timeline


def test_a_failover_loses_whole_transactions_and_scripts_and_the_latest_first():
    def test(sim):
        def work():
            store.pipeline(transaction=False).incr("a").incr("b").execute()
            store.pipeline().incr("a").incr("b").execute()
            store.eval("redis.call('incr', 'a'); redis.call('incr', 'b')", 0)
            store.set("a", 9, nx=True)  # This changes nothing, so there is nothing to lose.

        sim.run(work)
        return [int(value or 0) for value in store.mget("a", "b")]

    totals = [replay(f"1.4:redis-failover:{count}lost", test)[0] for count in range(1, 5)]
    assert totals == [[2, 2], [1, 1], [1, 0], [0, 0]]


def test_a_failover_keeps_the_writes_of_earlier_calls_of_run():
    def test(sim):
        for _ in range(2):
            store.incr("n")
            sim.run(lambda: store.incr("n"))
        return store.get("n")

    assert replay("2.1:redis-failover:9lost", test)[0] == b"3"


def test_a_key_expires_on_time_if_its_renewal_is_lost():
    def test(sim):
        def renew():
            store.expire("lease", 60)
            time.sleep(20)
            store.ping()
            return store.exists("lease"), store.dbsize()

        store.set("lease", "me", ex=10)
        return sim.run(renew)[0].value

    assert replay("1.3:redis-failover:1lost", test)[0] == (0, 0)


@pytest.mark.parametrize(
    ("wait", "feed"),
    [
        ("BLPOP list 5", "RPUSH list a"),
        ("XREADGROUP GROUP g c BLOCK 5000 STREAMS s >", "XADD s * f v"),
    ],
)
def test_a_failover_can_lose_only_the_delivery_to_a_blocked_client(wait, feed):
    def test(sim):
        def produce():
            time.sleep(1)
            execute(store, feed)

        store.xgroup_create("s", "g", mkstream=True)
        consumer, _ = sim.run(lambda: execute(store, wait), produce)
        return bool(consumer.value), bool(execute(impatient_store, wait))

    assert replay("2.2:redis-failover:1lost", test)[0] == (True, True)


def test_a_poll_of_an_empty_stream_is_not_a_write():
    def test(sim):
        def work():
            store.set("k", 1)
            store.xreadgroup("group", "c", {"jobs": ">"})

        store.xgroup_create("jobs", "group", mkstream=True)
        sim.run(work)
        return store.get("k")

    assert replay("1.2:redis-failover:1lost", test)[0] is None


def test_the_timeline_tells_a_write_without_a_reply_from_an_acknowledged_one():
    def work():
        with suppress(redis.ConnectionError, redis.TimeoutError):
            impatient_store.incr("n")
        impatient_store.incr("n")

    _, timeline = replay("1.1:lost-reply 1.2:redis-failover:2lost", lambda sim: sim.run(work))
    assert "1 acknowledged write and 1 unacknowledged write lost (rows 2 and 3)" in timeline


def test_a_time_series_is_refused_instead_of_being_reverted_wrongly():
    with pytest.raises(SimulationError, match="cannot revert writes to a time series"):
        simulate(lambda: execute(store, "TS.ADD load 1 1"), redis=True, faults=[FAILOVER], runs=2)


def test_the_lock_in_the_guide_has_two_holders():
    page = (Path(kvctl.__file__).parent / "manual/guides/simulate.md").read_text(encoding="utf-8")
    [(code, shown)] = re.findall(
        r"(?s)## Redis restarts.*?```python\n(.*?)```.*?(failover: .*?)\n", page
    )
    names = {"kvctl": kvctl, "store": store}
    exec(code, names)
    with pytest.raises(AssertionError) as failure:
        names["test_a_lock_has_one_holder"]()
    assert shown in failure.value.__notes__[0]
