"""Tests that anti-entropy repair finds and transfers exactly the records that differ."""

from dataclasses import replace
from itertools import pairwise

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import decode_object, encode_object
from kvctl_node.config import RepairConfig
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.peer_messages import ReplicaPut
from kvctl_node.protocol.repair_messages import (
    MerkleKeys,
    MerkleQuery,
    MerkleReply,
    RepairKeys,
    RepairKeysReply,
)
from kvctl_node.replication.anti_entropy import exchange
from kvctl_node.replication.anti_entropy.merkle_pair import MerkleLevel
from kvctl_node.replication.replica.conflicts import SCAN_COMPLETE
from tests.scenarios.repair.helpers import (
    MANUAL_REPAIR_ONLY,
    admin,
    await_exchange,
    compare,
    corrupt_keys,
    drop_tap,
    events,
    fill,
    inject,
    repair,
    replicas_agree,
    store,
    version,
    watch,
)
from tests.support.simulated_disks import primary_records

# ------------------------------------------------------------------ manual exchanges


def test_identical_replicas_exchange_one_hash():
    cluster = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY)
    fill(cluster, 200)
    messages = watch(cluster, MerkleQuery, MerkleReply, MerkleKeys, RepairKeys)
    row = compare(cluster, "n1", "n2")
    assert row["state"] == "equal" and row["keys_differing"] == 0
    assert [type(message) for _, _, message in messages] == [MerkleQuery, MerkleReply]
    assert len(messages[0][2].hashes) == 16
    assert row["full_copy_bytes"] > 200 * 60 > 60 * row["bytes"]


def test_read_only_exchange_counts_differences_without_repairing():
    cluster = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY)
    fill(cluster, 50)

    def roots():
        return [
            admin(cluster, node, "merkle_roots")["roots"][other]
            for node, other in (("n1", "n2"), ("n2", "n1"))
        ]

    assert len(set(roots())) == 1 and None not in roots()
    store(cluster, "n2", b"key000007", version(b"other", "n2#1"))
    store(cluster, "n2", b"extra", version(b"only here"))
    assert len(set(roots())) == 2
    before = primary_records(cluster, "key000007"), primary_records(cluster, "extra")
    row = compare(cluster, "n1", "n2")
    assert (row["state"], row["keys_differing"], row["keys_repaired"]) == ("different", 2, 0)
    assert row["leaves_differing"] == 2
    partition = cluster.ring.partition_of(b"extra")
    assert compare(cluster, "n1", "n2", partition=partition)["keys_differing"] == 1
    other = compare(cluster, "n1", "n2", partition=(partition + 1) % 64)
    assert other["state"] == "equal" and other["partitions"] == 1
    assert before == (primary_records(cluster, "key000007"), primary_records(cluster, "extra"))


def test_exchange_pauses_for_as_long_as_peer_took_to_respond():
    """An exchange backs off after a slow response, which indicates that the peer is busy."""
    cluster = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY, latency_s=(0.05, 0.05))
    fill(cluster, 50)
    store(cluster, "n2", b"extra", version(b"only here"))
    query_times_s = []

    def on_message(_sender, _receiver, message):
        if isinstance(message, MerkleQuery | MerkleKeys):
            query_times_s.append(cluster.time_s)
        return True

    cluster.tap = on_message
    compare(cluster, "n1", "n2")
    pauses_s = [after - before for before, after in pairwise(query_times_s)]
    assert len(pauses_s) >= 3
    assert min(pauses_s) > 0.19


