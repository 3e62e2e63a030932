"""Tests for the built-in engine's health check."""

from pathlib import Path

import pytest

from kvctl.cluster.monitoring import status
from kvctl.cluster.monitoring.status import run_health_check
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl.engine.reports import NodeReply
from kvctl.health.status_report import assess_status, with_lateness
from kvctl_node.protocol.status import NodeSnapshot
from tests.cli.stopped_cluster import make_cluster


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
    replies = {name: NodeReply(snapshot) for name, snapshot in snapshots.items()}
    report = run_health_check(directory, config, ClusterRun(), lambda *_: replies)
    nodes = with_lateness(report, assess_status(report, config)).nodes
    assert {node.id: node.pace for node in nodes if node.pace} == {"n2": "too late"}
