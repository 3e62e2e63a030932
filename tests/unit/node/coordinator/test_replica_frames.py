"""Tests for how a replica handles a frame with a mix of messages."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import EMPTY_OBJECT, compute_digest, encode_object, put_version
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.peer_messages import (
    ObjectGet,
    ObjectPut,
    PeerFrame,
    PeerMessage,
    ReplicaGet,
    ReplicaGetReply,
    ReplicaGets,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaPuts,
    ReplicaRefused,
    ReplicaSame,
    ReplicaState,
)
from kvctl_node.protocol.repair_messages import HandoffPut, HomeCopies, RepairKeys
from tests.support.simulated_disks import primary_records


@pytest.fixture
def cluster() -> SimulatedCluster:
    return SimulatedCluster(3)


def make_content(value: bytes, counter: int = 1) -> bytes:
    """Return an encoded object whose only version is write number `counter` of n2."""
    stored = EMPTY_OBJECT
    for _ in range(counter):
        stored, _ = put_version(stored, value, actor="n2#1", seen=stored.context, stamp_ms=1)
    return encode_object(stored)


def put(cluster: SimulatedCluster, number: int, key: bytes, content: bytes) -> ReplicaPut:
    return ReplicaPut(number, key, content, b"", cluster.now.wall_ms + 1000)


def get(cluster: SimulatedCluster, number: int, key: bytes, known: bytes = b"") -> ReplicaGet:
    return ReplicaGet(number, key, known, cluster.now.wall_ms + 1000)


def send_frame(cluster: SimulatedCluster, *messages: PeerMessage) -> list[PeerMessage]:
    """Deliver a frame from n2 to n1 and return n1's responses."""
    node = cluster.node("n1")
    node.outbox.clear()
    node.on_peer_frame(PeerFrame("n2", node.ring_epoch, list(messages)), cluster.now)
    return node.outbox.to_peers.get("n2", [])


def stored_content(cluster: SimulatedCluster, key: bytes) -> bytes | None:
    """Return n1's content for the key, or None."""
    return primary_records(cluster, key.decode())["n1"]


def test_invalid_message_is_dropped_and_rest_of_frame_is_handled(
    cluster: SimulatedCluster,
) -> None:
    node = cluster.node("n1")
    good = make_content(b"v")
    responses = send_frame(
        cluster,
        put(cluster, 1, b"a", good),
        put(cluster, 2, b"b", b"no object"),
        put(cluster, 3, b"c", b"nor this"),
        put(cluster, 4, b"d", good),
        get(cluster, 5, b"d", compute_digest(good)),
    )
    assert responses == [ReplicaPutAck(1), ReplicaPutAck(4), ReplicaSame(5)]
    assert node.rejected_messages == 2
    assert [event.kind for event in node.outbox.events].count("message_refused") == 2
    assert [stored_content(cluster, key) for key in (b"a", b"b", b"c", b"d")] == [
        good,
        None,
        None,
        good,
    ]


def test_messages_in_frame_are_handled_in_order(cluster: SimulatedCluster) -> None:
    first, second = make_content(b"v"), make_content(b"v", counter=2)
    responses = send_frame(
        cluster,
        get(cluster, 1, b"k"),
        put(cluster, 2, b"k", first),
        get(cluster, 3, b"k", compute_digest(first)),
        put(cluster, 4, b"k", second),
        get(cluster, 5, b"k", compute_digest(first)),
    )
    assert responses == [
        ReplicaGetReply(1, ReplicaState.ABSENT),
        ReplicaPutAck(2),
        ReplicaSame(3),
        ReplicaPutAck(4),
        ReplicaGetReply(5, ReplicaState.DIFFERENT, second, b""),
    ]


def test_expired_messages_are_skipped_and_others_handled(cluster: SimulatedCluster) -> None:
    node, content = cluster.node("n1"), make_content(b"v")
    expired_ms = cluster.now.wall_ms - cluster.config.timing.clock_skew_ms - 1
    responses = send_frame(
        cluster,
        ReplicaPut(1, b"late", content, b"", expired_ms),
        put(cluster, 2, b"k", content),
        ReplicaGet(3, b"k", b"", expired_ms),
        ReplicaGet(4, b"k", compute_digest(content), expired_ms + 1),
    )
    assert [type(message) for message in responses] == [ReplicaRefused, ReplicaPutAck, ReplicaSame]
    assert responses[1:] == [ReplicaPutAck(2), ReplicaSame(4)]
    assert node.parts.replica_service.stale_requests == 2
    assert stored_content(cluster, b"late") is None