@pytest.mark.long
@pytest.mark.slow
def test_one_differing_key_in_twenty_thousand_costs_few_kilobytes():
    cluster = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY)
    fill(cluster, 20_000)
    store(cluster, "n2", b"key000007", version(b"other" * 10, "n2#1"))
    seen = watch(cluster, RepairKeys, MerkleQuery)
    row = repair(cluster, "n1", "n2")
    assert (row["keys_differing"], row["keys_repaired"]) == (1, 1)
    assert row["bytes"] < 5_000
    assert row["full_copy_bytes"] > 1_000_000
    partition = cluster.ring.partition_of(b"key000007")
    parents = {
        message.level: message.parents for _, _, message in seen if isinstance(message, MerkleQuery)
    }
    assert parents[MerkleLevel.PARTITION] == (partition // 32,)
    assert parents[MerkleLevel.LEAF] == (partition,)
    moved = [message.copies for _, _, message in seen if isinstance(message, RepairKeys)]
    assert [[key for key, _, _ in copies] for copies in moved] == [[b"key000007"]]


@pytest.mark.sample(every=6, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("partitions", "at_n1", "at_n2"),
    [
        (1024, 30, 0),
        (1024, 0, 30),
        (1024, 5000, 0),
        (1024, 0, 5000),
        (1024, 1000, 1000),
        (4, 20, 3000),
    ],
)
def test_one_sided_keys_transfer_with_little_overhead(partitions, at_n1, at_n2):
    """In either direction, differences in many ranges are found without a full tree descent."""
    cluster = SimulatedCluster(3, partitions=partitions, repair=MANUAL_REPAIR_ONLY)
    for name, count in (("n1", at_n1), ("n2", at_n2)):
        for number in range(count):
            store(cluster, name, b"%s %06d" % (name.encode(), number), version(b"v" * 100))
    row = repair(cluster, "n1", "n2")
    assert row["keys_repaired"] == at_n1 + at_n2
    copy_bytes = (at_n1 + at_n2) * (len(b"n1 000000") + len(encode_object(version(b"v" * 100))))
    assert row["bytes"] < 1.6 * copy_bytes + 25_000, (row["bytes"], copy_bytes)
    assert compare(cluster, "n1", "n2")["state"] == "equal"


def test_repair_is_bidirectional_and_keeps_siblings():
    cluster = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY)
    store(cluster, "n1", b"only1", version(b"a"))
    store(cluster, "n2", b"only2", version(b"b"))
    store(cluster, "n1", b"both", version(b"x", "n1#1"))
    store(cluster, "n2", b"both", version(b"y", "n2#1"))
    row = repair(cluster, "n1", "n2")
    assert (row["state"], row["keys_repaired"]) == ("repaired", 3)
    for key in ("only1", "only2", "both"):
        records = primary_records(cluster, key)
        assert records["n1"] == records["n2"] is not None
    siblings = decode_object(primary_records(cluster, "both")["n1"]).siblings
    assert sorted(sibling.value for sibling in siblings) == [b"x", b"y"]
    assert compare(cluster, "n2", "n1")["state"] == "equal"


def test_large_values_transfer_in_bounded_messages():
    cluster = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY)
    partition_of = cluster.ring.partition_of
    same_range = [key for key in (b"k%d" % n for n in range(2_000)) if partition_of(key) == 5][:12]
    for number, key in enumerate(same_range):
        store(cluster, "n1" if number < 6 else "n2", key, version(b"x" * 700_000))
    moved = watch(cluster, RepairKeys, RepairKeysReply)
    assert repair(cluster, "n1", "n2")["keys_repaired"] == 12
    sizes = [sum(len(record[1]) for record in message.copies) for _, _, message in moved]
    assert sum(sizes) < 12 * 710_000, "every value moved once"
    assert max(sizes) < 1_500_000
    assert compare(cluster, "n1", "n2")["state"] == "equal"


@pytest.mark.parametrize(
    ("keys_per_s", "bytes_per_s"), [(200, 10**9), (10**6, 20_000), (200, 20_000)]
)
def test_repair_rate_follows_stricter_limit(keys_per_s, bytes_per_s):
    rate = RepairConfig(compare_interval_ms=0, keys_per_s=keys_per_s, bytes_per_s=bytes_per_s)
    cluster = SimulatedCluster(3, repair=rate)
    for number in range(400):
        store(cluster, "n2", b"key%d" % number, version(b"v"))
    began_s = cluster.time_s
    row = repair(cluster, "n1", "n2")
    assert row["keys_repaired"] == 400
    allowed_s = max(400 / keys_per_s, row["bytes"] / bytes_per_s)
    assert allowed_s < cluster.time_s - began_s < 1.1 * allowed_s


