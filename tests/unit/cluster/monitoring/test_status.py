"""Tests for how `kvctl status` reports a node that is up but degraded."""

from __future__ import annotations

from pathlib import Path

import pytest

from kvctl.cluster.monitoring import status
from kvctl.cluster.monitoring.status import _node_health, run_health_check
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl.health.status_report import assess_status, with_lateness
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import ProcessState
from kvctl_node.config import StorageConfig
from kvctl_node.protocol.status import NodeSnapshot, StorageStats
from tests.cli.stopped_cluster import make_cluster


@pytest.mark.parametrize(
    ("snapshot", "reason"),
    [
        (NodeSnapshot(), ""),
        (
            NodeSnapshot(accepts_writes=False, storage=StorageStats(frozen_memtables=99)),
            "rejecting writes because too many memtables are waiting to be flushed",
        ),
        (
            NodeSnapshot(state="read-only", accepts_writes=False),
            "rejecting writes because its disk is full",
        ),
        (
            NodeSnapshot(state="corrupt", accepts_writes=False),
            "some records are corrupt and cannot be served; "
            "rejecting writes because its disk is full",
        ),
        (
            NodeSnapshot(state="corrupt", quarantine_kept="there are no other owners"),
            "some records are corrupt and cannot be served; "
            "the corrupt SSTables cannot be replaced yet: there are no other owners",
        ),
        (
            NodeSnapshot(clock_correction_ms=86_400_000),
            "clock is 86,400.0s behind the other nodes; using their time instead",
        ),
        (
            NodeSnapshot(clock_correction_ms=-1500),
            "clock is 1.5s ahead of the other nodes; using their time instead",
        ),
        (
            NodeSnapshot(clock_disputed=True),
            "clock differs from the other nodes; rejecting requests until a majority agrees",
        ),
    ],
)
def test_degraded_node_is_up_with_a_reason(
    snapshot: NodeSnapshot, reason: str, tmp_path: Path
) -> None:
    directory = ClusterDirectory(tmp_path)
    health = _node_health(
        directory, "n1", ClusterRun(), ProcessState.RUNNING, snapshot, StorageConfig()
    )
    assert health == ("up", reason)


def test_a_health_check_judges_commits_by_the_replica_timeout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    directory = make_cluster()
    config = directory.load()
    snapshots = {
        "n1": NodeSnapshot(commit_ms=1),
        "n2": NodeSnapshot(commit_ms=config.timing.replica_timeout_ms),
    }
    monkeypatch.setattr(status, "nodes_elsewhere", lambda *_: list(snapshots))
    monkeypatch.setattr(status, "_query_nodes", lambda *_: (snapshots, {}, {}))
    report = run_health_check(directory, config, ClusterRun(), timeout_s=1)
    nodes = with_lateness(report, assess_status(report, config)).nodes
    assert {node.id: node.pace for node in nodes if node.pace} == {"n2": "too late"}
