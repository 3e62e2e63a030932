"""Compare the time to read every key with that of etcdctl.

    python -m tests.benchmarks.scan [--keys 100000] [--rounds 3] [--baseline KVCTL] [NODES ...]

Every store gets the same records. For each cluster size, the commands run one at a time, and their
order is reversed in every other round. The benchmark requires etcd, etcdctl and an idle machine.
It prints the table for `kvctl help performance`, and its progress on stderr.
"""

import argparse
import base64
import json
import os
import random
import resource
import shlex
import shutil
import signal
import subprocess
import sys
import textwrap
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

import psutil

from kvctl import Cluster
from kvctl.cluster.processes.temporary_home import TemporaryHome
from kvctl.extensions.targets.etcd import request_server
from kvctl.text.store_url import parse_url
from tests.benchmarks.report import describe_machine
from tests.cluster.check.external_stores import etcd_cluster, processes_in

SIZES = (5, 20)
VALUE_BYTES = 100
NARROW_PREFIX = "key:0000001"
"""A prefix that ten keys have."""
ETCD_TRANSACTION_KEYS = 128
SETTLE_S = 3.0
_HEADER = (
    "| Command | Store | Time (s) | Relative to etcdctl | Server CPU (s) | Client CPU (s) |",
    "| --- | --- | --- | --- | --- | --- |",
)

Records = Sequence[tuple[str, str]]


class Command(NamedTuple):
    """A shell command to measure."""

    label: str
    store: str
    script: str
    lines: int
    """The number of lines that it must print."""
    servers: Sequence[psutil.Process]


class Timing(NamedTuple):
    wall_s: float
    server_cpu_s: float
    client_cpu_s: float