def test_exchange_survives_message_loss_and_stops_when_peer_dies():
    cluster = SimulatedCluster(3, seed=3, repair=MANUAL_REPAIR_ONLY)
    fill(cluster, 50)
    for number in range(20):
        store(cluster, "n2", b"extra%d" % number, version(b"only here"))
    lost = []

    def lossy(sender, receiver, message):
        if isinstance(message, MerkleReply | RepairKeys) and len(lost) < 2:
            lost.append(message)
            return False
        return True

    cluster.tap = lossy
    assert repair(cluster, "n1", "n2")["keys_repaired"] == 20 and len(lost) == 2
    cluster.tap = drop_tap("n2", MerkleQuery)
    session = admin(cluster, "n1", "merkle", peer="n2")["session"]
    cluster.run_for(0.5)
    cluster.kill("n2")
    row = await_exchange(cluster, "n1", session)
    assert row["state"] == "interrupted" and row["reason"] == "n2 is unreachable"
    row = compare(cluster, "n1", "n2")
    assert row["state"] == "interrupted" and row["last_success_ms"] is not None


def test_corruption_found_during_listing_is_reported_in_final_reply():
    """The final reply must report corruption that was found while listing keys.

    If it did not, the initiator would consider the range caught up despite lacking the corrupt key.
    """
    cluster = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY)
    store(cluster, "n2", "k", version(b"v"))
    cluster.run_for(1)
    corrupt_keys(cluster, "n2", "k")
    replies = watch(cluster, MerkleReply)
    repair(cluster, "n1", "n2")
    assert replies[-1][2].unproven == (cluster.ring.partition_of(b"k"),)


@pytest.mark.parametrize(
    "nonsense",
    [
        MerkleQuery(1, 9, (), b"", 2**60),
        MerkleQuery(1, MerkleLevel.GROUP, (), b"short", 2**60),
        MerkleKeys(1, 10**6, 1, b"", None, (), 2**60),
        RepairKeys(1, ((b"bad", b"no object", b""),), 2**60),
    ],
)
def test_invalid_message_is_rejected_without_affecting_others(cluster, nonsense):
    inject(cluster, "n1", "n2", nonsense, RepairKeys(2, ((b"k", version(b"v"), b""),), 2**60))
    assert [event["peer"] for event in events(cluster, "message_refused")] == ["n1"]
    assert (primary_records(cluster, "bad")["n2"], primary_records(cluster, "k")["n2"]) == (
        None,
        version(b"v"),
    )


# ------------------------------------------------------------------ background repair


def test_background_repair_fixes_what_hints_missed():
    cluster = SimulatedCluster(3, repair=RepairConfig(compare_interval_ms=10_000))
    for name in ("n1", "n2"):
        store(cluster, name, "k", version(b"v"))
    assert cluster.run_until(lambda: events(cluster, "keys_repaired"), 60)
    assert replicas_agree(cluster, "k")
    assert [fields["count"] for fields in events(cluster, "keys_repaired")] == [1]


@pytest.mark.slow
def test_background_repair_ignores_in_flight_writes():
    cluster = SimulatedCluster(3, repair=RepairConfig(compare_interval_ms=500))
    cluster.run_for(15)
    for number in range(5):
        # The write reaches n3 a few seconds late, as a hint from its coordinator.
        cluster.tap = drop_tap("n3", ReplicaPut)
        assert isinstance(cluster.put("n1", f"k{number}", "v"), PutDone)
        moved = watch(cluster, RepairKeys)
        cluster.run_for(12)
        assert replicas_agree(cluster, f"k{number}")
        assert moved == []
    rounds = events(cluster, "merkle_round")
    assert [event for event in rounds if event["leaves_differing"]], "the difference was seen"


