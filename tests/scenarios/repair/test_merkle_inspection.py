"""Tests that descending two nodes' Merkle trees finds exactly the key that differs."""

import pytest

from kvctl.analysis.merkle.merkle_diff import (
    TreeLevel,
    TreePosition,
    compare_children,
    compare_keys,
)
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.admin_messages import MERKLE_HASHES, MERKLE_KEYS
from kvctl_node.ring.partitioner import LEAVES_PER_PARTITION, leaf_of
from tests.scenarios.repair.helpers import (
    MANUAL_REPAIR_ONLY,
    admin,
    corrupt_keys,
    position_of,
    send_admin,
    store,
    version,
)
from tests.scenarios.responses import failure_kind

PAIR = ("n1", "n2")


@pytest.fixture
def cluster():
    """Return three nodes with identical data, except that n2 lacks `cart:7`."""
    simulated = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY)
    simulated.run_for(5)
    for number in range(20):
        for name in ("n1", "n2", "n3"):
            if (name, number) != ("n2", 7):
                store(simulated, name, b"cart:%d" % number, version(b"x"))
    return simulated


def children_at(cluster, position):
    """Query both nodes for a tree position, as the dashboard does, and compare its children."""
    first, second = position.pair
    query = {"level": int(position.level), "parents": [position.parent]}
    responses = [
        admin(cluster, via, "merkle_hashes", peer=peer, **query)
        for via, peer in ((first, second), (second, first))
    ]
    assert all(response["ready"] for response in responses)
    return compare_children(list(map(MERKLE_HASHES.read_answer, responses)))


def test_descending_differences_leads_to_differing_key(cluster):
    position = TreePosition(PAIR)
    while position.level is not TreeLevel.KEYS:
        differing = [child for child in children_at(cluster, position) if not child.is_equal]
        assert len(differing) == 1, position
        position = position.descend(differing[0].number)
    listings = [
        MERKLE_KEYS.read_answer(
            admin(cluster, via, "merkle_keys", peer=peer, leaf=position.parent)
        ).keys
        for via, peer in (PAIR, PAIR[::-1])
    ]
    differing = [key for key in compare_keys(listings) if not key.is_equal]
    assert [(key.key, key.clocks) for key in differing] == [("cart:7", ("n1:1", None))]


@pytest.mark.parametrize(
    ("command", "arguments"),
    [
        ("merkle_hashes", {"peer": "n9", "level": 0}),
        ("merkle", {"peer": "n9"}),
        ("merkle_hashes", {"peer": "n2"}),
        ("merkle_hashes", {"peer": "n2", "level": 4}),
        ("merkle_hashes", {"peer": "n2", "level": True}),
        ("merkle_hashes", {"peer": "n2", "level": 3, "parents": "all"}),
        ("merkle_hashes", {"peer": "n2", "level": 3, "parents": [True]}),
        ("merkle_hashes", {"peer": "n2", "level": 3, "parents": list(range(65))}),
        ("merkle_keys", {"peer": "n2", "leaf": -1}),
        ("merkle_keys", {"peer": "n2", "leaf": 1 << 40}),
        ("merkle_keys", {"peer": "n2", "leaf": 1, "start": "text"}),
    ],
)
def test_invalid_query_is_rejected_with_message(cluster, command, arguments):
    reply = send_admin(cluster, "n1", command, **arguments)
    assert failure_kind(reply) == FailureKind.INVALID
    assert " " in reply.message and not reply.message.endswith(".")


def test_unshared_parents_have_no_children(cluster):
    found = admin(cluster, "n1", "merkle_hashes", peer="n2", level=3, parents=[1 << 30])
    assert found == {"ready": True, "children": [], "hashes": ""}


def test_inspecting_a_corrupt_range_fails_instead_of_omitting_keys(cluster):
    cluster.put("n1", "k", "v", w=3)
    leaf = position_of(cluster, "k")[0] * LEAVES_PER_PARTITION + leaf_of(b"k")
    corrupt_keys(cluster, "n1", "k")
    assert (
        "cannot read range"
        in send_admin(cluster, "n1", "merkle_keys", peer="n2", leaf=leaf).message
    )
    cluster.node("n1").parts.replica.merkle.invalidate(position_of(cluster, "k")[0])
    assert not admin(cluster, "n1", "merkle_hashes", peer="n2", level=0, parents=[])["ready"]


def test_comparing_a_range_that_the_nodes_do_not_share_starts_no_exchange(cluster):
    reply = send_admin(cluster, "n1", "merkle", peer="n2", partition=cluster.config.partitions)
    assert "not both replicas" in reply.message
    assert not admin(cluster, "n1", "repair_status")["pairs"]