def make_records(count: int) -> Records:
    rng = random.Random(0)
    return [(f"key:{number:08d}", rng.randbytes(VALUE_BYTES // 2).hex()) for number in range(count)]


def chunks(records: Records, size: int) -> Iterator[Records]:
    return (records[first : first + size] for first in range(0, len(records), size))


def fill_etcd(url: str, records: Records) -> None:
    """Write the records through the cluster's first member, in transactions."""
    address = url.removeprefix("etcd://").partition(",")[0]
    for chunk in chunks(records, ETCD_TRANSACTION_KEYS):
        encoded = ([base64.b64encode(text.encode()).decode() for text in pair] for pair in chunk)
        puts = [{"request_put": {"key": key, "value": value}} for key, value in encoded]
        request_server(address, "kv/txn", {"success": puts}, parse_url(url))


def start_etcd(stack: ExitStack, directory: Path, records: Records) -> Command:
    url = stack.enter_context(etcd_cluster(directory, 1))
    fill_etcd(url, records)
    address = url.removeprefix("etcd://")
    script = f"ETCDCTL_API=3 etcdctl --endpoints {address} --command-timeout 5m get --prefix key:"
    servers = list(processes_in(directory))
    return Command("`etcdctl get --prefix`", "etcd, one member", script, 2 * len(records), servers)


def start_kvctl(stack: ExitStack, program: str, nodes: int, records: Records) -> list[Command]:
    """Start and fill a cluster with `program`. Return its commands, of which a scan is first."""
    home = TemporaryHome()
    stack.callback(home.remove)
    kvctl = shlex.join(["env", f"KVCTL_HOME={home.path}", program, "-q", "-c", "scan"])

    def run(script: str) -> str:
        return subprocess.check_output(script, shell=True, text=True)

    source, backup = home.path / "records.jsonl", shlex.quote(str(home.path / "backup"))
    lines = (json.dumps({"key": key, "value": value}) + "\n" for key, value in records)
    source.write_text("".join(lines))
    stack.callback(run, f"{kvctl} down --purge")
    run(f"{kvctl} up -n {nodes} && {kvctl} load {shlex.quote(str(source))} && {kvctl} flush")
    pids = Cluster(name="scan", home=home.path).running_pids().values()
    servers = [psutil.Process(pid) for pid in pids]
    store = f"{run(f'{kvctl} --version').strip()}, {nodes} nodes"
    narrow = sum(key.startswith(NARROW_PREFIX) for key, _ in records)
    return [
        Command(label, store, f"{kvctl} {arguments}", count, servers)
        for label, arguments, count in (
            ("`kvctl scan`", "scan", len(records)),
            ("`kvctl dump`", "dump", len(records)),
            ("`kvctl backup`", f"backup {backup} && rm -r {backup}", 1),
            ("`kvctl scan`, piped to `head -1`", "scan | head -1", 1),
            (f"`kvctl scan PREFIX`, {narrow} keys", f"scan {NARROW_PREFIX}", narrow),
        )
    ]


def _clocks(servers: Sequence[psutil.Process]) -> Timing:
    clients = resource.getrusage(resource.RUSAGE_CHILDREN)
    server_cpu_s = sum(sum(server.cpu_times()[:2]) for server in servers)
    return Timing(time.monotonic(), server_cpu_s, clients.ru_utime + clients.ru_stime)


def measure(command: Command, output: Path) -> Timing:
    """Run a command with its output in a file, and check the number of lines."""
    with output.open("wb") as file:
        before = _clocks(command.servers)
        subprocess.run(command.script, shell=True, stdout=file, check=True)
        after = _clocks(command.servers)
    if (lines := output.read_bytes().count(b"\n")) != command.lines:
        raise SystemExit(f"{command.label} printed {lines} lines instead of {command.lines}")
    timing = Timing(*(end - start for start, end in zip(before, after, strict=True)))
    print(f"{command.label}, {command.store}: {timing.wall_s:.2f} s", file=sys.stderr)
    return timing


def measure_rounds(commands: Sequence[Command], rounds: int, output: Path) -> list[str]:
    """Return a row of medians for each command. Times are also given relative to the first."""
    runs: list[list[Timing]] = [[] for _ in commands]
    order = list(enumerate(commands))
    for _ in range(rounds):
        for index, command in order:
            runs[index].append(measure(command, output))
        order.reverse()
    medians = [Timing(*map(median, zip(*timings, strict=True))) for timings in runs]
    return [
        f"| {command.label} | {command.store} | {timing.wall_s:.2f} "
        f"| {timing.wall_s / medians[0].wall_s:.1f} "
        f"| {timing.server_cpu_s:.2f} | {timing.client_cpu_s:.2f} |"
        for command, timing in zip(commands, medians, strict=True)
    ]


def compare(programs: Sequence[str], sizes: Sequence[int], keys: int, rounds: int) -> list[str]:
    """Return the table's rows. After the first size, only etcdctl and `kvctl scan` are measured."""
    records = make_records(keys)
    rows: list[str] = []
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory(prefix="kvctl-bench-"))).resolve()
        etcd = start_etcd(stack, directory / "etcd", records)
        for nodes in sizes:
            with ExitStack() as clusters:
                started = [start_kvctl(clusters, program, nodes, records) for program in programs]
                by_label = list(zip(*started, strict=True))
                if rows:
                    commands = [etcd, *by_label[0]]
                else:
                    commands = [etcd, *(command for same in by_label for command in same)]
                time.sleep(SETTLE_S)
                rows += measure_rounds(commands, rounds, directory / "output")
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.benchmarks.scan", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("nodes", type=int, nargs="*", default=SIZES, help="Cluster sizes.")
    parser.add_argument("--keys", type=int, default=100_000, help="Number of keys.")
    parser.add_argument("--rounds", type=int, default=3, help="Number of runs of each command.")
    parser.add_argument(
        "--baseline",
        metavar="KVCTL",
        help="The kvctl command of another installation, to measure on a cluster of its own.",
    )
    arguments = parser.parse_args()
    if min(arguments.nodes) < 3 or arguments.keys < 1 or arguments.rounds < 1:
        parser.error(
            "each cluster needs at least 3 nodes, and --keys and --rounds must be positive"
        )
    programs = [str(Path(sys.executable).with_name("kvctl"))]
    if arguments.baseline:
        programs.append(arguments.baseline)
    for program in (*programs, "etcd", "etcdctl"):
        if shutil.which(program) is None:
            parser.error(f"cannot find the command {program}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Stop the servers on SIGTERM too.
    load = os.getloadavg()[0]
    rows = compare(programs, arguments.nodes, arguments.keys, arguments.rounds)
    conditions = (
        f"Each figure is the median of {arguments.rounds} runs with {arguments.keys:,} keys and "
        f"{VALUE_BYTES}-byte values. Measured on {datetime.now(UTC):%Y-%m-%d}, starting at a load "
        f"average of {load:.1f}. Hardware: {describe_machine()}."
    )
    print(*_HEADER, *rows, "", textwrap.fill(conditions, 100, break_on_hyphens=False), sep="\n")


if __name__ == "__main__":
    main()
