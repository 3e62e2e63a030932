"""Compare the cost of a key's first writes with its cost after many more.

    python -m tests.benchmarks.aging [--rounds 3] [--kvctl KVCTL ...] [--keys K] [WORKLOAD ...]

Each run starts an empty cluster and writes all keys in passes. A *new* store is measured over the
4th to 10th pass, and an *old* one over 64 later passes, because the length of an idempotency log
cycles. The installations run one at a time, and their order is reversed in every other round. The
benchmark prints a table, and its progress on stderr.
"""

import argparse
import json
import os
import shutil
import sys
import textwrap
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from itertools import cycle, islice
from pathlib import Path
from statistics import median
from typing import NamedTuple

from kvctl import Client
from kvctl.client.batch import Batch
from tests.benchmarks.bulk import DefaultCluster, default_cluster, measure, write_records
from tests.benchmarks.report import describe_machine
from tests.benchmarks.scan import VALUE_BYTES, make_records

WARM_UP_PASSES = 3
NEW_PASSES = 7
OLD_PASSES = 64
READS = 20_000
SET_ELEMENTS = 3
STOPPED_NODE = "n3"
NIGHT_MS = 1000
"""The retry window of the nightly load, so that request IDs expire between loads."""
_HEADER = (
    "| Workload | Keys | Nodes | Store | Node CPU (µs/write) | Reads/s | Bytes per key |",
    "| --- | --- | --- | --- | --- | --- | --- |",
)


class Writer:
    """The passes of the workloads. Each writes every key once."""

    def __init__(self, cluster: DefaultCluster, client: Client, keys: int, in_flight: int) -> None:
        self.records = make_records(keys)
        self.passes = 0
        self._cluster = cluster
        self._client = client
        self._in_flight = in_flight
        self._contexts: dict[str, str] = {}

    @contextmanager
    def batch(self, client: Client | None = None) -> Iterator[Batch]:
        """Yield a batch, and exit if any of its requests fails."""
        with (client or self._client).batch(self._in_flight, raise_errors=False) as batch:
            yield batch
        if batch.failed:
            raise SystemExit(f"{batch.failed} requests to {self._cluster.store} failed")

    def put(self) -> None:
        with self.batch() as batch:
            batch.put_all(self.records)

    def put_with_context(self) -> None:
        with self.batch() as batch:
            puts = {
                key: batch.put(key, value, context=self._contexts.get(key))
                for key, value in self.records
            }
        self._contexts = {key: put.result().context for key, put in puts.items()}

    def put_from_new_client(self) -> None:
        with self._cluster.connect() as client, self.batch(client) as batch:
            batch.put_all(self.records)

    def load(self) -> None:
        time.sleep(NIGHT_MS / 1000)
        self._cluster.run("load", write_records(self._cluster.home / "load.jsonl", self.records))

    def delete_or_recreate(self) -> None:
        if self.passes % 2:
            self.put()
            return
        with self.batch() as batch:
            for key, _ in self.records:
                batch.delete(key)

    def increment(self) -> None:
        with self.batch() as batch:
            for key, _ in self.records:
                batch.increment(key)

    def add_to_set(self) -> None:
        with self.batch() as batch:
            for key, _ in self.records:
                batch.set_add(key, f"element {self.passes % SET_ELEMENTS}")


class Workload(NamedTuple):
    label: str
    write: Callable[[Writer], None]
    keys: int = 300
    nodes: int = 3
    in_flight: int = 32
    aging_passes: int = 76
    """The number of passes between the two measurements."""
    has_outage: bool = False
    """Whether a node is down during those passes."""
    config: str = ""
    """The settings that differ from the defaults, in TOML."""


_LARGE = Workload("Plain puts", Writer.put, keys=100_000, in_flight=1024, aging_passes=0)
WORKLOADS = {
    "plain": Workload("Plain puts", Writer.put),
    "context": Workload("Puts with a context", Writer.put_with_context),
    "10k": _LARGE._replace(keys=10_000, nodes=1),
    "30k": _LARGE._replace(keys=30_000, nodes=1),
    "100k": _LARGE,
    "load": _LARGE._replace(
        label="Nightly `load`", write=Writer.load, config=f"timing.retry_window_ms = {NIGHT_MS}"
    ),
    "clients": Workload("A new client for each put of a key", Writer.put_from_new_client),
    "recreate": Workload("Delete and recreate", Writer.delete_or_recreate),
    "counters": Workload("Counters", Writer.increment, aging_passes=0),
    "sets": Workload("Sets", Writer.add_to_set, aging_passes=0),
    "outage": Workload("Plain puts after an outage", Writer.put, has_outage=True),
}


class Cost(NamedTuple):
    """The measurements of a store at one age."""

    write_cpu_us: float
    reads_per_s: float
    bytes_per_key: float


def write_passes(workload: Workload, writer: Writer, passes: int) -> None:
    for _ in range(passes):
        workload.write(writer)
        writer.passes += 1


