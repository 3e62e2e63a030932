"""Tests for messages that only kvctl 0.2.0 nodes send, as during a rolling restart."""

from kvctl_node.protocol.repair_messages import HandoffPut, MerkleKeys, MerkleKeysReply
from tests.scenarios.repair.helpers import inject, version, watch
from tests.support.simulated_disks import primary_records


def test_hint_forwarded_by_leaving_node_reaches_its_target(cluster):
    deadline_ms = cluster.now.wall_ms + 1000
    inject(cluster, "n1", "n2", HandoffPut(1, b"k", version(b"v"), b"", deadline_ms, target="n3"))
    assert cluster.run_until(lambda: primary_records(cluster, "k")["n3"] == version(b"v"), 2)


def test_multi_range_key_request_is_reported_as_unlisted(cluster):
    replies, deadline_ms = watch(cluster, MerkleKeysReply), cluster.now.wall_ms + 1000
    inject(cluster, "n1", "n2", MerkleKeys(1, -1, 0, b"", None, (), deadline_ms, sparse=(3, 5)))
    assert [reply.unlisted for _, _, reply in replies] == [(3, 5)]
