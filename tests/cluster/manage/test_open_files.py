"""Tests that nodes stay within their file descriptor budget, and that a low limit is rejected."""

import os
import resource
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from kvctl.api import Cluster
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, StorageConfig
from kvctl_node.runtime.fd_limits import client_fd_budget, node_fd_budget


def open_files(cluster: Cluster) -> list[int]:
    pids = [node.pid for node in cluster.status().nodes]
    return [psutil.Process(pid).num_fds() for pid in pids]


def test_nodes_and_clients_stay_within_their_fd_budgets(three_nodes: Cluster) -> None:
    files = node_fd_budget(three_nodes.config)
    before = psutil.Process().num_fds()
    clients = [three_nodes.client() for _ in range(5)]
    for client in clients:
        client.describe()
        client.put("k", "v")
    used = psutil.Process().num_fds() - before
    assert used <= len(clients) * client_fd_budget(3)
    connected = len(three_nodes.clients)  # Includes the clients of other tests.
    assert max(open_files(three_nodes)) <= files.own + files.peers + connected + 1
    for client in clients:
        client.close()


@pytest.mark.long
def test_node_with_many_sstables_stays_within_its_fd_budget() -> None:
    config = ClusterConfig(
        nodes=(NodeSpec(name="n1"),),
        quorum=QuorumConfig(n=1, r=1, w=1),
        storage=StorageConfig(memtable_bytes=16_384, frozen_memtables_max=64),
    )
    with Cluster(config=config) as cluster:
        client = cluster.client()
        peak = flushes = 0
        while flushes < 40:
            with client.batch() as batch:
                for number in range(300):
                    batch.put(f"{flushes}-{number}", b"x" * 100, blind=True)
            [node] = cluster.status().nodes
            assert node.snapshot is not None
            flushes = node.snapshot.storage.flushes
            peak = max(peak, *open_files(cluster))
        assert peak <= node_fd_budget(cluster.config).total


def run_with_fd_limit(home: Path, limit: int, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "kvctl", *arguments],
        env={**os.environ, "KVCTL_HOME": str(home), "KVCTL_CLUSTER": "few"},
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit)),
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )


@pytest.mark.ci
def test_up_with_a_low_fd_limit_creates_and_starts_nothing(tmp_path: Path) -> None:
    process = run_with_fd_limit(tmp_path, 60, "up", "-n", "5")
    assert process.returncode == 5
    assert "error: each of the 5 nodes needs up to" in process.stderr
    assert "limit is 60" in process.stderr
    assert not (tmp_path / "clusters" / "few").exists()


@pytest.mark.ci
def test_low_fd_limit_rejects_start_and_bench_but_not_stop(
    three_nodes: Cluster,
) -> None:
    in_cluster = ("-c", three_nodes.name)
    process = run_with_fd_limit(three_nodes.home, 24, *in_cluster, "stop", "n1")
    assert process.returncode == 0, process.stderr
    process = run_with_fd_limit(three_nodes.home, 60, *in_cluster, "start", "n1")
    assert process.returncode == 5
    assert "error: each of the 3 nodes needs up to" in process.stderr
    assert three_nodes.status().node("n1").state == "stopped"
    process = run_with_fd_limit(three_nodes.home, 60, *in_cluster, "bench", "--clients", "64")
    assert process.returncode == 5
    assert "error: this benchmark (64 clients) needs up to" in process.stderr


@pytest.mark.ci
def test_status_explains_that_a_low_fd_limit_forces_tcp(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("KVCTL_TRANSPORT", raising=False)
    try:
        assert run_with_fd_limit(tmp_path, 1024, "up", "-n", "1").returncode == 0
        notes = run_with_fd_limit(tmp_path, 1024, "status", "-o", "table").stderr
    finally:
        Cluster(name="few", home=tmp_path).down(purge=True)
    assert "using TCP instead of a Unix socket for n1: the limit of 1024 open files" in notes
    assert "(`ulimit -n`) to 4096" in notes
