"""Compare the time to restore, delete and hand off keys with the time to load them.

    python -m tests.benchmarks.bulk [--keys 100000] [--rounds 3] [--baseline KVCTL]

Every installation gets the same records, and starts empty in every round. They run one at a time,
and their order is reversed in every other round. The benchmark requires an idle machine. It prints
a table, and its progress on stderr.
"""

import argparse
import json
import os
import resource
import shutil
import signal
import subprocess
import sys
import textwrap
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

import psutil

from kvctl import Client, Cluster, connect
from kvctl.cluster.processes.temporary_home import TemporaryHome
from tests.benchmarks.report import describe_machine
from tests.benchmarks.scan import VALUE_BYTES, Records, Timing, make_records

CLUSTER = "bulk"
RESTARTED_NODE = "n5"
LOAD = "`load` into an empty cluster"
IDLE_CORES = 0.1
"""The CPU use below which a store's servers count as idle."""
IDLE_SAMPLE_S = 0.5
IDLE_SAMPLES_MAX = 600
_HEADER = (
    "| Operation | Store | Time (s) | Relative to `load` | Server CPU (s) | Client CPU (s) |",
    "| --- | --- | --- | --- | --- | --- |",
)


class Row(NamedTuple):
    """An operation on one store."""

    operation: str
    store: str


Measurements = Iterator[tuple[Row, Timing]]
FindServers = Callable[[], Sequence[psutil.Process]]


def _server_cpu_s(find_servers: FindServers) -> float:
    return sum(sum(server.cpu_times()[:2]) for server in find_servers())


def _client_cpu_s() -> float:
    """Return the CPU time of this process and of the commands that it has run."""
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + commands.ru_utime + commands.ru_stime


def _wait_until_idle(find_servers: FindServers) -> float:
    """Wait for the servers' background work to end, and return their CPU time at that point."""
    for _ in range(IDLE_SAMPLES_MAX):
        cpu_s = _server_cpu_s(find_servers)
        time.sleep(IDLE_SAMPLE_S)
        if _server_cpu_s(find_servers) - cpu_s < IDLE_CORES * IDLE_SAMPLE_S:
            return cpu_s
    raise SystemExit("the servers did not become idle")


def measure(operation: Callable[[], object], find_servers: FindServers) -> Timing:
    """Time an operation. The servers' CPU time includes the background work that it leaves."""
    _wait_until_idle(find_servers)
    server_before_s = _server_cpu_s(find_servers)
    began_s, client_before_s = time.monotonic(), _client_cpu_s()
    operation()
    wall_s, client_s = time.monotonic() - began_s, _client_cpu_s() - client_before_s
    return Timing(wall_s, _wait_until_idle(find_servers) - server_before_s, client_s)


class DefaultCluster:
    """A cluster, normally with the default settings, run by one installation of kvctl."""

    def __init__(self, program: str, home: Path) -> None:
        self._program = program
        self.home = home
        self.store = self.run("--version").strip()

    def run(self, *arguments: str | Path) -> str:
        """Run a kvctl command, and return its output."""
        command = [self._program, "-q", "-c", CLUSTER, *map(str, arguments)]
        environment = os.environ | {"KVCTL_HOME": str(self.home)}
        return subprocess.check_output(command, env=environment, text=True)

    def connect(self) -> Client:
        return connect(CLUSTER, home=self.home, timeout_s=60)

    def nodes(self) -> list[psutil.Process]:
        pids = Cluster(name=CLUSTER, home=self.home).running_pids()
        return [psutil.Process(pid) for pid in pids.values()]

    def measure(self, label: str, *arguments: str | Path) -> tuple[Row, Timing]:
        return Row(label, self.store), measure(partial(self.run, *arguments), self.nodes)

    def catch_up(self) -> None:
        """Start the stopped node, and wait until it has received all hints."""
        self.run("start", RESTARTED_NODE)
        self.run("wait", "hints=0", "--timeout", "1h")

    def expect(self, records: Records) -> None:
        """Exit unless the cluster holds exactly these records."""
        dumped = map(json.loads, self.run("dump").splitlines())
        if sorted((record["key"], record.get("value")) for record in dumped) != list(records):
            raise SystemExit(f"{self.store} does not hold the expected {len(records)} records")


@contextmanager
def default_cluster(program: str, *up_options: str, config: str = "") -> Iterator[DefaultCluster]:
    home = TemporaryHome()
    try:
        cluster = DefaultCluster(program, home.path)
        if config:
            config_file = home.path / "config.toml"
            config_file.write_text(config)
            up_options += ("--config", str(config_file))
        cluster.run("up", *up_options)
        try:
            yield cluster
        finally:
            cluster.run("down", "--purge")
    finally:
        home.remove()


