"""Tests for the problems that a node reports in its snapshot."""

import pytest

from kvctl.cluster.monitoring.poll import polled_status
from kvctl.engine.reports import NodeReply
from kvctl.engine.up_options import UpOptions
from kvctl_node.protocol.status import NodeSnapshot, StorageStats
from tests.cluster.fast_timing import fast_config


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
def test_the_wording_of_a_degraded_node(snapshot: NodeSnapshot, reason: str) -> None:
    status = polled_status(fast_config(UpOptions(nodes=1)), {"n1": NodeReply(snapshot)})
    assert [(node.state, node.reason) for node in status.nodes] == [("up", reason)]