@pytest.mark.parametrize("late_ms", [0, 1])
def test_repair_is_merged_only_before_its_deadline(cluster: SimulatedCluster, late_ms: int) -> None:
    content = make_content(b"v")
    deadline_ms = cluster.now.wall_ms - cluster.config.timing.clock_skew_ms - late_ms
    responses = send_frame(
        cluster,
        HandoffPut(1, b"a", content, b"", deadline_ms),
        HomeCopies(2, ((b"b", compute_digest(content), content, b""),), deadline_ms),
        RepairKeys(3, ((b"c", content, b""),), deadline_ms),
    )
    assert len(responses) == 3 - cluster.node("n1").parts.replica_service.stale_requests
    assert {stored_content(cluster, key) for key in (b"a", b"b", b"c")} == {
        None if late_ms else content
    }


def test_batched_gets_share_one_reply_except_for_mismatches(
    cluster: SimulatedCluster,
) -> None:
    content = make_content(b"v")
    send_frame(cluster, put(cluster, 1, b"a", content), put(cluster, 2, b"b", content))
    digest = compute_digest(content)
    gets = [ObjectGet(b"a", digest), ObjectGet(b"b", b"another digest"), ObjectGet(b"none", digest)]
    deadline_ms = cluster.now.wall_ms + 1000
    assert send_frame(cluster, ReplicaGets(3, gets[:1], deadline_ms)) == [ReplicaSame(3)]
    assert send_frame(cluster, ReplicaGets(4, gets, deadline_ms)) == [
        ReplicaGetReply(4, ReplicaState.DIFFERENT, content, b"", 1),
        ReplicaGetReply(4, ReplicaState.ABSENT, index=2),
        ReplicaSame(4, [1, 2]),
    ]


def test_every_expired_get_in_batch_is_counted(cluster: SimulatedCluster) -> None:
    node = cluster.node("n1")
    expired_ms = cluster.now.wall_ms - cluster.config.timing.clock_skew_ms - 1
    assert not send_frame(
        cluster, ReplicaGets(1, [ObjectGet(b"a", b""), ObjectGet(b"b", b"")], expired_ms)
    )
    assert node.parts.replica_service.stale_requests == 2


def test_batched_puts_are_stored_in_order_with_one_ack(
    cluster: SimulatedCluster,
) -> None:
    first, second = make_content(b"v"), make_content(b"w", counter=2)
    puts = [
        ObjectPut(b"k", first, b""),
        ObjectPut(b"other", first, b""),
        ObjectPut(b"k", second, b"", compute_digest(first), 0),
    ]
    message = ReplicaPuts(1, puts, cluster.now.wall_ms + 1000)
    assert send_frame(cluster, message) == [ReplicaPutAck(1)]
    assert (stored_content(cluster, b"k"), stored_content(cluster, b"other")) == (second, first)


def test_batched_puts_report_divergent_records(
    cluster: SimulatedCluster,
) -> None:
    older, newer = make_content(b"v"), make_content(b"w", counter=2)
    send_frame(cluster, put(cluster, 1, b"b", older))
    puts = [ObjectPut(b"a", newer, b""), ObjectPut(b"b", newer, b""), ObjectPut(b"c", newer, b"")]
    message = ReplicaPuts(2, puts, cluster.now.wall_ms + 1000, report=True)
    assert send_frame(cluster, message) == [
        ReplicaPutReport(2, ReplicaState.DIFFERENT, older, b"", 1),
        ReplicaPutAck(2, [1]),
    ]


def test_batch_with_invalid_put_is_not_acknowledged(
    cluster: SimulatedCluster,
) -> None:
    good = make_content(b"v")
    puts = [ObjectPut(b"a", good, b""), ObjectPut(b"b", b"no object", b"")]
    message = ReplicaPuts(1, puts, cluster.now.wall_ms + 1000)
    assert send_frame(cluster, message) == []
    assert cluster.node("n1").rejected_messages == 1


def test_batched_puts_are_rejected_together(
    cluster: SimulatedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = cluster.node("n1")
    put_a = ObjectPut(b"a", make_content(b"v"), b"")
    expired_ms = cluster.now.wall_ms - cluster.config.timing.clock_skew_ms - 1
    (late,) = send_frame(cluster, ReplicaPuts(1, [put_a, put_a], expired_ms))
    monkeypatch.setattr(node.parts.replica.storage, "accepts_writes", lambda: False)
    (full,) = send_frame(cluster, ReplicaPuts(2, [put_a, put_a], expired_ms + 1000))
    assert (type(late), late.id, late.kind) == (ReplicaRefused, 1, FailureKind.UNAVAILABLE)
    assert (type(full), full.id, full.kind) == (ReplicaRefused, 2, FailureKind.OVERLOADED)
    assert stored_content(cluster, b"a") is None