def write_records(path: Path, records: Records) -> Path:
    lines = (json.dumps({"key": key, "value": value}) + "\n" for key, value in records)
    path.write_text("".join(lines))
    return path


def run_kvctl(program: str, directory: Path, records: Records) -> Measurements:
    changed = [(key, value[::-1]) for key, value in records]
    original_file = write_records(directory / "original.jsonl", records)
    changed_file = write_records(directory / "changed.jsonl", changed)
    backup = directory / "backup"
    with default_cluster(program) as cluster:
        yield cluster.measure(LOAD, "load", original_file)
        cluster.run("backup", backup)
        cluster.run("load", changed_file)
        label = "`restore --replace`, every key overwritten since"
        yield cluster.measure(label, "restore", backup, "--replace")
        cluster.expect(records)
        yield cluster.measure("`del --prefix`", "del", "--prefix", "key:")
        cluster.expect([])
    with default_cluster(program) as cluster:
        yield cluster.measure("`restore` into an empty cluster", "restore", backup)
        cluster.expect(records)
    with default_cluster(program) as cluster:
        cluster.run("stop", RESTARTED_NODE)
        cluster.run("load", original_file)
        row = Row("A restarted node receives hints for 60% of the keys", cluster.store)
        yield row, measure(cluster.catch_up, cluster.nodes)
        cluster.expect(records)


def compare(
    stores: Sequence[Callable[[Path, Records], Measurements]], keys: int, rounds: int
) -> dict[Row, Timing]:
    """Run the stores in alternating order, and return the medians of each row."""
    records = make_records(keys)
    runs: dict[Row, list[Timing]] = defaultdict(list)
    for number in range(rounds):
        for run_store in reversed(stores) if number % 2 else stores:
            with TemporaryDirectory(prefix="kvctl-bench-") as directory:
                for row, timing in run_store(Path(directory).resolve(), records):
                    runs[row].append(timing)
                    print(f"round {number + 1} {_format_row(row, timing, '')}", file=sys.stderr)
    return {row: Timing(*map(median, zip(*timings, strict=True))) for row, timings in runs.items()}


def _format_row(row: Row, timing: Timing, relative: str) -> str:
    return (
        f"| {row.operation} | {row.store} | {timing.wall_s:.1f} | {relative} "
        f"| {timing.server_cpu_s:.1f} | {timing.client_cpu_s:.1f} |"
    )


def format_table(medians: dict[Row, Timing]) -> list[str]:
    """Return the table's lines. Each time is also given relative to its installation's `load`."""
    load_s = {row.store: timing.wall_s for row, timing in medians.items() if row.operation == LOAD}
    lines = list(_HEADER)
    for row, timing in medians.items():
        relative = timing.wall_s / load_s[row.store]
        lines.append(_format_row(row, timing, f"{relative:.1f}"))
    return lines


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.benchmarks.bulk", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--keys", type=int, default=100_000, help="Number of keys.")
    parser.add_argument("--rounds", type=int, default=3, help="Number of runs of each operation.")
    parser.add_argument(
        "--baseline",
        metavar="KVCTL",
        help="The kvctl command of another release, to measure on clusters of its own.",
    )
    arguments = parser.parse_args()
    if arguments.keys < 1 or arguments.rounds < 1:
        parser.error("--keys and --rounds must be positive")
    arguments.programs = [str(Path(sys.executable).with_name("kvctl"))]
    if arguments.baseline:
        arguments.programs.append(arguments.baseline)
    for program in arguments.programs:
        if shutil.which(program) is None:
            parser.error(f"cannot find the command {program}")
    versions = {subprocess.check_output([program, "--version"]) for program in arguments.programs}
    if len(versions) < len(arguments.programs):
        parser.error("the baseline must report another version, which labels its rows")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Stop the servers on SIGTERM too.
    installations = [partial(run_kvctl, program) for program in arguments.programs]
    load = os.getloadavg()[0]
    medians = compare(installations, arguments.keys, arguments.rounds)
    conditions = (
        f"Each figure is the median of {arguments.rounds} runs with {arguments.keys:,} keys and "
        f"{VALUE_BYTES}-byte values. Measured on {datetime.now(UTC):%Y-%m-%d}, starting at a load "
        f"average of {load:.1f}. Hardware: {describe_machine()}."
    )
    table = format_table(medians)
    print(*table, "", textwrap.fill(conditions, 100, break_on_hyphens=False), sep="\n")


if __name__ == "__main__":
    main()
