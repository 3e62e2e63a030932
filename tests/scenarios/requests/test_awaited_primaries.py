"""The primaries that a coordinator waits for besides its quorum, during and after a bypass."""

from __future__ import annotations

import pytest

from kvctl_node.config import QuorumMode
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.protocol.client_messages import Failed, ScanDone
from kvctl_node.protocol.peer_messages import ReplicaPut
from kvctl_node.protocol.repair_messages import MerkleReply
from tests.scenarios.repair.helpers import events, watch
from tests.scenarios.repair.test_restore_and_second_event import begin_join
from tests.scenarios.requests.pinned_paces import TOO_LATE_S, PinnedCluster

PRIMARIES = ("n1", "n2", "n3")
STRICT = int(QuorumMode.STRICT)
LOCAL, EACH = int(ConsistencyLevel.LOCAL), int(ConsistencyLevel.EACH)
TWO_DCS = {"dc": "aaaabbbb"}
"""Each key has three primaries in each data center."""


def awaited(cluster, operation, primaries=PRIMARIES, fallback="", **fields):
    """Return the peers that n1 cannot do without, for a key that all its primaries have."""
    keys = cluster.keys_on(*primaries, fallback=fallback)

    def build():
        key = next(keys)
        if operation == "get":
            cluster.ask(cluster.request("put", key))
        return cluster.request(operation, key, **fields)

    return cluster.indispensable_peers(build)


@pytest.mark.parametrize(
    ("operation", "fields", "expected"),
    [
        ("get", {"r": 1}, ["n2", "n3"]),
        ("get", {}, ["n2", "n3"]),
        ("put", {"w": 1}, []),
        ("put", {}, ["n2", "n3"]),
    ],
)
def test_coordinator_that_is_catching_up_awaits_the_other_primaries(operation, fields, expected):
    cluster = PinnedCluster()
    cluster.make_catching_up("n1")
    assert awaited(cluster, operation, **fields) == expected


@pytest.mark.parametrize("operation", ["get", "put"])
def test_current_coordinator_does_not_await_a_primary_that_is_catching_up(operation):
    cluster = PinnedCluster()
    cluster.make_catching_up("n2")
    assert awaited(cluster, operation) == []


@pytest.mark.parametrize(
    ("operation", "fields", "expected"),
    [
        ("get", {"r": 1}, []),
        ("get", {}, ["n3"]),
        ("get", {"mode": STRICT}, []),
        ("put", {"w": 1}, []),
        ("put", {}, ["n3"]),
        ("put", {"mode": STRICT}, []),
    ],
)
def test_request_that_bypasses_awaits_the_remaining_primary(operation, fields, expected):
    cluster = PinnedCluster()
    cluster.make_stragglers("n2")
    assert awaited(cluster, operation, **fields) == expected


@pytest.mark.parametrize(("fallback", "expected"), [("n4", ["n3"]), ("n5", [])])
def test_avoiding_the_usual_fallback_of_a_dead_primary_is_a_bypass(fallback, expected):
    cluster = PinnedCluster()
    cluster.stop("n2")
    cluster.make_stragglers("n4")
    assert awaited(cluster, "put", fallback=fallback) == expected


@pytest.mark.parametrize(("w", "expected"), [(2, []), (3, ["n2", "n3"])])
def test_straggler_reads_only_its_own_record_unless_w_is_all(w, expected):
    cluster = PinnedCluster(r=1, w=w)
    cluster.make_stragglers("n1")
    assert awaited(cluster, "get") == expected


def test_one_prompt_peer_is_reason_enough_to_wait_instead_of_reading_alone():
    cluster = PinnedCluster()
    cluster.make_catching_up("n1")
    cluster.report("n3", "n4", "n5", round_trip_s=TOO_LATE_S)
    assert awaited(cluster, "get", r=1) == ["n2"]


@pytest.mark.parametrize(
    ("operation", "fields", "expected"),
    [
        ("get", {"r": LOCAL}, ["n2", "n3"]),
        ("get", {"r": EACH}, ["n2", "n3"]),
        ("put", {"w": LOCAL}, ["n2", "n3"]),
        ("put", {"w": EACH}, ["n2", "n3", "n5", "n6", "n7"]),
    ],
)
def test_only_the_data_centers_of_the_level_are_awaited(operation, fields, expected):
    cluster = PinnedCluster(**TWO_DCS)
    cluster.make_catching_up("n1")
    primaries = (*PRIMARIES, "n5", "n6", "n7")
    assert awaited(cluster, operation, primaries, **fields) == expected


@pytest.mark.parametrize(("straggler", "expected"), [("n2", ["n3"]), ("n5", [])])
def test_local_write_ignores_a_bypass_in_another_data_center(straggler, expected):
    cluster = PinnedCluster(**TWO_DCS)
    cluster.make_stragglers(straggler)
    assert awaited(cluster, "put", (*PRIMARIES, "n5"), w=LOCAL) == expected


