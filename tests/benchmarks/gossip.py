"""Measure the age of heartbeats and the idle CPU use for several values of `timing.gossip_fanout`.

    python -m tests.benchmarks.gossip [--nodes 30] [--seconds 15] [FANOUT ...]

The ages are those that `kvctl gossip -o json` reports, for every pair of nodes. They are sampled
after the CPU use has been measured, because the queries cost CPU time too. The benchmark requires
Linux, and an idle machine.
"""

import argparse
import random
import statistics
import time

from kvctl import Cluster, ClusterConfig, NodeSpec, TimingConfig
from kvctl.cluster.engine import BuiltinEngine
from kvctl.engine.base import EngineOptions
from tests.benchmarks.report import describe_machine
from tests.benchmarks.scale import SETTLE_ROUNDS, measure_idle_cores

FANOUTS = (1, 2, 3)
_HEADER = (
    "| Peers per round | Median age (s) | p99 age (s) | Highest age (s) | Idle CPU (cores) |\n"
    "| --- | --- | --- | --- | --- |"
)


def sample_ages_s(cluster: Cluster, seconds: float) -> list[float]:
    """Return the age of each node's heartbeat of each peer, at random points of the rounds."""
    engine = BuiltinEngine(EngineOptions(cluster=cluster.name, home=cluster.directory.home))
    ages_s: list[float] = []
    deadline_s = time.monotonic() + seconds
    while time.monotonic() < deadline_s:
        for viewer, view in engine.gossip(timeout_s=1.0).items():
            ages_s += [belief.age_ms / 1000 for member, belief in view.items() if member != viewer]
        time.sleep(random.uniform(0, 0.5))
    return ages_s


def measure(cluster: Cluster, seconds: float) -> str:
    """Return the row of the table for a cluster that has just started."""
    timing = cluster.config.timing
    time.sleep(SETTLE_ROUNDS * timing.gossip_interval_ms / 1000)
    cores = measure_idle_cores(cluster.running_pids().values(), seconds)
    ages_s = sample_ages_s(cluster, seconds)
    return (
        f"| {timing.gossip_fanout} | {statistics.median(ages_s):.2f} "
        f"| {statistics.quantiles(ages_s, n=100)[-1]:.2f} | {max(ages_s):.2f} | {cores:.3f} |"
    )


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.benchmarks.gossip", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("fanouts", type=int, nargs="*", default=FANOUTS, help="Peers per round.")
    parser.add_argument("--nodes", type=int, default=30, help="Cluster size.")
    parser.add_argument("--seconds", type=float, default=15.0, help="Duration of each measurement.")
    arguments = parser.parse_args()
    if arguments.nodes < 3 or min(arguments.fanouts) < 1 or not arguments.seconds > 0:
        parser.error("the cluster needs at least 3 nodes, and the other numbers must be positive")
    print(f"Hardware: {describe_machine()}.\n\n{_HEADER}", flush=True)
    nodes = tuple(NodeSpec(f"n{number}") for number in range(1, arguments.nodes + 1))
    for fanout in arguments.fanouts:
        config = ClusterConfig(nodes=nodes, timing=TimingConfig(gossip_fanout=fanout))
        with Cluster(config=config) as cluster:
            print(measure(cluster, arguments.seconds), flush=True)


if __name__ == "__main__":
    main()
