"""Measure how closely `kvctl watch` follows a load into three nodes, and its peak memory.

    python -m tests.benchmarks.watch [--keys 20000 200000]

Both times count from the start of `kvctl load`. Run it on an idle machine.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil

from kvctl.api import Cluster
from tests.benchmarks.report import describe_machine

KVCTL = (sys.executable, "-m", "kvctl")
NODES = 3
LINES_PER_MEMORY_SAMPLE = 500
_HEADER = (
    "| Keys | Load without a watch (s) | Load (s) | Last line (s) | Ratio | Watch memory (MB) |",
    "| --- | --- | --- | --- | --- | --- |",
)


def time_load(cluster: Cluster, source: Path) -> float:
    began_s = time.monotonic()
    command = [*KVCTL, "load", str(source)]
    subprocess.run(command, env=_environment(cluster), check=True, capture_output=True)
    return time.monotonic() - began_s


def time_watch(cluster: Cluster, source: Path, keys: int) -> tuple[float, float, int]:
    """Return the times until the load ends and until the last line, and the watch's peak RSS."""
    with cluster.client() as client:
        client.put("ready", "")
    command = [*KVCTL, "watch", "--initial", "-o", "jsonl", "--limit", str(keys), "--for", "10m"]
    with (
        subprocess.Popen(command, env=_environment(cluster), stdout=subprocess.PIPE) as watch,
        ThreadPoolExecutor(1) as executor,
    ):
        assert watch.stdout is not None
        watch.stdout.readline()
        process, peak_bytes, lines = psutil.Process(watch.pid), 0, []
        began_s = last_line_s = time.monotonic()
        load = executor.submit(time_load, cluster, source)
        for line in watch.stdout:
            last_line_s = time.monotonic()
            if len(lines) % LINES_PER_MEMORY_SAMPLE == 0:
                with suppress(psutil.NoSuchProcess):
                    peak_bytes = max(peak_bytes, process.memory_info().rss)
            lines.append(line)
    printed = {change["key"] for change in map(json.loads, lines) if change["now"]}
    if len(printed) != keys:
        raise SystemExit(f"the watch printed the values of {len(printed)} of {keys} keys")
    return load.result(), last_line_s - began_s, peak_bytes


def measure(keys: int) -> str:
    """Return one row of the table."""
    with TemporaryDirectory(prefix="kvctl-bench-") as directory:
        source = Path(directory, "records.jsonl")
        records = ({"key": f"key:{number}", "value": "x" * 100} for number in range(keys))
        source.write_text("".join(f"{json.dumps(record)}\n" for record in records))
        with Cluster(nodes=NODES) as cluster:
            alone_s = time_load(cluster, source)
        with Cluster(nodes=NODES) as cluster:
            load_s, watch_s, peak_bytes = time_watch(cluster, source, keys)
    return (
        f"| {keys:,} | {alone_s:.2f} | {load_s:.2f} | {watch_s:.2f} | {watch_s / load_s:.2f} "
        f"| {peak_bytes / 1e6:.0f} |"
    )


def _environment(cluster: Cluster) -> dict[str, str]:
    return {**os.environ, "KVCTL_HOME": str(cluster.home), "KVCTL_CLUSTER": cluster.name}


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.benchmarks.watch", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument(
        "--keys", type=int, nargs="+", default=[20_000, 200_000], help="Size of each load."
    )
    arguments = parser.parse_args()
    if min(arguments.keys) < 1:
        parser.error("--keys must be positive")
    rows = [measure(keys) for keys in arguments.keys]
    print(*_HEADER, *rows, "", f"Hardware: {describe_machine()}.", sep="\n")


if __name__ == "__main__":
    main()
