"""Tests that a node rejects expired incoming records, and all records when its disk is full.

A late record could resurrect a key whose tombstone has been reaped. A node that rejects a record
must not acknowledge it, because the sender would then drop its own copy.
"""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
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
    MANUAL_REPAIR_ONLY,
    inject,
    non_replica_for,
    records_on_all_nodes,
    version,
    watch,
)

CONTENT = version(b"v", actor="n9#1")
MESSAGES = {
    "put": lambda until_ms: ReplicaPut(1, b"k", CONTENT, b"", until_ms),
    "hint": lambda until_ms: HandoffPut(1, b"k", CONTENT, b"", until_ms),
    "stray": lambda until_ms: HomeCopies(
        1, ((b"k", compute_digest(CONTENT), CONTENT, b""),), until_ms
    ),
    "repair": lambda until_ms: RepairKeys(1, ((b"k", CONTENT, b""),), until_ms),
}
"""For each delivery path, a function that builds the message from its deadline."""
ACKS = (
    ReplicaPutAck(1),
    HandoffAck(1),
    HomeHeld(1, (True,)),
    RepairKeysReply(1, MerkleState.READY, changed=(0,)),
)


def offer(cluster, receiver, message):
    """Send the message; return whether the record was stored and whether it was acknowledged."""
    replies = watch(cluster, *map(type, ACKS))
    inject(cluster, next(name for name in cluster.hosts if name != receiver), receiver, message)
    return any(records_on_all_nodes(cluster, "k")), any(reply in ACKS for _, _, reply in replies)


@pytest.mark.parametrize("way", MESSAGES)
def test_replica_accepts_record_only_before_deadline_and_with_disk_space(way):
    cluster = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY)
    expired_ms = cluster.now.wall_ms - cluster.config.timing.clock_skew_ms - 1
    in_time_ms = cluster.now.wall_ms + 60_000
    assert offer(cluster, "n1", MESSAGES[way](expired_ms)) == (False, False)
    cluster.hosts["n1"].storage.full = True
    assert offer(cluster, "n1", MESSAGES[way](in_time_ms)) == (False, False)
    cluster.hosts["n1"].storage.full = False
    assert offer(cluster, "n1", MESSAGES[way](in_time_ms)) == (True, True)


@pytest.mark.parametrize("way", ["hint", "stray"])
def test_non_replica_rejects_handed_off_record(way):
    cluster = SimulatedCluster(4, repair=MANUAL_REPAIR_ONLY)
    message = MESSAGES[way](cluster.now.wall_ms + 60_000)
    assert offer(cluster, non_replica_for(cluster, "k"), message) == (False, False)
