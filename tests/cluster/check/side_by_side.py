"""kvctl and Cassandra under the same load, in turn, on this machine.

    python -m tests.cluster.check.side_by_side --rounds 3 --time 10

Three nodes of each, three copies of each key, quorums of two. An acknowledged write is in the log
of two nodes, and the system writes that to the disk (kvctl's durability `os`, Cassandra's
`commitlog_sync: periodic`). The client is `kvctl bench` with values of 100 bytes, with 256 requests
under way and with one. Java gets time to warm up before.

On a busy machine the rates say little, and the processor time of an operation says more: that of
all nodes and of the client.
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
from tests.cluster.check.external_stores import working_in

KEYS = 2000
LOADS = [("put", 256), ("get", 256), ("put", 1), ("get", 1)]


class Figures(NamedTuple):
    """What one run has shown."""

    rate: float
    """Operations a second."""
    latency_ms: float
    """Of the median operation."""
    processor_ms: float
    """For one operation, in all nodes and the client."""


class Side(NamedTuple):
    """One of the two stores."""

    name: str
    client: Client
    nodes: list[psutil.Process]

    def measure(self, workload: str, in_flight: int, seconds: float, run: int) -> Figures:
        """Put the load on it, and take its keys away again."""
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
        before_s = self._processor_s()
        measured = load.run()
        spent_s = self._processor_s() - before_s
        remove_keys(self.client, run)
        assert not measured.errors, measured.samples
        latency_s = LatencyHistogram(measured.histogram).percentile_s(50) or 0.0
        return Figures(
            measured.ops / seconds, latency_s * 1000, spent_s * 1000 / max(measured.ops, 1)
        )

    def _processor_s(self) -> float:
        return sum(sum(one.cpu_times()[:2]) for one in (psutil.Process(), *self.nodes))


def main() -> None:
    """Measure, and print the medians."""
    options = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    options.add_argument("--rounds", type=int, default=3)
    options.add_argument("--time", type=float, default=10.0, help="seconds of a run")
    options.add_argument("--warm-up", type=float, default=20.0, help="seconds of each load before")
    options.add_argument("--heap", type=int, default=512, help="megabytes for each Java")
    given = options.parse_args()
    with ExitStack() as stack:
        sides = started(stack, given.heap)
        number = count(1)
        for workload, in_flight in LOADS:
            sides[1].measure(workload, in_flight, given.warm_up, next(number))
        found: dict[tuple[str, int, str], list[Figures]] = {}
        for turn in range(given.rounds):
            for workload, in_flight in LOADS:
                for side in sides if turn % 2 == 0 else reversed(sides):
                    one = side.measure(workload, in_flight, given.time, next(number))
                    found.setdefault((workload, in_flight, side.name), []).append(one)
                    busy = os.getloadavg()[0]
                    told = f"# {turn} {side.name} {workload} {in_flight}: {one}, load {busy:.1f}"
                    print(told, flush=True)
    print("| load | under way | store | a second | median | processor time |")
    print("| --- | --- | --- | --- | --- | --- |")
    for (workload, in_flight, name), runs in found.items():
        rate, latency_ms, processor_ms = (median(column) for column in zip(*runs, strict=True))
        print(
            f"| {workload} | {in_flight} | {name} | {rate:,.0f} | {latency_ms:.2f} ms "
            f"| {processor_ms:.3f} ms |"
        )


def started(stack: ExitStack, heap_mb: int) -> list[Side]:
    """kvctl and Cassandra, three nodes each, until the stack is closed."""
    cluster = stack.enter_context(Cluster(nodes=3))
    client = stack.enter_context(cluster.client(timeout_s=30.0))
    place = Path(tempfile.mkdtemp(prefix="side-by-side-")) / "nodes"
    url = stack.enter_context(cassandra_cluster(place, 3, heap_mb=heap_mb, quick=False))
    other = stack.enter_context(connect_external(url))
    cast(StoreClient, other).target.create_schema()
    return [
        Side("kvctl", client, [psutil.Process(pid) for pid in cluster.running_pids().values()]),
        Side("Cassandra", other, list(working_in(place))),
    ]


if __name__ == "__main__":
    main()
