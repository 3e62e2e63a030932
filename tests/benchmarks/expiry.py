"""Measure how fast a cluster reclaims expired keys, and whether its size levels off.

    python -m tests.benchmarks.expiry [--keys 50000] [--seconds 150]

The rate runs from the end of the grace period until no node holds a key, so it includes GC's 5 s
safety pause.
"""

import argparse
import time
from contextlib import suppress

from kvctl import Client, Cluster
from kvctl_node.config import ClusterConfig, NodeSpec, RepairConfig, TimingConfig

GRACE_S = 8
CONFIG = ClusterConfig(
    nodes=(NodeSpec("n1"), NodeSpec("n2"), NodeSpec("n3")),
    timing=TimingConfig(hint_ttl_ms=2_000, retry_window_ms=5_000),
    repair=RepairConfig(reap_grace_ms=GRACE_S * 1000),
)
VALUE = b"v" * 100
WRITES_PER_S = 1000
TTL_S = 2
LOAD_S = 15
"""The time allowed for loading the backlog, after which all of its keys expire at once."""
RELEASE_S = 25
REPORT_INTERVAL_S = 10
MIB = 1024 * 1024


def report(cluster: Cluster, label: str) -> None:
    """Print the key count, data size and memory of the node that has the most of each."""
    snapshots = [node.snapshot for node in cluster.status(timeout_s=10).nodes]
    rss_bytes = max(snapshot.rss_bytes for snapshot in snapshots)
    disk_bytes = max(data_bytes(cluster, spec.name) for spec in CONFIG.nodes)
    print(
        f"{label:>10}: {max(snapshot.keys for snapshot in snapshots):7,} keys, "
        f"{disk_bytes / MIB:5.1f} MiB on disk, {rss_bytes / MIB:5.1f} MiB of memory",
        flush=True,
    )


def data_bytes(cluster: Cluster, name: str) -> int:
    """Return the size of a node's database, write-ahead log and SSTables."""
    total = 0
    for path in cluster.directory.node(name).rglob("*.sqlite*"):
        with suppress(FileNotFoundError):  # A compaction has just replaced it.
            total += path.stat().st_size
    return total


def write(client: Client, numbers: range, **expiry: float) -> None:
    with client.batch() as batch:
        batch.put_all(((f"key:{number}", VALUE) for number in numbers), **expiry)


def measure_backlog(keys: int) -> None:
    """Let all keys expire at once, and time their removal from the end of the grace period."""
    with Cluster(config=CONFIG) as cluster, cluster.client() as client:
        expires_s = time.time() + LOAD_S
        write(client, range(keys), expires_ms=int(expires_s * 1000))
        if time.time() > expires_s:
            raise SystemExit(f"loading took more than {LOAD_S} s; use fewer --keys")
        report(cluster, "loaded")
        time.sleep(expires_s + GRACE_S - time.time())
        while any(node.snapshot.keys for node in cluster.status(timeout_s=10).nodes):
            time.sleep(0.5)
        elapsed_s = time.time() - expires_s - GRACE_S
        print(f"reclaimed {keys:,} keys in {elapsed_s:.1f} s: {keys / elapsed_s:,.0f} per second")
        time.sleep(RELEASE_S)
        report(cluster, f"{RELEASE_S} s later")


def measure_steady_load(seconds: int) -> None:
    """Write new keys with a short TTL at a fixed rate, and report the cluster's size."""
    with Cluster(config=CONFIG) as cluster, cluster.client() as client:
        started_s, step = time.monotonic(), WRITES_PER_S // 10
        for written in range(step, seconds * WRITES_PER_S + 1, step):
            write(client, range(written - step, written), ttl_s=TTL_S)
            time.sleep(max(0, started_s + written / WRITES_PER_S - time.monotonic()))
            if written % (REPORT_INTERVAL_S * WRITES_PER_S) == 0:
                report(cluster, f"{time.monotonic() - started_s:.0f} s")


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m tests.benchmarks.expiry", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("--keys", type=int, default=50_000, help="Size of the backlog, or 0.")
    parser.add_argument("--seconds", type=int, default=150, help="Duration of the load, or 0.")
    arguments = parser.parse_args()
    if arguments.keys > 0:
        measure_backlog(arguments.keys)
    if arguments.seconds > 0:
        measure_steady_load(arguments.seconds)


if __name__ == "__main__":
    main()
