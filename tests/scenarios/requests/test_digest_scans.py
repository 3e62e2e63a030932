"""Tests that digest reads make a scan cheaper, but not different."""

import random

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster, expect_reply
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.dvvset import EMPTY_OBJECT, decode_object, encode_object, put_version
from kvctl_node.causality.idempotency import (
    IdempotencyLog,
    IdempotencyRecord,
    encode_idempotency_log,
)
from kvctl_node.coordinator.scan_digests import DigestBackoff
from kvctl_node.errors import UnavailableError
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.protocol.client_messages import ScanDone
from kvctl_node.protocol.peer_messages import ReplicaScan, ReplicaScanReply
from kvctl_node.replication.replica import peer_request_handlers, range_scan
from tests.scenarios.repair.helpers import (
    MANUAL_REPAIR_ONLY,
    corrupt_keys,
    fill,
    position_of,
    store,
    version,
    watch,
)

KEYS = 60
PARTITIONS = 16


def filled_cluster(nodes=5, **options):
    cluster = SimulatedCluster(nodes, partitions=PARTITIONS, repair=MANUAL_REPAIR_ONLY, **options)
    fill(cluster, KEYS)
    return cluster


def scan(cluster, via="n1", *, limit=1000, **fields):
    """Return the entries of all pages. No page waits for the pause after a second round."""
    cursor, entries = (0, b""), []
    while cursor[0] >= 0:
        cluster.node(via).parts.requests.router._here.digest_backoff = DigestBackoff()
        page = expect_reply(cluster.scan(via, cursor, limit=limit, **fields), ScanDone)
        cursor = page.next_partition, page.next_key
        entries += page.entries
    return entries


def remote_key(cluster):
    """Return a key of which n1 is no replica, followed by its replicas. The first one sends it."""
    for number in range(KEYS):
        key = b"key%06d" % number
        partition = position_of(cluster, key)[0]
        replicas = cluster.node("n1").parts.ring.map.owners[partition]
        if "n1" not in replicas:
            requests = watch(cluster, ReplicaScan)
            scan(cluster, digests=True)
            hashers = {to for _, to, request in requests if partition in request.hash_only}
            return key, *sorted(replicas, key=hashers.__contains__)
    raise AssertionError("n1 is a replica of every key")


def change(cluster, name, key, actor="n9#1"):
    """Give one node a version that no other node has."""
    store(cluster, name, key, version(b"changed", actor))
    cluster.hosts[name].storage.commit()


def records_sent(replies):
    return sum(len(reply.entries) for _, _, reply in replies)


def rounds(requests):
    return len({request.id for _, _, request in requests})


def test_equal_replicas_send_each_record_once():
    cluster = filled_cluster()
    expected = scan(cluster)
    replies = watch(cluster, ReplicaScanReply)
    assert scan(cluster, digests=True) == expected
    assert len(expected) == KEYS
    local = len(cluster.hosts["n1"].storage.committed_positions())
    assert (records_sent(replies), rounds(replies)) == (KEYS - local, 1)


@pytest.mark.parametrize(
    "fields", [{"r": 3}, {"complete": True}, {"partial": True}, {"conflicts_only": True}]
)
def test_some_scans_read_every_replica(fields):
    cluster = filled_cluster()
    requests = watch(cluster, ReplicaScan)
    scan(cluster, digests=True, **fields)
    assert {request.hash_only for _, _, request in requests} == {None}


def test_second_round_reads_only_the_range_that_differs():
    cluster = filled_cluster()
    key, _, *others = remote_key(cluster)
    change(cluster, others[0], key)
    expected = scan(cluster)
    replies = watch(cluster, ReplicaScanReply)
    assert scan(cluster, digests=True, r=1) == expected
    second = {name: reply for name, _, reply in replies if reply.id != replies[0][2].id}
    assert second.keys() == set(others)
    ranges = {entry.partition for reply in second.values() for entry in reply.entries}
    assert ranges == {position_of(cluster, key)[0]}


def test_idempotency_records_of_a_matching_replica_take_part_in_a_merge():
    cluster = SimulatedCluster(3, partitions=PARTITIONS, repair=MANUAL_REPAIR_ONLY)
    request, position = (7, 1), position_of(cluster, b"key")

    def attempt(actor, number):
        options = {"seen": EMPTY_CONTEXT, "stamp_ms": 1, "request": request, "attempt": number}
        return put_version(EMPTY_OBJECT, b"retried", actor=actor, **options)[0]

    # n3 holds a retry of a write that the others have overwritten. Only n2 remembers that write.
    first = attempt("n2#1", 0)
    newer = put_version(first, b"newer", actor="n1#1", seen=first.context, stamp_ms=2)[0]
    log = IdempotencyLog(applied=(IdempotencyRecord(1, *request, "n2#1", 1, 0, 0),))
    for name, stored, recent in [
        ("n1", newer, b""),
        ("n2", newer, encode_idempotency_log(log)),
        ("n3", attempt("n3#1", 1), b""),
    ]:
        cluster.node(name).parts.replica.apply(*position, encode_object(stored), recent)
        cluster.hosts[name].storage.commit()
    for digests in (False, True):
        [(_, content)] = scan(cluster, digests=digests)
        assert [sibling.value for sibling in decode_object(content).siblings] == [b"newer"]


