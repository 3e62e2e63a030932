"""What libraries do around their requests: pools, wrapped errors, retries, threads and IDs."""

import asyncio
import itertools
import json
import re
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from types import ModuleType

import pytest
import redis
import redis.asyncio

import kvctl
from kvctl.extensions.simulate.notes import collected_notes
from tests.support.redis_programs import PORT, async_store, store
from tests.support.simulated import simulate

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow

NO_RETRIES = redis.from_url(f"redis://127.0.0.1:{PORT}")


def notes_of(error_type, *functions, **options):
    with pytest.raises(error_type) as failure:
        simulate(*functions, **{"redis": True, **options})
    return failure.value.__notes__


# ------------------------------------------------------------ pools


@pytest.mark.parametrize("name", ["ConnectionPool", "BlockingConnectionPool"])
def test_all_methods_of_an_asyncio_pool_see_the_same_connections(name):
    pool = getattr(redis.asyncio, name)(host="127.0.0.1", port=PORT, max_connections=1)

    async def use():
        await pool.release(pool.get_available_connection())
        connection = await pool.get_connection()
        assert not pool.can_get_connection()
        await pool.release(connection)
        assert pool.can_get_connection()
        await async_store.ping()

    simulate(use, use, redis=True)


def test_a_blocking_pool_counts_and_resets_the_connections_of_one_function():
    pool = redis.ConnectionPool(host="127.0.0.1", port=PORT, max_connections=1)

    def use():
        pool.get_connection()
        assert [count for count, _ in pool.get_connection_count()] == [0, 1]
        pool.reset()
        pool.make_connection()
        store.ping()

    simulate(use, use, redis=True)


# ------------------------------------------------------------ wrapped errors


class StoreUnavailableError(Exception):
    pass


@pytest.mark.parametrize("has_redis", [True, False])
def test_the_hint_for_a_wrapped_error_makes_it_an_outcome(has_redis):
    def write():
        try:
            NO_RETRIES.set("k", 1) if has_redis else kvctl.connect().put("k", "v")
        except (redis.RedisError, kvctl.IndeterminateError) as error:
            raise StoreUnavailableError from error

    options = {"redis": has_redis, "replay": "0 1.1:lost-reply"}
    _, hint = notes_of(StoreUnavailableError, write, **options)
    names = {**globals(), "write": write}
    exec("def accepting():\n    try:\n        write()\n" + hint.split("\n", 1)[1], names)
    assert simulate(names["accepting"], **options)[0].error


def test_an_accident_in_an_error_handler_gets_no_such_hint():
    def write():
        try:
            NO_RETRIES.set("k", 1)
        except redis.RedisError as error:
            return error.missing

    assert len(notes_of(AttributeError, write, replay="0 1.1:lost-reply")) == 1


# ------------------------------------------------------------ timelines

LIBRARY = """\
def guarded(call):
    def wrapper(*args, **kwargs):
        return call(*args, **kwargs)
    return wrapper

def with_retries(call):
    return call("lease")

def renew(client):
    guarded(client.get)("lease")
    with_retries(client.incr)
"""


def test_a_thread_that_a_connection_error_ends_has_a_row_with_the_callers_line():
    library = ModuleType("leases")
    exec(compile(LIBRARY, "/site-packages/leases.py", "exec"), vars(library))

    def work():
        threading.Thread(target=library.renew, args=[NO_RETRIES]).start()
        time.sleep(30)
        for number in range(30):
            store.set("k", number)
        raise ZeroDivisionError

    (timeline,) = notes_of(ZeroDivisionError, work, replay="0 2.2:lost-request")
    assert re.search(r"work/renew +leases.py:10 +GET lease", timeline)
    assert re.search(r"work/renew +leases.py:11 +ends with \w+Error", timeline)


def test_a_short_timeline_keeps_the_end_of_a_thread():
    def give_up():
        raise redis.ConnectionError

    def work():
        threading.Thread(target=give_up).start()
        for number in range(40):
            store.set("k", number)
        raise ZeroDivisionError

    assert "ends with ConnectionError" in notes_of(ZeroDivisionError, work)[0]


def lose_pool_job():
    with ThreadPoolExecutor() as pool:
        pool.submit(NO_RETRIES.get, "k")


async def lose_task():
    async def give_up():
        raise redis.ConnectionError

    await asyncio.wait([asyncio.create_task(give_up())])


@pytest.mark.parametrize("function", [lose_pool_job, lose_task])
def test_a_connection_error_that_nothing_reads_has_a_row(function):
    @kvctl.simulate(redis=True, runs=1, replay="0 2.1:lost-request")
    def test(sim):
        sim.run(function)
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError, match=r"ended with \w+Error"):
        test()


# ------------------------------------------------------------ time-ordered IDs


def uuid7_generator():
    latest_ms = 0

    def generate():
        nonlocal latest_ms
        latest_ms = max(latest_ms + 1, time.time_ns() // 10**6)
        return uuid.UUID(int=latest_ms << 80 | 7 << 76 | 2 << 62 | latest_ms)

    return generate


@pytest.mark.sample(every=2, ci="all")
@pytest.mark.parametrize(
    "use",
    [
        lambda id: store.set(f"a-long-prefix-of-the-key:{id}", 1),
        lambda id: store.set(id.bytes, 1),
        lambda id: store.rpush("q", json.dumps({"id": id.hex, "body": "x" * 300, "re": str(id)})),
        lambda id: store.sadd("ids", *[f"{number}:{id}" for number in range(5)]),
        lambda id: kvctl.connect().put(str(id), f"a value that ends with the ID {id}"),
        lambda id: store.set(f"01HF{id.hex[-22:].upper()}", 1),
    ],
    ids=["key", "binary", "json", "many", "kvctl", "ulid"],
)
def test_time_ordered_ids_that_differ_on_replay_are_one_note(use):
    generate = uuid7_generator()
    with collected_notes() as notes:
        simulate(lambda: use(generate()), redis=True, faults=[], runs=2)
    assert len(notes) == 1


def test_a_bug_is_found_despite_time_ordered_ids():
    generate = uuid7_generator()

    @kvctl.simulate(redis=True, faults=["lost-reply"])
    def test(sim):
        sim.run(lambda: store.rpush("jobs", str(generate())))
        assert store.llen("jobs") <= 1

    with collected_notes(), pytest.raises(AssertionError, match="1 fault"):
        test()


def test_other_leaked_state_beside_such_ids_stops_the_search():
    generate, numbers = uuid7_generator(), itertools.count()
    with pytest.raises(kvctl.SimulationError, match=r"(?s)differently on replay.*SET n 0"):
        simulate(lambda: (store.set(str(generate()), 1), store.set("n", next(numbers))), redis=True)


def test_kombus_timers_with_one_deadline_fire_in_the_order_of_scheduling():
    timers = pytest.importorskip("kombu.asynchronous.timer")

    def schedule():
        timer = timers.Timer()
        entries = sorted((timers.Entry(store.ping) for _ in range(5)), key=id, reverse=True)
        for entry in entries:
            timer.enter_after(0, entry)
        due = iter(timer)
        assert [next(due)[1] for _ in entries] == entries
        store.ping()

    simulate(schedule, redis=True)
