"""Tests that tombstone GC waits until no node has an older version and never resurrects a key."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import decode_object, encode_object
from kvctl_node.config import RepairConfig, TimingConfig
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import PutDone
from kvctl_node.protocol.repair_messages import (
    HandoffPut,
    ReapAnswer,
    ReapDone,
    ReapOrder,
    ReapQuestion,
    RepairKeys,
)
from tests.scenarios.repair.helpers import (
    events,
    inject,
    non_replica_for,
    position_of,
    records_on_all_nodes,
    store,
    version,
    watch,
)
from tests.scenarios.responses import values
from tests.support.simulated_disks import primary_records

GRACE_S = 20
TIMING = TimingConfig(hint_ttl_ms=5_000, retry_window_ms=5_000)
REPAIR = RepairConfig(reap_grace_ms=GRACE_S * 1000, reap_interval_ms=5_000)


def make_gc_cluster(nodes, **options):
    return SimulatedCluster(nodes, timing=TIMING, repair=REPAIR, **options)


def is_reaped(cluster, key):
    return records_on_all_nodes(cluster, key) == [None] * len(cluster.hosts)


def delete(cluster, key):
    for value in ("old", None):
        assert isinstance(cluster.put("n1", key, value, w=3), PutDone)


def digest_at(cluster, name, key):
    return cluster.hosts[name].storage.get(*position_of(cluster, key)).digest


def test_tombstone_is_reaped_on_all_replicas_only_after_grace_period():
    cluster = make_gc_cluster(5)
    delete(cluster, "k")
    cluster.run_for(GRACE_S - 1)
    assert all(decode_object(record).deleted for record in primary_records(cluster, "k").values())
    assert cluster.run_until(lambda: is_reaped(cluster, "k"), 60)
    assert values(cluster.get("n2", "k")) == []
    assert sum(event["count"] for event in events(cluster, "tombstone_reaped")) == 3


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize("kind", [ReapQuestion, ReapAnswer, ReapOrder, ReapDone])
def test_lost_gc_message_aborts_attempt_and_key_stays_deleted(kind):
    cluster = make_gc_cluster(3)
    delete(cluster, "k")
    lost = []

    def drop_first(sender, receiver, message):
        if isinstance(message, kind) and not lost:
            lost.append(message)
            return False
        return True

    cluster.tap = drop_first
    assert cluster.run_until(lambda: bool(lost), 60)
    assert not is_reaped(cluster, "k")
    for _ in range(30):
        assert values(cluster.get("n2", "k")) == []
        cluster.run_for(2)
    assert cluster.run_until(lambda: is_reaped(cluster, "k"), 240)


def test_key_recreated_after_reap_uses_new_dots_and_survives_late_records():
    cluster = make_gc_cluster(3)
    cluster.put("n1", "k", "old", w=3)
    old = decode_object(primary_records(cluster, "k")["n1"])
    cluster.put("n1", "k", None, w=3)
    assert cluster.run_until(lambda: is_reaped(cluster, "k"), 60)
    cluster.put("n1", "k", "new", w=3)
    new = decode_object(primary_records(cluster, "k")["n1"])
    assert {sibling.dot for sibling in new.siblings}.isdisjoint(
        {sibling.dot for sibling in old.siblings}
    )
    store(cluster, "n3", "k", encode_object(old))
    cluster.run_for(2)
    assert "new" in values(cluster.get("n2", "k", r=3))


@pytest.mark.slow
def test_duplicate_hint_or_repair_after_reap_is_rejected():
    cluster = make_gc_cluster(5, mode="sloppy")
    primaries = list(primary_records(cluster, "k"))
    cluster.kill(primaries[2])
    cluster.run_for(6)
    cluster.put(primaries[0], "k", "old")
    repeated = watch(cluster, HandoffPut)
    cluster.start(primaries[2])
    assert cluster.run_until(lambda: bool(repeated), 60)
    cluster.run_for(2)
    cluster.put(primaries[0], "k", None, w=3)
    assert cluster.run_until(lambda: is_reaped(cluster, "k"), 120)
    sender, receiver, hint = repeated[0]
    inject(cluster, sender, receiver, hint)
    inject(cluster, sender, receiver, RepairKeys(1, ((b"k", hint.content, b""),), hint.deadline_ms))
    assert is_reaped(cluster, "k")
    assert values(cluster.get(primaries[2], "k", r=1)) == []


def test_record_in_flight_during_first_query_is_superseded_by_tombstone():
    cluster = make_gc_cluster(3)
    cluster.put("n1", "k", "old", w=3)
    old = primary_records(cluster, "k")["n1"]
    cluster.put("n1", "k", None, w=3)
    late = []

    def send_late(sender, receiver, message):
        if isinstance(message, ReapQuestion) and not late:
            deadline_ms = cluster.now.wall_ms + TIMING.replica_timeout_ms
            late.append(HandoffPut(1, b"k", old, b"", deadline_ms))
            epoch = cluster.node("n2").ring_epoch
            cluster.time.after(
                TIMING.replica_timeout_ms / 1000 - 0.1,
                lambda: cluster.network.send("n2", "n3", epoch, late, b""),
            )
        return True

    cluster.tap = send_late
    assert cluster.run_until(lambda: bool(late) and is_reaped(cluster, "k"), 120)
    cluster.run_for(3)
    assert is_reaped(cluster, "k")


@pytest.mark.ci
@pytest.mark.slow
def test_tombstone_is_kept_while_non_replica_has_old_record():
    """A tombstone is kept while a non-replica has an older record of the key.

    It is also kept while a non-replica is down, because that node might have such a record.
    """
    cluster = make_gc_cluster(5)
    delete(cluster, "k")
    outsider = non_replica_for(cluster, "k")
    store(cluster, outsider, "k", version(b"old"))
    cluster.run_for(3 * GRACE_S)
    assert None not in primary_records(cluster, "k").values()
    cluster.node(outsider).parts.replica.drop(*position_of(cluster, "k"))
    cluster.hosts[outsider].storage.commit()
    cluster.kill(outsider)
    cluster.run_for(3 * GRACE_S)
    assert None not in primary_records(cluster, "k").values()
    cluster.start(outsider)
    assert cluster.run_until(lambda: is_reaped(cluster, "k"), 60)


def test_hint_stored_after_first_response_is_found_by_second_query():
    cluster = make_gc_cluster(3)
    delete(cluster, "k")
    ordered, moved = [], []

    def add_hint(sender, receiver, message):
        ordered.extend([message] if isinstance(message, ReapOrder) else [])
        if isinstance(message, ReapAnswer) and not moved:
            moved.append(sender)
            handoff = cluster.node(sender).parts.handoff
            handoff.set_paused(True)
            handoff.store_hints(["n1"], *position_of(cluster, "k"), cluster.now, counted=True)
        return True

    cluster.tap = add_hint
    assert cluster.run_until(lambda: bool(moved), 60)
    cluster.run_for(30)
    assert ordered == []
    cluster.node(moved[0]).parts.handoff.set_paused(False)
    assert cluster.run_until(lambda: is_reaped(cluster, "k"), 60)


@pytest.mark.parametrize(
    ("objects", "clear"),
    [
        (lambda parts, position: None, True),
        (lambda parts, position: parts.streaming_tracker.rebuild(RebuildReason.WIPED), False),
        (lambda parts, position: parts.authority.mark_unverified(position[1]), False),
        (lambda parts, position: parts.replica.apply(*position, version(b"v", "n9#1"), b""), False),
        (
            lambda parts, position: parts.handoff.store_hints(
                ["n1"], *position, Instant(0.0, 1), counted=True
            ),
            False,
        ),
    ],
    ids=["no obstacle", "rebuilding", "unverified record", "newer record", "pending hint"],
)
def test_replica_approves_reap_only_without_obstacles(objects, clear):
    cluster = make_gc_cluster(3)
    delete(cluster, "k")
    parts, responses = cluster.node("n2").parts, watch(cluster, ReapAnswer)
    query = ReapQuestion(1, ((b"k", digest_at(cluster, "n2", "k")),), cluster.now.wall_ms + 1000)
    objects(parts, position_of(cluster, "k"))
    parts.tombstone_gc.on_reap_question("n1", query, cluster.now)
    cluster.run_for(1)
    assert [response.clear for _, _, response in responses] == [(clear,)]


def test_reap_order_drops_only_old_unchanged_tombstones():
    cluster = SimulatedCluster(3, timing=TIMING, repair=replace(REPAIR, reap_interval_ms=0))
    keys = []
    for key in ("old", "changed"):
        delete(cluster, key)
        keys.append((key.encode(), digest_at(cluster, "n2", key)))
    for key, value in (("changed", None), ("alive", "v")):
        cluster.put("n1", key, value, w=3)
    cluster.run_for(GRACE_S + 1)
    cluster.put("n1", "young", None, w=3)
    keys += [(key.encode(), digest_at(cluster, "n2", key)) for key in ("alive", "young")]
    order = ReapOrder(1, tuple(keys), cluster.now.wall_ms + 1000, through_ms=1)
    responses = watch(cluster, ReapDone)
    inject(cluster, "n1", "n2", order)
    assert [response.dropped for _, _, response in responses] == [(True, False, False, False)]


def test_order_does_not_reap_a_clock_without_versions():
    cluster = make_gc_cluster(2)
    store(cluster, "n2", "k", encode_object(replace(decode_object(version(b"v")), siblings=())))
    cluster.run_for(GRACE_S)
    keys = ((b"k", digest_at(cluster, "n2", "k")),)
    replies = watch(cluster, ReapDone)
    inject(cluster, "n1", "n2", ReapOrder(1, keys, cluster.wall_ms + 1000, through_ms=1))
    assert replies == [("n2", "n1", ReapDone(1, (False,)))]
    assert primary_records(cluster, "k")["n2"] is not None
