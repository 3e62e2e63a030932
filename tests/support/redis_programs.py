"""Redis-py programs with classic bugs, and their corrections, for `kvctl.simulate`."""

import asyncio
import time
from contextlib import suppress
from functools import partial

import redis
import redis.asyncio

import kvctl
from tests.support.ports import free_ports

[PORT] = free_ports(1)
store = redis.Redis(host="127.0.0.1", port=PORT)
async_store = redis.asyncio.Redis(host="127.0.0.1", port=PORT)
deposit_once = store.register_script(
    "if redis.call('setnx', KEYS[2], 1) == 1 then redis.call('incrby', KEYS[1], ARGV[1]) end"
)
set_if_holder = store.register_script(
    "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('set', KEYS[2], ARGV[2])"
)
delete_if_holder = store.register_script(
    "return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1])"
)


def retried_increment(sim, fixed):
    def deposit():
        if fixed:
            deposit_once(["balance", "deposit:1"], [100])
        else:
            store.incrby("balance", 100)

    [outcome] = sim.run(deposit)
    assert store.get("balance") in ([b"100"] if outcome.ok else [None, b"100"])


def missing_expiry(sim, fixed):
    def hit():
        if fixed:
            store.pipeline().incr("hits").expire("hits", 60, nx=True).execute()
        else:
            store.incr("hits")
            store.expire("hits", 60, nx=True)

    sim.run(hit)
    assert store.ttl("hits") != -1


def expired_lock(sim, fixed, timeout=2, blocking_timeout=None):
    def add():
        has_added = False
        lock = store.lock("lock", timeout=timeout, blocking_timeout=blocking_timeout)
        with suppress(redis.exceptions.LockError), lock:
            total = int(store.get("total") or 0) + 1
            if fixed:
                has_added = set_if_holder(["lock", "total"], [lock.local.token, total])
            else:
                has_added = store.set("total", total)
        return has_added

    outcomes = sim.run(add, add)
    assert int(store.get("total") or 0) >= sum(bool(outcome.value) for outcome in outcomes)


def impatient_contender(sim, fixed):
    expired_lock(sim, fixed, timeout=30, blocking_timeout=3)


def gather_race(sim, fixed):
    async def book(name):
        if fixed:
            return await async_store.set("seat", name, nx=True)
        return not await async_store.exists("seat") and await async_store.set("seat", name)

    async def book_both():
        assert not all(await asyncio.gather(book("a"), book("b")))

    sim.run(book_both)


def stale_release(sim, fixed):
    def run_periodic_job(name):
        for _ in range(3):
            started_s = time.time()
            if store.set("leader", name, nx=True, ex=60):
                time.sleep(1)
                leader = store.get("leader")
                assert leader == name or time.time() - started_s > 60
                if fixed:
                    delete_if_holder(["leader"], [name])
                elif leader == name:
                    store.delete("leader")
            time.sleep(10)

    sim.run(partial(run_periodic_job, b"a"), partial(run_periodic_job, b"b"))


def expired_between_reads(sim, fixed):
    def greet():
        if fixed or store.exists("session"):
            assert store.get("session") or fixed

    store.set("session", "ann", ex=60)
    sim.run(greet)


def brief_inconsistency(sim, fixed):
    def transfer():
        for number in range(14):
            store.set("progress", number)
        with store.pipeline(transaction=True) as pipe:
            pipe.decr("a")
            if not fixed:
                pipe.execute()
            pipe.incr("b").execute()

    def audit():
        assert sum(int(balance or 0) for balance in store.mget("a", "b")) == 0

    sim.run(transfer, audit)


expired_between_reads.options = {"pause_s_max": 300}
brief_inconsistency.options = {"faults": []}
PROGRAMS = {
    program.__name__: program
    for program in (
        retried_increment,
        missing_expiry,
        expired_lock,
        impatient_contender,
        gather_race,
        stale_release,
        expired_between_reads,
        brief_inconsistency,
    )
}


def search(name, *, fixed=False, server=True, **options):
    """Return the report of a program's failure, or None if it passes."""
    options = getattr(PROGRAMS[name], "options", {}) | options
    try:
        kvctl.simulate(redis=server, **options)(PROGRAMS[name])(fixed)
    except AssertionError as error:
        return error.__notes__[0]
    return None
