"""Generated programs that one crash or one lost reply can break at exactly one of their writes."""

import random
from functools import partial

import kvctl
from tests.support.redis_programs import store

WRITES_MAX = 45
_IDEMPOTENT_WRITES = (
    lambda number: store.set(f"key:{number}", 1),
    lambda number: store.set("key", 1),
    lambda number: store.hset("hash", number, 1),
    lambda number: store.sadd("set", number),
)


def _flag(is_fixed):
    """A crash leaves the flag set."""
    writes = [
        lambda: store.set("busy", 1, ex=60 if is_fixed else None),
        lambda: store.delete("busy"),
    ]
    return writes, lambda: store.ttl("busy") != -1


def _pair(is_fixed):
    """A crash separates two writes, which share their line with all the others."""
    writes = [partial(_IDEMPOTENT_WRITES[0], name) for name in ("left", "right")]
    if is_fixed:
        writes = [lambda: store.mset({"key:left": 1, "key:right": 1})]
    return writes, lambda: store.exists("key:left", "key:right") != 1


def _repeat(is_fixed):
    """A lost reply makes the client repeat a write."""
    write = partial(store.sadd if is_fixed else store.rpush, "orders", 7)
    return [write], lambda: (store.scard if is_fixed else store.llen)("orders") <= 1


def search(seed, *, is_fixed=False, writes=None, **options):
    """Search the program that `seed` generates, with that seed."""
    rng = random.Random(seed)
    window, is_consistent = (_flag, _pair, _repeat)[seed % 3](is_fixed)
    count = (writes or rng.choice((rng.randint(3, WRITES_MAX), WRITES_MAX))) - len(window)
    steps = [partial(rng.choice(_IDEMPOTENT_WRITES), number) for number in range(count)]
    position = rng.randint(0, count)
    steps[position:position] = window

    def work():
        for step in steps:
            step()

    @kvctl.simulate(redis=True, seed=seed, **options)
    def test(sim):
        sim.run(work)
        assert is_consistent()

    test()
