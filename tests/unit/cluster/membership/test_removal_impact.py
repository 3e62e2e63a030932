"""Tests for estimating a force-removal's data loss from the topology and node reports."""

from types import SimpleNamespace
from typing import Any

import pytest

from kvctl.cluster.membership.removal_impact import estimate_data_loss
from kvctl.engine.loss_estimate import DataLossEstimate
from kvctl.errors import ClusterUnreachableError
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.admin_messages import ChangesAnswer
from kvctl_node.protocol.client_messages import Description, Failed
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap
from tests.unit.cluster.membership.test_progress import changes_response

ROWS = (("n1", "n2"), ("n2", "n3"), ("n3", "n1"), ("n1", "n3"))
RING = PartitionMap(1, NO_PREVIOUS, ("n1", "n2", "n3"), ROWS)
CONFIG = ClusterConfig((), QuorumConfig(n=2, r=1, w=2))


def fake_admin_client(answers: dict[str, ChangesAnswer], *, describes: bool = True) -> Any:
    """Return an admin client whose queries receive the responses in `answers`.

    If `describes` is set, the client can also fetch the ring.
    """
    description = Description(0, "", "shop", RING.to_document(), (2, 1, 1, "sloppy"), {})
    connections = SimpleNamespace(
        query=lambda names, **_: dict.fromkeys(names, description if describes else None)
    )
    return SimpleNamespace(broadcast=lambda _: answers, connections=connections)


def test_ranges_with_no_surviving_replica_are_lost() -> None:
    nodes = fake_admin_client({"n2": changes_response("n2", owned=2, keys=60)})
    assert estimate_data_loss(nodes, ["n1", "n3"], CONFIG) == DataLossEstimate(
        (), 2, of=4, keys=60, enough_for_writes=2
    )
    assert estimate_data_loss(nodes, ["n1"], CONFIG) == DataLossEstimate(
        (), partitions=0, of=4, keys=0
    )


def test_previously_force_removed_nodes_do_not_count_as_replicas() -> None:
    nodes = fake_admin_client({"n2": changes_response("n2", lost=("n3",))})
    assert estimate_data_loss(nodes, ["n1"], CONFIG) == DataLossEstimate(
        (), 2, of=4, keys=None, enough_for_writes=2
    )


@pytest.mark.parametrize("informed", ["n2", "n4"])
def test_the_node_with_the_newest_topology_says_which_nodes_are_lost(informed: str) -> None:
    answers = dict.fromkeys(["n2", "n4"], changes_response("n2"))
    answers[informed] = changes_response("n2", epoch=5, lost=("n3",))
    assert estimate_data_loss(fake_admin_client(answers), ["n1"], CONFIG).partitions == 2


@pytest.mark.parametrize(
    ("level", "node", "warned"),
    [("local", "n1", True), ("local", "n3", False), ("quorum", "n1", False)],
)
def test_removing_a_write_quorum_of_nodes_warns_about_lost_writes(
    level: str, node: str, warned: bool
) -> None:
    nodes = tuple(NodeSpec(f"n{number}", dc=dc) for number, dc in enumerate("baaa", 1))
    config = ClusterConfig(nodes, QuorumConfig(4, 3, 3), replicas={"a": 3, "b": 1}, level=level)
    cost = estimate_data_loss(fake_admin_client({"n2": changes_response("n2")}), [node], config)
    assert ("acknowledged writes may be lost" in "".join(cost.warnings())) == warned


def test_responding_nodes_are_reported_as_running() -> None:
    nodes = fake_admin_client({name: changes_response(name) for name in ("n1", "n2")})
    assert estimate_data_loss(nodes, ["n1", "n3"], CONFIG).running == ("n1",)
    assert estimate_data_loss(nodes, ["n1", "n2"], CONFIG) == DataLossEstimate(("n1", "n2")), (
        "nobody else can tell"
    )


def test_estimate_ignores_a_node_that_has_not_learned_the_ring() -> None:
    nodes = fake_admin_client({name: changes_response(name) for name in ("n2", "n3")})
    expected, query = estimate_data_loss(nodes, ["n1"], CONFIG), nodes.connections.query
    rejection = Failed(0, FailureKind.UNAVAILABLE, "n2 has not learned the current topology")
    nodes.connections.query = lambda names, **_: query(names) | {"n2": rejection}
    assert estimate_data_loss(nodes, ["n1"], CONFIG) == expected


def test_estimate_fails_if_no_node_describes_the_ring() -> None:
    with pytest.raises(ClusterUnreachableError, match="n2"):
        estimate_data_loss(
            fake_admin_client({"n2": changes_response("n2")}, describes=False), ["n1"], CONFIG
        )
