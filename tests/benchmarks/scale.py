"""Measure the startup time, idle cost and failure detection time of clusters of several sizes.

    python -m tests.benchmarks.scale [--seconds 20] [NODES ...]

Each cluster is created by `kvctl up -n NODES` in a temporary home. See `kvctl help performance` for
the meaning of the columns. The benchmark requires Linux, and an idle machine.
"""

import argparse
import os
import signal
import subprocess
import sys
import time
from collections.abc import Collection
from pathlib import Path

import psutil

from kvctl import Cluster
from kvctl.cluster.processes.temporary_home import TemporaryHome
from kvctl.engine.event_parsing import read_event
from kvctl.processes.logs import NodeLogTails
from kvctl.processes.polling import poll
from kvctl_node.config.node_layout import EVENT_FILE
from tests.benchmarks.report import describe_machine

SIZES = (5, 20, 50, 100)
SETTLE_ROUNDS = 3
DETECTION_TIMEOUT_S = 300.0
_HEADER = (
    "| Nodes | Gossip interval (s) | Startup (s) | Idle CPU (cores) | Memory (MiB) "
    "| Failure detection (s) |\n| --- | --- | --- | --- | --- | --- |"
)


def _kvctl(home: Path, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    command = [sys.executable, "-m", "kvctl", "-c", "scale", *arguments]
    return subprocess.run(command, env={**os.environ, "KVCTL_HOME": str(home)}, check=False)


def _cpu_s(pids: Collection[int]) -> float:
    """Return the CPU time of all threads. The 10 ms ticks of `times` are too coarse when idle."""
    files = [file for pid in pids for file in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    return sum(int(file.read_text().split()[0]) for file in files) / 1e9


def measure_idle_cores(pids: Collection[int], seconds: float) -> float:
    """Return the number of cores that the processes use over the next `seconds`."""
    started_s, before_s = time.monotonic(), _cpu_s(pids)
    time.sleep(seconds)
    elapsed_s = time.monotonic() - started_s
    return (_cpu_s(pids) - before_s) / elapsed_s


def measure_detection_s(cluster: Cluster) -> float:
    """Kill a node, and return the time until the last of the others marks it down.

    This reads the event logs, because polling the nodes would slow them down.
    """
    pids = cluster.running_pids()
    victim, pid = pids.popitem()
    logs = NodeLogTails(cluster.directory, EVENT_FILE, tuple(pids)).by_name
    for log in logs.values():
        list(log.new_lines())
    killed_s = time.time()
    os.kill(pid, signal.SIGKILL)
    detected_s: dict[str, float] = {}
    for _ in poll(DETECTION_TIMEOUT_S, every_s=1.0):
        for name, log in logs.items():
            for event in map(read_event, log.new_lines()):
                if event and event.kind == "member_down" and event.details()["member"] == victim:
                    detected_s.setdefault(name, event.at_ms / 1000)
        if len(detected_s) == len(pids):
            return max(detected_s.values()) - killed_s
    raise SystemExit(f"only {len(detected_s)} of {len(pids)} nodes marked {victim} down")


def measure(nodes: int, home: Path, seconds: float) -> str:
    """Start a cluster in `home`, and return its row of the table."""
    started_s = time.monotonic()
    _kvctl(home, "up", "-n", str(nodes)).check_returncode()
    startup_s = time.monotonic() - started_s
    cluster = Cluster(name="scale", home=home)
    pids = cluster.running_pids().values()
    interval_s = cluster.config.timing.gossip_interval_ms / 1000
    time.sleep(SETTLE_ROUNDS * interval_s)
    cores = measure_idle_cores(pids, seconds)
    memory_mib = sum(psutil.Process(pid).memory_full_info().pss for pid in pids) / 2**20
    return (
        f"| {nodes} | {interval_s:g} | {startup_s:.1f} | {cores:.3f} | {memory_mib:,.0f} "
        f"| {measure_detection_s(cluster):.1f} |"
    )


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.benchmarks.scale", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("nodes", type=int, nargs="*", default=SIZES, help="Cluster sizes.")
    parser.add_argument("--seconds", type=float, default=20.0, help="Duration of the idle period.")
    arguments = parser.parse_args()
    if min(arguments.nodes) < 3 or not arguments.seconds > 0:
        parser.error("each cluster needs at least 3 nodes, and --seconds must be positive")
    print(f"Hardware: {describe_machine()}.\n\n{_HEADER}", flush=True)
    for nodes in arguments.nodes:
        home = TemporaryHome()
        try:
            print(measure(nodes, home.path, arguments.seconds), flush=True)
        finally:
            _kvctl(home.path, "-q", "down", "--purge")
            home.remove()


if __name__ == "__main__":
    main()
