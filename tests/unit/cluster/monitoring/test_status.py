"""Tests for how `kvctl status` reports a node that is up but degraded."""

from __future__ import annotations

from pathlib import Path

import pytest

from kvctl.cluster.monitoring.status import _node_health
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import ProcessState
from kvctl_node.config import StorageConfig
from kvctl_node.protocol.status import NodeSnapshot, StorageStats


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
