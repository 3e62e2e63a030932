"""Tests that the dashboard's fallback nodes and quorums are those that coordinators really use."""

import pytest

from kvctl.dashboard.model.ring_walk import walk_key
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.health.availability import ring_availability
from kvctl.health.quorum_summary import describe_quorum
from kvctl.health.request_model import RangeHealth
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import StoreError
from kvctl_node.topology.cluster_map import Phase
from tests.support.held_change import hold_change
from tests.support.observed_cluster import ObservedCluster

pytestmark = pytest.mark.slow
DETECTION_S = 8


def joining_cluster() -> ObservedCluster:
    """Return three sloppy nodes without a fallback node, and an n4 that never finishes joining."""
    cluster = ObservedCluster(3, mode="sloppy", partitions=16)
    hold_change(cluster, Phase.PENDING, add=[cluster.add_host("n4")])
    return cluster


def test_a_joining_node_is_not_shown_as_a_fallback() -> None:
    cluster = joining_cluster()
    assert walk_key(cluster.poll(), "k").fallbacks == ()
    cluster.kill("n2")
    assert "n4" not in [slot.node for slot in walk_key(cluster.poll(), "k").slots]


def test_a_joining_node_does_not_complete_a_predicted_write_quorum() -> None:
    cluster = joining_cluster()
    cluster.kill("n2")
    cluster.kill("n3")
    view = cluster.watch(DETECTION_S, every_s=DETECTION_S)
    with Driver(cluster, seed=0) as driver, pytest.raises(StoreError):
        driver.client("client").put("k", "v", via="n1")
    predicted = ring_availability(view.assessment.model)
    assert {availability.writes for availability in predicted} == {RangeHealth.BROKEN}


def test_the_level_applies_in_a_single_named_data_center() -> None:
    config = ClusterConfig(
        nodes=tuple(NodeSpec(f"n{number}", dc="a") for number in range(1, 4)),
        replicas={"a": 3},
        quorum=QuorumConfig(3, 3, 3, "strict"),
        level="local",
        partitions=16,
        cluster_id="virtual",
    )
    cluster = ObservedCluster(config=config)
    cluster.kill("n3")
    view = cluster.watch(DETECTION_S, every_s=DETECTION_S)
    with Driver(cluster, seed=0) as driver:
        driver.client("client").put("k", "v")
    predicted = ring_availability(view.assessment.model)
    assert {availability.writes for availability in predicted} == {RangeHealth.DEGRADED}
    assert "R=2 W=2 local" in describe_quorum(view.quorum, view.ring, ())
