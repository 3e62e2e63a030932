"""Compare kvctl and Cassandra by running the same load against each in turn.

    python -m tests.cluster.check.side_by_side --rounds 3 --time 10

Each store runs three nodes with N = 3 and R = W = 2. An acknowledged write is in the commit log of
two nodes, and the operating system flushes it to disk (kvctl's `os` durability, Cassandra's
`commitlog_sync: periodic`). The client is `kvctl bench` with 100-byte values, and with either 256
requests or one request in flight. The JVMs are warmed up first.

On a busy host, throughput is unreliable. CPU time per operation, summed over all nodes and the
client, is the better measure.
"""

from __future__ import annotations

import argparse
import os
import tempfile
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from statistics import median
from typing import NamedTuple, cast

import psutil

from kvctl.api import Cluster
from kvctl.bench.histogram import LatencyHistogram
from kvctl.bench.runner import remove_keys
from kvctl.bench.workload import WorkloadClient, WorkloadOptions
from kvctl.client import Client
from kvctl.stores.client_adapter import StoreClient, connect_external
from tests.cluster.check.cassandra_nodes import cassandra_cluster
from tests.cluster.check.external_stores import processes_in

KEYS = 2000
LOADS = [("put", 256), ("get", 256), ("put", 1), ("get", 1)]


class Measurement(NamedTuple):
    """The results of one run."""

    rate: float
    """Operations per second."""
    latency_ms: float
    """The median latency."""
    cpu_ms: float
    """CPU time per operation, summed over all nodes and the client."""


class StoreUnderTest(NamedTuple):
    """A store's client and node processes."""

    name: str
    client: Client
    nodes: list[psutil.Process]

    def measure(self, workload: str, in_flight: int, seconds: float, run: int) -> Measurement:
        """Run a workload against the store, then delete the workload's keys."""
        options = WorkloadOptions(
            workload=workload,
            in_flight=in_flight,
            seconds=seconds,
            warm_up_s=0.0,
            keys=KEYS,
            run=run,
        )
        load = WorkloadClient(self.client, options, 1)
        load.preload()
        before_s = self._cpu_s()
        measured = load.run()
        spent_s = self._cpu_s() - before_s
        remove_keys(self.client, run)
        assert not measured.errors, measured.samples
        latency_s = LatencyHistogram(measured.histogram).percentile_s(50) or 0.0
        return Measurement(
            measured.ops / seconds, latency_s * 1000, spent_s * 1000 / max(measured.ops, 1)
        )

    def _cpu_s(self) -> float:
        return sum(sum(process.cpu_times()[:2]) for process in (psutil.Process(), *self.nodes))


def main() -> None:
    """Run the benchmarks and print the medians."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--time", type=float, default=10.0, help="Duration of each run in seconds.")
    parser.add_argument("--warm-up", type=float, default=20.0, help="Warm-up seconds per workload.")
    parser.add_argument("--heap", type=int, default=512, help="Heap size per JVM in megabytes.")
    arguments = parser.parse_args()
    with ExitStack() as stack:
        stores = start_stores(stack, arguments.heap)
        number = count(1)
        for workload, in_flight in LOADS:
            stores[1].measure(workload, in_flight, arguments.warm_up, next(number))
        results: dict[tuple[str, int, str], list[Measurement]] = {}
        for round_number in range(arguments.rounds):
            for workload, in_flight in LOADS:
                for store in stores if round_number % 2 == 0 else reversed(stores):
                    result = store.measure(workload, in_flight, arguments.time, next(number))
                    results.setdefault((workload, in_flight, store.name), []).append(result)
                    load_average = os.getloadavg()[0]
                    label = f"{round_number} {store.name} {workload} {in_flight}"
                    print(f"# {label}: {result}, load {load_average:.1f}", flush=True)
    print("| workload | in flight | store | ops/s | median latency | CPU time per op |")
    print("| --- | --- | --- | --- | --- | --- |")
    for (workload, in_flight, name), runs in results.items():
        rate, latency_ms, cpu_ms = (median(column) for column in zip(*runs, strict=True))
        print(
            f"| {workload} | {in_flight} | {name} | {rate:,.0f} | {latency_ms:.2f} ms "
            f"| {cpu_ms:.3f} ms |"
        )


def start_stores(stack: ExitStack, heap_mb: int) -> list[StoreUnderTest]:
    """Start three nodes each of kvctl and Cassandra, which run until `stack` is closed."""
    cluster = stack.enter_context(Cluster(nodes=3))
    client = stack.enter_context(cluster.client(timeout_s=30.0))
    directory = Path(tempfile.mkdtemp(prefix="side-by-side-")) / "nodes"
    url = stack.enter_context(cassandra_cluster(directory, 3, heap_mb=heap_mb, quick=False))
    cassandra = stack.enter_context(connect_external(url))
    cast(StoreClient, cassandra).target.create_schema()
    return [
        StoreUnderTest(
            "kvctl", client, [psutil.Process(pid) for pid in cluster.running_pids().values()]
        ),
        StoreUnderTest("Cassandra", cassandra, list(processes_in(directory))),
    ]


if __name__ == "__main__":
    main()
