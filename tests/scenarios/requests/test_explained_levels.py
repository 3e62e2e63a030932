"""Experiments that check `kvctl config explain` against simulated data centers."""

import pytest

from kvctl.cluster.config.explain import explain, explain_levels
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import UnavailableError

DETECTION_S = 8.0
REPLICAS = {"a": 2, "b": 2}


@pytest.mark.parametrize("level", ["local", "quorum", "each"])
def test_a_read_can_miss_a_write_that_fallback_nodes_acknowledged(level: str) -> None:
    cluster = SimulatedCluster(dc="aaaabb", replicas=REPLICAS, mode="sloppy")
    client = Driver(cluster, 0).client("client")
    primaries, fallbacks = cluster.ring.preference_list(cluster.ring.partition_of(b"k"))
    readers = [node for node in primaries if node not in ("n5", "n6")]
    cluster.isolate([*readers, "n6"] if level == "quorum" else readers)
    cluster.run_for(DETECTION_S)
    client.put("k", "v", via=fallbacks[0], level=level)
    assert not client.get("k", via=readers[0], level=level).found

    stated = next(item for item in explain_levels(cluster.config) if item.level == level)
    assert "holds only if no fallback node" in stated.sees


@pytest.mark.parametrize(("dc", "mode"), [("aaaabb", "strict"), ("aabb", "sloppy")])
def test_fallback_nodes_are_not_mentioned_if_none_can_be_used(dc: str, mode: str) -> None:
    config = SimulatedCluster(dc=dc, replicas=REPLICAS, mode=mode).config
    assert not any("fallback" in level.sees for level in explain_levels(config))


def test_w_healthy_nodes_are_not_enough_if_they_are_in_one_data_center() -> None:
    cluster = SimulatedCluster(dc="aaabbb", replicas=REPLICAS, mode="sloppy")
    client = Driver(cluster, 0).client("client")
    cluster.isolate(["n1", "n2", "n3"])
    cluster.run_for(DETECTION_S)
    with pytest.raises(UnavailableError, match="W=3 required"):
        client.put("k", "v", via="n1")

    guarantees = explain(cluster.config.quorum, nodes=6, has_dcs=True).guarantees
    texts = [item.text for item in guarantees if "healthy node" in item.text]
    assert len(texts) == 2
    assert all("counting no more in each data center than" in text for text in texts)
