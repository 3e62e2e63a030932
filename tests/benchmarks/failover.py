"""Measure what a client notices in the first seconds after a node has stopped making progress.

    python -m tests.benchmarks.failover [--rounds 3] [--clients asyncio,batch,redis] [--faults ...]

One client sends 100 puts and 100 gets per second to five nodes. The load is open-loop: a request
starts on schedule, however many earlier ones are still waiting.
"""

import argparse
import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from statistics import median_low
from typing import NamedTuple

from redis import RedisError
from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff

import kvctl
from kvctl.client import Pending
from kvctl.gateway.settings import GatewaySettings
from kvctl_node.errors import StoreError
from tests.benchmarks.report import describe_machine

NODES = 5
KEYS = [f"key{number}" for number in range(2000)]
VALUE = b"v" * 100
RATE_HZ = 100
WARM_UP_S, FAULT_S = 1.0, 4.0
TIMEOUT_S = 5.0
DELAYED_S = 0.5

FAULTS: dict[str, tuple[str, Callable[[kvctl.Cluster], object]]] = {
    "pause": ("pause n2", lambda cluster: cluster.pause("n2")),
    "disk": ("disk n2 --delay 1s", lambda cluster: cluster.disk("n2", delay="1s")),
    "isolate": ("isolate n2", lambda cluster: cluster.isolate("n2")),
    "partition": ("partition n1,n2", lambda cluster: cluster.partition("n1,n2")),
}


class Sample(NamedTuple):
    is_put: bool
    latency_s: float
    has_failed: bool


def schedule() -> Iterator[tuple[float, str, str]]:
    """Yield the start time and the keys of each put and get. A key is used once per run."""
    count, started_at = int((WARM_UP_S + FAULT_S) * RATE_HZ), time.monotonic()
    keys = random.sample(KEYS, 2 * count)
    for number in range(count):
        yield started_at + number / RATE_HZ, keys.pop(), keys.pop()


async def run_tasks(
    put: Callable[[str, bytes], Awaitable[object]], get: Callable[[str], Awaitable[object]]
) -> list[Sample]:
    """Run each request of the schedule in a task of its own."""

    async def measure(request: Awaitable[object], *, is_put: bool) -> Sample:
        started_at = time.monotonic()
        try:
            await request
        except StoreError, RedisError:
            return Sample(is_put, time.monotonic() - started_at, has_failed=True)
        return Sample(is_put, time.monotonic() - started_at, has_failed=False)

    tasks = []
    for due_at, put_key, get_key in schedule():
        await asyncio.sleep(due_at - time.monotonic())
        tasks.append(asyncio.create_task(measure(put(put_key, VALUE), is_put=True)))
        tasks.append(asyncio.create_task(measure(get(get_key), is_put=False)))
    return await asyncio.gather(*tasks)


def run_asyncio(cluster: kvctl.Cluster) -> list[Sample]:
    client = cluster.async_client(timeout_s=TIMEOUT_S)
    return asyncio.run(run_tasks(client.put, client.get))


def run_batch(cluster: kvctl.Cluster) -> list[Sample]:
    done: list[Pending] = []
    with cluster.client(timeout_s=TIMEOUT_S).batch(on_done=done.append) as batch:
        for due_at, put_key, get_key in schedule():
            batch.wait(due_at - time.monotonic())
            time.sleep(max(0.0, due_at - time.monotonic()))
            batch.put(put_key, VALUE)
            batch.get(get_key)
    return [
        Sample(request.writes, request.finished_at - request.started_at, request.error is not None)
        for request in done
    ]


def run_redis(cluster: kvctl.Cluster) -> list[Sample]:
    """Use redis-py's connection pool, which gives each concurrent command its own connection."""

    async def run(port: int) -> list[Sample]:
        no_retry = Retry(NoBackoff(), 0)
        async with Redis(
            host="127.0.0.1", port=port, retry=no_retry, max_connections=1000
        ) as redis:
            return await run_tasks(redis.set, redis.get)

    return asyncio.run(run(cluster.gateway().port))


CLIENTS = {"asyncio": run_asyncio, "batch": run_batch, "redis": run_redis}


def run_once(client: str, fault: str) -> tuple[int, float]:
    """Return the number of delayed or failed puts and the slowest get, on a new cluster."""
    with kvctl.Cluster(nodes=NODES) as cluster, ThreadPoolExecutor(1) as thread:
        with cluster.client().batch() as batch:
            batch.put_all((key, VALUE) for key in KEYS)
        if client == "redis":
            cluster.set_gateway(GatewaySettings(port=0))

        def inject() -> None:
            time.sleep(WARM_UP_S)
            FAULTS[fault][1](cluster)

        injection = thread.submit(inject)
        samples = CLIENTS[client](cluster)
        injection.result()
        cluster.heal()
    puts = [sample for sample in samples if sample.is_put]
    gets = [sample for sample in samples if not sample.is_put]
    return (
        sum(put.has_failed or put.latency_s > DELAYED_S for put in puts),
        max(float("inf") if get.has_failed else get.latency_s for get in gets),
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--rounds", type=int, default=3, help="Runs per fault and client.")
    parser.add_argument("--clients", default=",".join(CLIENTS), help="Clients to measure.")
    parser.add_argument("--faults", default=",".join(FAULTS), help="Faults to inject.")
    arguments = parser.parse_args()
    print("| Fault | Client | Delayed or failed puts | In the worst run | Slowest get (s) |")
    print("| --- | --- | --- | --- | --- |")
    for fault in arguments.faults.split(","):
        for client in arguments.clients.split(","):
            runs = [run_once(client, fault) for _ in range(arguments.rounds)]
            puts, gets_s = zip(*runs, strict=True)
            cells = (
                f"`{FAULTS[fault][0]}`",
                client,
                median_low(puts),
                max(puts),
                f"{max(gets_s):.2f}",
            )
            print(f"| {' | '.join(map(str, cells))} |", flush=True)
    print(f"\nkvctl {kvctl.__version__}. Hardware: {describe_machine()}.")


if __name__ == "__main__":
    main()
