"""A search for transactions and scripts that the gateway applies in part or twice under faults."""

import itertools
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import psutil
import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

import kvctl

pytestmark = pytest.mark.long

KEYS = ("a", "b", "c")
FAULT_ROUNDS_MAX = 3
"""A round of faults does not always leave a write indeterminate."""
SCRIPT = "redis.call('append', KEYS[1], ARGV[1]) return redis.call('append', KEYS[1], ARGV[1])"


def append_twice(client: redis.Redis, key: str, word: str, *, as_script: bool) -> str:
    try:
        if as_script:
            client.eval(SCRIPT, 1, key, word)
        else:
            client.pipeline().append(key, word).append(key, word).execute()
    except redis.ResponseError as error:
        return "unknown" if "INDETERMINATE" in str(error) else "rejected"
    except redis.ConnectionError, redis.TimeoutError:
        return "disconnected"
    return "applied"


def inject_faults(cluster: kvctl.Cluster, settings: kvctl.GatewaySettings) -> None:
    for node in cluster.nodes:
        time.sleep(1)
        cluster.kill(node)
        time.sleep(1)
        cluster.start(node)
        cluster.partition([node], [other for other in cluster.nodes if other != node])
        time.sleep(3)
        cluster.heal()
        gateway = psutil.Process(cluster.gateway().pid)
        for process in (*gateway.children(), gateway):
            time.sleep(1)
            process.kill()
        cluster.set_gateway(None)
        cluster.set_gateway(settings)


def test_no_block_is_applied_in_part_or_twice() -> None:
    pytest.importorskip("lupa")
    outcomes, numbers, stop = {}, itertools.count(), threading.Event()

    def work(seed: int) -> None:
        rng = random.Random(seed)
        with redis.from_url(url, retry=Retry(NoBackoff(), 0)) as client:
            while not stop.wait(0.01):
                word, key = str(next(numbers)), rng.choice(KEYS)
                outcomes[word] = append_twice(client, key, f"{word} ", as_script=seed % 2 == 0)

    def compete() -> None:
        with cluster.client() as client:
            while not stop.wait(0.02):
                with suppress(kvctl.StoreError):
                    word, read = str(next(numbers)), client.get(KEYS[0])
                    value = (read.value or b"") + f"{word} {word} ".encode()
                    client.put(KEYS[0], value, if_revision=read.revision)
                    outcomes[word] = "applied"

    with kvctl.Cluster(nodes=3, linearizable=[""]) as cluster, ThreadPoolExecutor(21) as pool:
        cluster.set_gateway(kvctl.GatewaySettings(port=0, scripts=True))
        url = cluster.environment()["REDIS_URL"]
        futures = [pool.submit(compete), *(pool.submit(work, seed) for seed in range(20))]
        settings = kvctl.GatewaySettings(port=cluster.gateway().port, scripts=True)
        try:
            for _ in range(FAULT_ROUNDS_MAX):
                inject_faults(cluster, settings)
                if "unknown" in list(outcomes.values()):
                    break
        finally:
            stop.set()
        for future in futures:
            future.result()
        with redis.from_url(url, decode_responses=True) as client:
            words = "".join(client.mget(KEYS)).split()
    stored = Counter(words)
    tally = Counter((outcome, word in stored) for word, outcome in outcomes.items())
    print(tally)
    assert words[::2] == words[1::2]
    assert set(stored.values()) == {2}
    assert tally["applied", False] == tally["rejected", True] == 0
    assert tally["unknown", False] + tally["unknown", True] > 0
