"""Estimating the data lost by force-removing nodes, from the topology and node reports."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from kvctl.cluster.membership.data_loss import DataLossEstimate, estimate_data_loss
from kvctl.errors import ClusterUnreachableError
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.protocol.admin_messages import ChangesAnswer
from kvctl_node.protocol.client_messages import Description
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap
from tests.unit.cluster.membership.test_progress import answer

ROWS = (("n1", "n2"), ("n2", "n3"), ("n3", "n1"), ("n1", "n3"))
RING = PartitionMap(1, NO_PREVIOUS, ("n1", "n2", "n3"), ROWS)
CONFIG = ClusterConfig((), QuorumConfig(n=2, r=1, w=2))


def nodes_that_say(answers: dict[str, ChangesAnswer], *, describes: bool = True) -> Any:
    """Return an admin client that gets these responses, and the ring if `describes` is set."""
    description = Description(0, "", "shop", RING.to_document(), (2, 1, 1, "sloppy"), {})
    connections = SimpleNamespace(
        query=lambda names, **_: dict.fromkeys(names, description if describes else None)
    )
    return SimpleNamespace(broadcast=lambda _: answers, connections=connections)


def test_partitions_that_only_they_own_are_lost_with_their_keys() -> None:
    nodes = nodes_that_say({"n2": answer("n2", owned=2, keys=60)})
    assert estimate_data_loss(nodes, ["n1", "n3"], CONFIG) == DataLossEstimate(
        (), 2, of=4, keys=60, enough_for_writes=2
    )
    assert estimate_data_loss(nodes, ["n1"], CONFIG) == DataLossEstimate(
        (), partitions=0, of=4, keys=0
    )


def test_who_was_given_up_before_holds_no_copy_either() -> None:
    nodes = nodes_that_say({"n2": answer("n2", lost=("n3",))})
    assert estimate_data_loss(nodes, ["n1"], CONFIG) == DataLossEstimate(
        (), 2, of=4, keys=None, enough_for_writes=2
    )


@pytest.mark.parametrize(("level", "warned"), [("local", True), ("quorum", False)])
def test_as_many_nodes_as_a_write_waits_for_may_have_its_only_copies(
    level: str, warned: bool
) -> None:
    config = ClusterConfig((), QuorumConfig(4, 3, 3), replicas={"a": 3, "b": 1}, level=level)
    cost = estimate_data_loss(nodes_that_say({"n2": answer("n2")}), ["n1"], config)
    assert ("acknowledged writes may be lost" in "".join(cost.warnings())) == warned


def test_those_that_answer_are_running() -> None:
    nodes = nodes_that_say({name: answer(name) for name in ("n1", "n2")})
    assert estimate_data_loss(nodes, ["n1", "n3"], CONFIG).running == ("n1",)
    assert estimate_data_loss(nodes, ["n1", "n2"], CONFIG) == DataLossEstimate(("n1", "n2")), (
        "nobody else can tell"
    )


def test_a_cost_that_nobody_tells_is_not_taken_for_none() -> None:
    with pytest.raises(ClusterUnreachableError, match="n2"):
        estimate_data_loss(nodes_that_say({"n2": answer("n2")}, describes=False), ["n1"], CONFIG)
