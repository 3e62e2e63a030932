"""Redis-py programs with classic bugs, and their corrections, for `kvctl.simulate`."""

import asyncio
from contextlib import suppress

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


PROGRAMS = {
    program.__name__: program
    for program in (
        retried_increment,
        missing_expiry,
        expired_lock,
        impatient_contender,
        gather_race,
    )
}


def search(name, *, fixed=False, **options):
    """Return the report of a program's failure, or None if it passes."""
    try:
        kvctl.simulate(redis=True, **options)(PROGRAMS[name])(fixed)
    except AssertionError as error:
        return error.__notes__[0]
    return None
