"""Tests for `repair="none"`, and for the observers' fallback on nodes that reject it."""

import pytest

from kvctl.client.client import Client
from kvctl.client.observing import observe_key
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.config import RepairConfig
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.peer_messages import ReplicaPut
from kvctl_node.protocol.repair_messages import HandoffPut
from tests.scenarios.repair.helpers import drop_tap, non_replica_for, replicas_agree
from tests.support.simulated_disks import primary_records


class StaleCluster(SimulatedCluster):
    """Four nodes, in which one replica of `k` has missed the second of two concurrent writes."""

    def __init__(self) -> None:
        super().__init__(4, repair=RepairConfig(compare_interval_ms=0))
        self.client: Client = Driver(self, 0).client("client", timeout_s=5.0)
        self.current, _, self.stale = primary_records(self, "k")
        self.forwarder = non_replica_for(self, "k")
        self.client.put("k", "a", w=3)
        self.tap = drop_tap(self.stale, ReplicaPut, HandoffPut)
        self.client.put("k", "b", blind=True, via=self.current)
        self.run_for(1)
        self.tap = drop_tap(self.stale, HandoffPut)
        assert not replicas_agree(self, "k")

    def is_repaired(self) -> bool:
        self.run_for(1)
        return replicas_agree(self, "k")


@pytest.fixture
def cluster() -> StaleCluster:
    return StaleCluster()


@pytest.mark.parametrize("role", ["current", "stale", "forwarder"])
def test_read_without_repair_merges_all_records_and_changes_none(cluster, role):
    before, via = primary_records(cluster, "k"), getattr(cluster, role)
    result = cluster.client.get("k", r="all", repair="none", via=via, explain=True)
    assert sorted(result.values) == [b"a", b"b"]
    assert not result.explanation["answers"][cluster.stale]["current"]
    assert result.explanation["repair"] == []
    assert not cluster.is_repaired() and primary_records(cluster, "k") == before
    cluster.client.get("k", via=via)
    assert cluster.is_repaired()


def test_pipelined_reads_without_repair_change_nothing(cluster):
    with cluster.client.batch() as batch:
        batch.get_all(["k"] * 4, repair="none")
    assert not batch.failed and not cluster.is_repaired()


def test_conflict_scan_leaves_a_stale_replica_stale(cluster):
    [conflict] = cluster.client.scan(conflicts_only=True)
    assert len(conflict.siblings) == 2 and not cluster.is_repaired()


def test_observer_reports_a_request_that_is_invalid_for_another_reason(cluster):
    with pytest.raises(InvalidRequestError, match="n9"):
        observe_key(cluster.client, "k", via="n9")