@pytest.mark.parametrize("fault", ["pause", "kill", "corrupt"])
def test_other_replicas_replace_a_sender_that_fails(fault):
    cluster = filled_cluster()
    key, sender, _, _ = remote_key(cluster)
    expected = scan(cluster)
    if fault == "corrupt":
        corrupt_keys(cluster, sender, key)
    else:
        getattr(cluster, fault)(sender)
    assert scan(cluster, digests=True) == expected


def test_hashes_without_records_are_no_quorum():
    cluster = filled_cluster()
    _, sender, _, _ = remote_key(cluster)
    cluster.pause(sender)
    first_ids = []

    def drop_second_round(_, __, message):
        if isinstance(message, ReplicaScan):
            first_ids.append(message.id)
            return message.id == first_ids[0]
        return True

    cluster.tap = drop_second_round
    with pytest.raises(UnavailableError, match="read quorum not met"):
        scan(cluster, digests=True, r=1)


def test_slow_replica_that_differs_is_still_read():
    cluster = filled_cluster()
    key, _, other, _ = remote_key(cluster)
    change(cluster, other, key)
    expected = scan(cluster)
    cluster.network.quality[other, "n1"] = LinkQuality(delay_s=1.3)
    assert scan(cluster, digests=True) == expected


def test_unbuilt_range_does_not_pass_for_an_empty_one(monkeypatch):
    cluster = SimulatedCluster(3, partitions=PARTITIONS, repair=MANUAL_REPAIR_ONLY)
    change(cluster, "n2", b"key")
    tree = cluster.node("n2").parts.replica.merkle
    monkeypatch.setattr(tree, "build_slice", lambda *_: ())
    tree.invalidate(position_of(cluster, b"key")[0])
    assert [key for key, _ in scan(cluster, digests=True)] == [b"key"]


def test_range_that_was_rebuilding_in_the_first_round_does_not_count():
    cluster = filled_cluster(3)
    differing, rebuilding = b"key000000", position_of(cluster, b"key000001")[0]
    assert position_of(cluster, differing)[0] != rebuilding
    change(cluster, "n2", differing)
    cluster.kill("n3")
    authority = cluster.node("n2").parts.authority
    authority.begin_rebuild(RebuildReason.LOST_COMMITS, [rebuilding])
    authority.update_rebuilding([rebuilding])

    def finish_rebuild(sender, _, message):
        if sender == "n2" and isinstance(message, ReplicaScanReply):
            authority.update_rebuilding([])
        return True

    cluster.tap = finish_rebuild
    with pytest.raises(UnavailableError, match=f"range {rebuilding} "):
        scan(cluster, digests=True)


@pytest.mark.parametrize("delay_s", [0.01, 0.5])
def test_second_round_pauses_digest_reads_for_several_pages(delay_s):
    cluster = filled_cluster(3)
    cluster.network.quality["n2", "n1"] = LinkQuality(delay_s=delay_s)
    change(cluster, "n2", b"key000000")
    requests = watch(cluster, ReplicaScan)

    def uses_digests():
        expect_reply(cluster.scan("n1", limit=1000, digests=True), ScanDone)
        return requests[-1][2].hash_only is not None

    assert [uses_digests() for _ in range(10)] == [True] + 9 * [False]
    cluster.run_for(20 * delay_s)
    assert uses_digests()


def ignore_digests_on(names, monkeypatch):
    """Make some replicas send records instead of hashes, which the protocol allows."""

    def read_range(ring, replica, request):
        if ring.name in names:
            request = replace(request, hash_only=None)
        return range_scan.read_range(ring, replica, request)

    monkeypatch.setattr(peer_request_handlers, "read_range", read_range)


@pytest.mark.parametrize(
    "seed",
    [pytest.param(seed, marks=[pytest.mark.long] if seed > 7 else []) for seed in range(200)],
)
def test_digest_reads_return_what_plain_reads_do(seed, monkeypatch):
    rng = random.Random(seed)
    cluster = filled_cluster(rng.choice([3, 4, 6]), dc=rng.choice(["", "", "aaabbb"]))
    names = sorted(cluster.hosts)
    for number in range(rng.choice([0, 2, 20])):  # Some of these nodes are not replicas.
        key = b"key%06d" % rng.randrange(2 * KEYS)
        change(cluster, rng.choice(names), key, f"n9#{number}")
    monkeypatch.setattr(range_scan, "PAGE_BYTES_MAX", rng.choice([50, 500, 2**20]))
    ignore_digests_on(rng.sample(names, rng.choice([0, 0, 2])), monkeypatch)
    fields = {
        "via": rng.choice(names),
        "r": rng.choice([0, 1, 2]),
        "limit": rng.choice([1, 3, 1000]),
        "prefix": rng.choice(["", "", "key00001"]),
        "keys_only": rng.random() < 0.3,
        "stop_partition": rng.randrange(PARTITIONS),
    }
    assert scan(cluster, digests=True, **fields) == scan(cluster, **fields)
