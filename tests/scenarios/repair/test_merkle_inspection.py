"""Tests that descending two nodes' Merkle trees finds exactly the key that differs."""

import pytest

from kvctl.analysis.merkle_diff import TreeLevel, TreePosition, compare_children, compare_keys
from kvctl.sim.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.admin_messages import MERKLE_HASHES, MERKLE_KEYS
from tests.scenarios.repair.helpers import BY_COMMAND_ONLY, admin, ask, store, version
from tests.scenarios.responses import failure_of

PAIR = ("n1", "n2")


@pytest.fixture
def cluster():
    """Return three nodes with identical data, except that n2 lacks `cart:7`."""
    simulated = SimulatedCluster(3, repair=BY_COMMAND_ONLY)
    simulated.run_for(5)
    for number in range(20):
        for name in ("n1", "n2", "n3"):
            if (name, number) != ("n2", 7):
                store(simulated, name, b"cart:%d" % number, version(b"x"))
    return simulated


def level_of(cluster, place):
    """Query both nodes for a tree position, as the dashboard does, and compare its children."""
    first, second = place.pair
    query = {"level": int(place.level), "parents": [place.parent]}
    responses = [
        admin(cluster, via, "merkle_hashes", peer=peer, **query)
        for via, peer in ((first, second), (second, first))
    ]
    assert all(response["ready"] for response in responses)
    return compare_children(list(map(MERKLE_HASHES.read_answer, responses)))


def test_a_person_descends_along_what_differs_to_the_key(cluster):
    position = TreePosition(PAIR)
    while position.level is not TreeLevel.KEYS:
        differing = [child for child in level_of(cluster, position) if not child.is_equal]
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
        ("merkle_hashes", {"peer": "n1", "level": 0}),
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
def test_a_question_that_makes_no_sense_is_refused_with_a_sentence(cluster, command, arguments):
    reply = ask(cluster, "n1", command, **arguments)
    assert failure_of(reply) == FailureKind.INVALID
    assert " " in reply.message and not reply.message.endswith(".")


def test_parents_that_the_pair_does_not_share_have_no_children(cluster):
    found = admin(cluster, "n1", "merkle_hashes", peer="n2", level=3, parents=[1 << 30])
    assert found == {"ready": True, "children": [], "hashes": ""}