def measure_cost(cluster: DefaultCluster, workload: Workload, writer: Writer, passes: int) -> Cost:
    """Measure some passes, and then the size and the read throughput of the compacted store."""
    timing = measure(lambda: write_passes(workload, writer, passes), cluster.nodes)
    cluster.run("flush", "--timeout", "10m")
    nodes = json.loads(cluster.run("compact", "--timeout", "10m", "-o", "json"))["nodes"]
    began_s = time.monotonic()
    with writer.batch() as batch:
        batch.get_all(key for key, _ in islice(cycle(writer.records), READS))
    return Cost(
        timing.server_cpu_s * 1e6 / (passes * workload.keys),
        READS / (time.monotonic() - began_s),
        max(node["sstable_bytes"] for node in nodes) / workload.keys,
    )


def run(program: str, workload: Workload, old_passes: int) -> tuple[str, list[Cost]]:
    """Return the name of an installation, and the costs of its new and its old store."""
    with (
        default_cluster(program, "-n", str(workload.nodes), config=workload.config) as cluster,
        cluster.connect() as client,
    ):
        writer = Writer(cluster, client, workload.keys, workload.in_flight)
        write_passes(workload, writer, WARM_UP_PASSES)
        new = measure_cost(cluster, workload, writer, NEW_PASSES)
        if not old_passes:
            return cluster.store, [new]
        if workload.has_outage:
            cluster.run("stop", STOPPED_NODE)
        write_passes(workload, writer, workload.aging_passes)
        if workload.has_outage:
            cluster.run("start", STOPPED_NODE)
            cluster.run("wait", "converged", "--timeout", "10m")
        return cluster.store, [new, measure_cost(cluster, workload, writer, old_passes)]


def format_row(workload: Workload, store: str, runs: Sequence[Sequence[Cost]]) -> str:
    """Return a row with the medians of the runs, each as `new → old`."""
    ages = [map(median, zip(*costs, strict=True)) for costs in zip(*runs, strict=True)]
    cells = [" → ".join(f"{value:,.0f}" for value in cell) for cell in zip(*ages, strict=True)]
    columns = (workload.label, f"{workload.keys:,}", str(workload.nodes), store, *cells)
    return f"| {' | '.join(columns)} |"


def compare(workload: Workload, arguments: argparse.Namespace) -> list[str]:
    """Run the installations in alternating order, and return a row for each."""
    runs: dict[tuple[str, str], list[list[Cost]]] = {}
    for number in range(arguments.rounds):
        for program in reversed(arguments.kvctl) if number % 2 else arguments.kvctl:
            store, costs = run(program, workload, arguments.old_passes)
            runs.setdefault((program, store), []).append(costs)
            print(f"round {number + 1} {format_row(workload, store, [costs])}", file=sys.stderr)
    return [format_row(workload, store, costs) for (_, store), costs in runs.items()]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.benchmarks.aging", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument(
        "workloads", nargs="*", metavar="WORKLOAD", help=f"{', '.join(WORKLOADS)} (default: all)."
    )
    parser.add_argument("--keys", type=int, help="Number of keys (default: the workload's own).")
    parser.add_argument(
        "--nodes", type=int, choices=(1, 3), help="Number of nodes (default: the workload's own)."
    )
    parser.add_argument("--rounds", type=int, default=3, help="Number of runs of each workload.")
    parser.add_argument(
        "--old-passes",
        type=int,
        default=OLD_PASSES,
        help="Number of passes over which to measure the old store, or 0 to omit it.",
    )
    parser.add_argument(
        "--kvctl",
        action="append",
        help="The kvctl command that runs the nodes (default: this one). Repeat it to compare.",
    )
    arguments = parser.parse_args()
    arguments.workloads = arguments.workloads or list(WORKLOADS)
    arguments.kvctl = arguments.kvctl or [str(Path(sys.executable).with_name("kvctl"))]
    if unknown := set(arguments.workloads) - WORKLOADS.keys():
        parser.error(f"unknown workload {min(unknown)!r}")
    if arguments.rounds < 1 or (arguments.keys is not None and arguments.keys < 1):
        parser.error("--keys and --rounds must be positive")
    if arguments.old_passes < 0:
        parser.error("--old-passes must not be negative")
    if arguments.nodes == 1 and "outage" in arguments.workloads:
        parser.error("the outage workload needs 3 nodes")
    for program in arguments.kvctl:
        if shutil.which(program) is None:
            parser.error(f"cannot find the command {program}")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    load = os.getloadavg()[0]
    print(*_HEADER, sep="\n")
    for name in arguments.workloads:
        workload = WORKLOADS[name]
        keys, nodes = arguments.keys or workload.keys, arguments.nodes or workload.nodes
        print(*compare(workload._replace(keys=keys, nodes=nodes), arguments), sep="\n", flush=True)
    conditions = (
        f"Each figure is the median of {arguments.rounds} runs with {VALUE_BYTES}-byte values. "
        f"Measured on {datetime.now(UTC):%Y-%m-%d}, starting at a load average of {load:.1f}. "
        f"Hardware: {describe_machine()}."
    )
    print("", textwrap.fill(conditions, 100, break_on_hyphens=False), sep="\n")


if __name__ == "__main__":
    main()