@pytest.mark.slow
def test_lagging_dc_catches_up_in_one_round(monkeypatch):
    monkeypatch.setattr(exchange, "RECHECK_KEYS_MAX", 20)
    cluster = SimulatedCluster(dc="aaabbb")
    keys = [f"k{number}" for number in range(400)]
    for key in keys:
        for name in ("n1", "n2", "n3"):
            store(cluster, name, key.encode(), version(b"v"))
    moved = watch(cluster, RepairKeys)
    interval_s = RepairConfig().compare_interval_ms / 1000
    assert cluster.run_until(lambda: replicas_agree(cluster, *keys), interval_s / 2)
    first: dict[str, str] = {}
    for sender, receiver, _ in moved:
        first.setdefault(sender, receiver)
    assert [first[name] for name in ("n1", "n2", "n3")] == ["n4", "n5", "n6"]


# ------------------------------------------------------------------ conflicts


def test_uncounted_conflicts_are_found_during_tree_build(cluster):
    for value in ("one", "two"):
        cluster.put("n1", "k", value, kind=PutKind.BLIND, w=3)
    cluster.put("n1", "other", "v", w=3)
    cluster.kill("n2")
    storage = cluster.hosts["n2"].storage
    old = storage.image()
    metadata = {name: value for name, value in old.metadata.items() if name != SCAN_COMPLETE}
    storage.restore(replace(old, metadata=metadata, conflicted=frozenset()))
    cluster.start("n2")
    replica = cluster.node("n2").parts.replica
    assert cluster.run_until(lambda: replica.conflicted == {b"k"}, 10)
    assert sum(replica.conflicts.counts_by_replica_set(cluster.ring).values()) == 1
    assert storage.image().metadata[SCAN_COMPLETE] == b"1"


def test_only_conflicts_visible_to_readers_are_counted(cluster):
    """Readers see no conflict between two tombstones, or between two dots of a retried write."""
    for kind in (PutKind.OVERWRITE, PutKind.BLIND):
        cluster.put("n1", "deleted twice", None, kind=kind, w=3)
        cluster.put("n1", "in conflict", "v", kind=kind, w=3)
    cluster.isolate(["n1"])
    for via in ("n1", "n2"):
        cluster.put(via, "retried", "v", kind=PutKind.BLIND, w=1, sequence=7)
    cluster.heal()

    def siblings(key):
        records = filter(None, primary_records(cluster, key).values())
        return [
            [version.actor[:2] for version in decode_object(record).siblings] for record in records
        ]

    assert cluster.run_until(lambda: siblings("retried") == [["n1", "n2"]] * 3, 90)
    assert [len(version) for version in siblings("deleted twice")] == [2] * 3
    for name in cluster.hosts:
        assert cluster.node(name).parts.replica.conflicted == {b"in conflict"}


@pytest.mark.parametrize("pairs", [("n3 n1", "n3 n2"), ("n1 n3", "n2 n3")], ids=["pull", "push"])
def test_keys_that_a_concurrent_exchange_repairs_first_do_not_count_as_differing(pairs):
    cluster = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY, latency_s=(0.001, 0.001))
    for number in range(5):
        store(cluster, "n3", b"key%d" % number, version(b"old", actor="n3#1"))
        for name in ("n1", "n2"):
            store(cluster, name, b"key%d" % number, version(b"old", actor="n3#1"))
            store(cluster, name, b"key%d" % number, version(b"new"))
    sessions = [
        (name, admin(cluster, name, "repair", peers=[peer])["sessions"][peer])
        for name, peer in map(str.split, pairs)
    ]
    rows = [await_exchange(cluster, name, session) for name, session in sessions]
    assert sum(row["keys_repaired"] for row in rows) == 5
    for row in rows:
        assert row["leaves_differing"] <= row["keys_differing"] == row["keys_repaired"]
        assert row["state"] == ("repaired" if row["keys_repaired"] else "equal")


def test_keys_count_as_repaired_if_only_the_first_reply_was_lost():
    cluster = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY)
    for number in range(5):
        store(cluster, "n1", b"key%d" % number, version(b"v"))
    drops = [False]
    cluster.tap = lambda _, __, message: (
        drops.pop() if drops and isinstance(message, RepairKeysReply) else True
    )
    row = repair(cluster, "n1", "n2")
    assert not drops
    assert (row["keys_differing"], row["keys_repaired"], row["state"]) == (5, 5, "repaired")
