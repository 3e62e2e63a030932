"""Compare the asyncio client on Cassandra with the driver's own `execute_async`.

    python -m tests.benchmarks.cassandra_async [-c CLUSTER] [--tasks 64] [--rounds 3] [--seconds 3]

It uses a running Cassandra cluster, by name or URL, and deletes its keys afterward. The clients
take turns, in reverse order in every other round. It prints a table.
"""

import argparse
import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from itertools import cycle
from statistics import median
from typing import Any, NamedTuple
from uuid import uuid4

from cassandra import ConsistencyLevel
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Cluster

import kvctl
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from kvctl.extensions.cassandra.engine import CassandraEngine
from kvctl.extensions.targets.cassandra.auth import given_credentials
from kvctl.extensions.targets.cassandra.schema import table_name
from kvctl.text.store_url import split_server
from tests.benchmarks.report import describe_machine

KEYS = [f"bench:{uuid4().hex}".encode() for _ in range(1000)]
VALUE = b"v" * 100
TIMEOUT_S = 30.0
DRIVER, KVCTL = "`execute_async`", "`connect_async`"

Call = Callable[[bytes], Awaitable[object]]
"""A function that sends one request for a key."""


class Result(NamedTuple):
    requests_per_s: float
    client_cpu_us: float


def awaitable(response: Any) -> asyncio.Future[object]:
    """Adapt a driver future in the least costly way that an asyncio application could."""
    loop = asyncio.get_running_loop()
    future = loop.create_future()
    response.add_callbacks(
        lambda rows: loop.call_soon_threadsafe(future.set_result, rows),
        lambda error: loop.call_soon_threadsafe(future.set_exception, error),
    )
    return future


@contextmanager
def driver_calls(engine: CassandraEngine) -> Iterator[dict[str, Call]]:
    """Yield the workloads for a driver session with default settings and prepared statements."""
    addresses = [split_server(server) for server in engine.url.servers]
    credentials = given_credentials(engine.url)
    login = PlainTextAuthProvider(*credentials) if credentials else None
    table = table_name(engine.connection.keyspace)
    with Cluster(addresses, auth_provider=login) as driver:
        session = driver.connect(wait_for_all_pools=True)
        insert = session.prepare(f"INSERT INTO {table} (key, value) VALUES (?, ?)")
        select = session.prepare(f"SELECT value FROM {table} WHERE key = ?")
        insert.consistency_level = select.consistency_level = ConsistencyLevel.QUORUM
        yield {
            "put": lambda key: awaitable(session.execute_async(insert, (key, VALUE))),
            "get": lambda key: awaitable(session.execute_async(select, (key,))),
        }


async def measure(call: Call, tasks: int, seconds: float) -> Result:
    """Run `tasks` concurrent tasks, each with one request in flight."""
    keys = cycle(KEYS)
    started_s, started_cpu_s = time.monotonic(), time.process_time()

    async def send_requests() -> int:
        count = 0
        while time.monotonic() < started_s + seconds:
            await call(next(keys))
            count += 1
        return count

    total = sum(await asyncio.gather(*(send_requests() for _ in range(tasks))))
    cpu_s = time.process_time() - started_cpu_s
    return Result(total / (time.monotonic() - started_s), cpu_s / total * 1e6)


async def compare(workload: str, calls: Mapping[str, Call], arguments: argparse.Namespace) -> None:
    """Print a row of medians for each client, after one round that warms up the servers."""
    runs: dict[str, list[Result]] = {name: [] for name in calls}
    order = list(calls)
    for _ in range(1 + arguments.rounds):
        for name in order:
            runs[name].append(await measure(calls[name], arguments.tasks, arguments.seconds))
        order.reverse()
    medians = {
        name: Result(*map(median, zip(*results[1:], strict=True))) for name, results in runs.items()
    }
    for name, (rate, cpu_us) in medians.items():
        share = rate / medians[DRIVER].requests_per_s
        print(f"| {workload} | {name} | {rate:,.0f} | {share:.0%} | {cpu_us:.0f} |")


async def run(engine: CassandraEngine, arguments: argparse.Namespace) -> None:
    async with kvctl.connect_async(arguments.cluster, timeout_s=TIMEOUT_S) as client:
        calls: dict[str, Call] = {"put": lambda key: client.put(key, VALUE), "get": client.get}
        try:
            await asyncio.gather(*map(calls["put"], KEYS))
            print("| Workload | Client | Requests/s | Relative | Client CPU (µs per request) |")
            print("| --- | --- | --- | --- | --- |")
            with driver_calls(engine) as baseline:
                for workload, call in calls.items():
                    await compare(workload, {DRIVER: baseline[workload], KVCTL: call}, arguments)
        finally:
            await asyncio.gather(*map(client.delete, KEYS))
    print(f"\nHardware: {describe_machine()}.")


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.benchmarks.cassandra_async",
        description=(__doc__ or "").partition("\n")[0],
    )
    parser.add_argument("-c", "--cluster", help="Name or URL of the cluster.")
    parser.add_argument("--tasks", type=int, default=64, help="Number of concurrent tasks.")
    parser.add_argument("--rounds", type=int, default=3, help="Runs per client and workload.")
    parser.add_argument("--seconds", type=float, default=3.0, help="Duration of each run.")
    arguments = parser.parse_args()
    if min(arguments.tasks, arguments.rounds, arguments.seconds) <= 0:
        parser.error("--tasks, --rounds and --seconds must be positive")
    with closing(open_engine(EngineOptions(arguments.cluster))) as engine:
        if not isinstance(engine, CassandraEngine):
            parser.error("the cluster must be a Cassandra cluster")
        asyncio.run(run(engine, arguments))


if __name__ == "__main__":
    main()
