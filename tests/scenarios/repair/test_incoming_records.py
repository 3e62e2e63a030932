"""Tests that a node rejects expired incoming records, and all records when its disk is full.

A late record could resurrect a key whose tombstone has been reaped. A node that rejects a record
must not acknowledge it, because the sender would then drop its own copy.
"""

import pytest

from kvctl.sim.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import compute_digest
from kvctl_node.protocol.peer_messages import ReplicaPut, ReplicaPutAck
from kvctl_node.protocol.repair_messages import (
    HandoffAck,
    HandoffPut,
    HomeCopies,
    HomeHeld,
    MerkleState,
    RepairKeys,
    RepairKeysReply,
)
from tests.scenarios.repair.helpers import (
    BY_COMMAND_ONLY,
    everywhere,
    outsider_of,
    say,
    version,
    watch,
)

COPY = version(b"v", actor="n9#1")
WAYS = {
    "put": lambda until_ms: ReplicaPut(1, b"k", COPY, b"", until_ms),
    "hint": lambda until_ms: HandoffPut(1, b"k", COPY, b"", until_ms),
    "stray": lambda until_ms: HomeCopies(1, ((b"k", compute_digest(COPY), COPY, b""),), until_ms),
    "repair": lambda until_ms: RepairKeys(1, ((b"k", COPY, b""),), until_ms),
}
"""For each delivery path, a function that builds the message from its deadline."""
TAKEN = (
    ReplicaPutAck(1),
    HandoffAck(1),
    HomeHeld(1, (True,)),
    RepairKeysReply(1, MerkleState.READY, changed=(0,), unproven=(0,)),
)


def offer(cluster, receiver, message):
    """Send the message; return whether the record was stored and whether it was acknowledged."""
    replies = watch(cluster, *map(type, TAKEN))
    say(cluster, next(name for name in cluster.hosts if name != receiver), receiver, message)
    return any(everywhere(cluster, "k")), any(reply in TAKEN for _, _, reply in replies)


@pytest.mark.parametrize("way", WAYS)
def test_an_owner_takes_a_copy_only_in_time_and_with_room_for_it(way):
    cluster = SimulatedCluster(3, repair=BY_COMMAND_ONLY)
    expired_ms = cluster.now.wall_ms - cluster.config.timing.clock_skew_ms - 1
    in_time_ms = cluster.now.wall_ms + 60_000
    assert offer(cluster, "n1", WAYS[way](expired_ms)) == (False, False)
    cluster.hosts["n1"].storage.full = True
    assert offer(cluster, "n1", WAYS[way](in_time_ms)) == (False, False)
    cluster.hosts["n1"].storage.full = False
    assert offer(cluster, "n1", WAYS[way](in_time_ms)) == (True, True)


@pytest.mark.parametrize("way", ["hint", "stray"])
def test_a_copy_on_its_way_home_is_taken_by_no_other_node(way):
    cluster = SimulatedCluster(4, repair=BY_COMMAND_ONLY)
    message = WAYS[way](cluster.now.wall_ms + 60_000)
    assert offer(cluster, outsider_of(cluster, "k"), message) == (False, False)