def test_fallback_in_another_data_center_is_not_mistaken_for_an_avoided_one():
    cluster = PinnedCluster(**TWO_DCS)
    cluster.stop("n2")
    cluster.make_stragglers("n8")
    assert "n3" not in awaited(cluster, "put", (*PRIMARIES, "n5", "n6", "n7"), fallback="n8")


def test_late_primary_is_awaited_if_it_is_the_only_current_one_of_its_data_center():
    cluster = PinnedCluster(**TWO_DCS)
    cluster.make_catching_up("n1", "n3")
    cluster.report("n2", round_trip_s=TOO_LATE_S)
    assert "n2" in awaited(cluster, "put")


def test_write_to_a_moving_range_awaits_a_primary_and_reaches_the_new_replica():
    cluster = PinnedCluster()
    cluster.tap = lambda sender, _, message: not isinstance(message, MerkleReply)
    begin_join(cluster, "n6")
    ring = cluster.node("n1").parts.ring
    assert cluster.run_until(lambda: bool(ring.moving) and cluster.liveness.can_reach("n6"), 10)
    cluster.make_stragglers("n2")
    key = next(
        key
        for key in cluster.keys_on(*PRIMARIES)
        if {"n1", "n6"} <= {*ring.moving.get(ring.map.partition_of(key.encode()), ())}
    )
    seen = watch(cluster, ReplicaPut)
    assert "n3" in cluster.put("n1", key, "v").acked
    assert "n6" in {receiver for _, receiver, _ in seen}
    [fields] = events(cluster, "key_written")
    assert (fields["away"], fields["bypassed"]) == ((), ("n2",))


def test_level_is_not_mistaken_for_a_default_of_one_replica():
    cluster = PinnedCluster(**TWO_DCS)
    cluster.set_quorum(6, 1, "sloppy")
    cluster.run_for(0.01)
    cluster.make_catching_up("n1")
    assert awaited(cluster, "put", w=LOCAL) == ["n2", "n3"]


@pytest.mark.parametrize(("lag", "succeeds"), [("straggler", False), ("catching up", True)])
def test_awaited_primary_must_store_only_a_write_that_bypasses(lag, succeeds):
    cluster = PinnedCluster()
    if lag == "straggler":
        cluster.make_stragglers("n2")
    else:
        cluster.make_catching_up("n1")
    cluster.hosts["n3"].storage.full = True
    reply = cluster.ask(cluster.request("put", next(cluster.keys_on(*PRIMARIES))))
    assert reply is not None and isinstance(reply, Failed) != succeeds


@pytest.mark.parametrize(
    ("catching_up", "silent", "r", "succeeds"),
    [
        pytest.param(("n1", "n2"), "", 2, True, id="all respond"),
        pytest.param(("n1", "n2", "n3"), "", 2, True, id="all respond and none is current"),
        pytest.param(("n1",), "n3", 2, True, id="a current one responds"),
        pytest.param(("n1", "n2"), "n3", 2, False, id="the current one is silent"),
        pytest.param(("n1", "n2"), "n3", 1, False, id="also with R=1"),
    ],
)
def test_scan_needs_a_current_primary_if_one_is_reachable(catching_up, silent, r, succeeds):
    cluster = PinnedCluster()
    cluster.make_catching_up(*catching_up)
    cluster.tap = lambda sender, *_: sender != silent
    assert isinstance(cluster.scan("n1", r=r), ScanDone) == succeeds


@pytest.mark.parametrize(("r", "succeeds"), [(1, True), (2, False)])
def test_straggler_scans_without_a_current_primary_only_with_r_of_one(r, succeeds):
    cluster = PinnedCluster(3)
    cluster.make_stragglers("n1", "n2")
    cluster.tap = lambda sender, *_: sender != "n3"
    assert isinstance(cluster.scan("n1", r=r), ScanDone) == succeeds


@pytest.mark.parametrize(
    ("silent", "reason"), [({"n3"}, "are catching up"), ({"n2", "n3"}, "fewer than R=2")]
)
def test_failed_scan_blames_a_catch_up_only_if_enough_replicas_responded(silent, reason):
    cluster = PinnedCluster(3)
    cluster.make_catching_up("n1", "n2")
    cluster.tap = lambda sender, *_: sender not in silent
    assert reason in cluster.scan("n1").message


def test_read_that_bypasses_does_without_a_primary_that_rejects_it():
    cluster = PinnedCluster()
    cluster.make_stragglers("n2")
    key = next(cluster.keys_on(*PRIMARIES))
    cluster.ask(cluster.request("put", key, w=3))
    cluster.node("n3").parts.authority.mark_unverified(key.encode())
    assert not isinstance(cluster.ask(cluster.request("get", key)), Failed | None)
