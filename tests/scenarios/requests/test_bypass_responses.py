"""What a coordinator that bypasses a straggler sends, and what it tells the client."""

from __future__ import annotations

from itertools import islice

import pytest

from kvctl_node.config import QuorumMode
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, FailureCause, GetDone
from kvctl_node.protocol.peer_messages import Lag, ReplicaGet
from tests.scenarios.repair.helpers import events, watch
from tests.scenarios.requests.pinned_paces import LATE_S, TOO_LATE_S, PinnedCluster

PRIMARIES = ("n1", "n2", "n3")
STRICT = int(QuorumMode.STRICT)
LOCAL = int(ConsistencyLevel.LOCAL)
SLOW_DISK = {"commit_ms": 1500, "lag": Lag.STRAGGLER, "fast_peers": 0}
"""The report of a straggler that still answers reads promptly."""


def stored_key(cluster, *primaries, fallback=""):
    """Return a key that all its primaries have."""
    key = next(cluster.keys_on(*primaries, fallback=fallback))
    cluster.ask(cluster.request("put", key, w=cluster.ring.n))
    return key


def queried_by(cluster, request):
    """Return n1's reply to a get, and the nodes that it queried, in order."""
    seen = watch(cluster, ReplicaGet)
    cluster.send("n1", request)
    reply = cluster.await_reply(request.id)
    return reply, [target for _, target, _ in seen]


@pytest.mark.parametrize(("mode", "hinted"), [(0, {"n4": "n2"}), (STRICT, {})])
def test_only_a_sloppy_write_replaces_a_straggler(mode, hinted):
    cluster = PinnedCluster()
    cluster.make_stragglers("n2")
    key = next(cluster.keys_on(*PRIMARIES, fallback="n4"))
    written = cluster.ask(cluster.request("put", key, w=3, mode=mode))
    assert (written.hinted, written.degraded) == (hinted, bool(hinted))


def test_write_is_not_degraded_by_a_straggler_of_other_keys():
    cluster = PinnedCluster()
    cluster.make_stragglers("n4")
    assert not cluster.ask(cluster.request("put", next(cluster.keys_on(*PRIMARIES)))).degraded


def test_write_event_has_no_bypass_field_for_an_unreachable_primary():
    cluster = PinnedCluster()
    cluster.stop("n2")
    cluster.ask(cluster.request("put", next(cluster.keys_on(*PRIMARIES))))
    [fields] = events(cluster, "key_written")
    assert fields["away"] == ("n2",) and "bypassed" not in fields


def test_ranges_with_the_same_primaries_keep_their_own_fallbacks():
    cluster = PinnedCluster(dc="aaaaaabbb")
    cluster.stop("n2")
    for key in islice(cluster.keys_on(*PRIMARIES), 20):
        fallbacks = cluster.ring.preference_list(cluster.ring.partition_of(key.encode())).fallbacks
        assert cluster.ask(cluster.request("put", key, w=6)).hinted == {fallbacks[0]: "n2"}


def test_cached_plan_of_a_data_center_follows_the_paces():
    cluster = PinnedCluster(dc="aaaabbb")
    key = next(cluster.keys_on(*PRIMARIES))

    def is_bypassed():
        return "n2" in cluster.ask(cluster.request("put", key, w=6)).hinted.values()

    assert not is_bypassed()
    cluster.make_stragglers("n2")
    cluster.report("n4", round_trip_s=LATE_S)
    assert not is_bypassed(), "a late node is no fallback"
    cluster.report("n4")
    assert is_bypassed()
    cluster.report("n2")
    assert not is_bypassed()


@pytest.mark.parametrize("options", [{}, {"dc": "aaaabbb"}], ids=["one", "two data centers"])
def test_read_asks_the_straggler_once_if_its_fallback_lacks_the_key(options):
    cluster = PinnedCluster(**options)
    key = stored_key(cluster, *PRIMARIES, fallback="n4")
    cluster.report("n2", **SLOW_DISK)
    reply, queried = queried_by(cluster, cluster.request("get", key, r=cluster.ring.n))
    assert isinstance(reply, GetDone) and {*reply.replied} >= {*PRIMARIES}
    assert "n4" not in reply.replied and queried[-1] == "n2" and queried.count("n2") == 1


def test_read_asks_no_straggler_whose_fallback_has_the_key():
    cluster = PinnedCluster()
    key = stored_key(cluster, *PRIMARIES, fallback="n4")
    cluster.report("n2", **SLOW_DISK)
    cluster.ask(cluster.request("put", key, w=3))
    cluster.node("n3").parts.authority.mark_unverified(key.encode())
    reply, queried = queried_by(cluster, cluster.request("get", key, r=3))
    assert isinstance(reply, Failed) and "n2" not in queried


def test_read_fails_at_once_if_the_straggler_rejects_it_too():
    cluster = PinnedCluster()
    key = stored_key(cluster, *PRIMARIES, fallback="n4")
    cluster.report("n2", **SLOW_DISK)
    cluster.node("n2").parts.authority.mark_unverified(key.encode())
    failed = cluster.ask(cluster.request("get", key, r=3))
    assert isinstance(failed, Failed) and "late" not in failed.message


def test_reinstated_primary_takes_the_place_of_its_fallback():
    by_node, fallbacks = {"a": "a", "x": "b", "y": "c"}, {"x": "b", "y": "c"}
    plan = ReplicaPlan(by_node, (), fallbacks, ("x", "y"), True, bypassed=("b", "c"))
    plan = plan.reinstate("x")
    assert (plan.by_node, plan.bypassed) == ({"a": "a", "b": "b", "y": "c"}, ("c",))
    assert plan.fallbacks == fallbacks


def test_read_asks_no_unreachable_primary():
    cluster = PinnedCluster()
    key = stored_key(cluster, *PRIMARIES)
    cluster.stop("n2")
    reply, queried = queried_by(cluster, cluster.request("get", key, r=3))
    assert isinstance(reply, Failed) and "n2" not in queried


def test_local_read_bypasses_only_in_its_own_data_center():
    cluster = PinnedCluster(dc="aaaabbbb")
    key = stored_key(cluster, *PRIMARIES, "n5")
    cluster.make_stragglers("n2", "n5")
    cluster.node("n3").parts.authority.mark_unverified(key.encode())
    failed = cluster.ask(cluster.request("get", key, r=LOCAL))
    assert "late: n2" in failed.message and "n5" not in failed.message


def test_rejection_tells_a_bypassed_primary_from_an_unreachable_one():
    cluster = PinnedCluster(4, n=3)
    key = stored_key(cluster, *PRIMARIES)
    cluster.make_stragglers("n2")
    failed = cluster.ask(cluster.request("get", key, r=3))
    assert "(late: n2)" in failed.message
    cluster.stop("n3", "n4")
    failed = cluster.ask(cluster.request("get", key, r=3))
    assert "(unreachable: n3)" in failed.message and "late" not in failed.message


@pytest.mark.parametrize(
    "dead", [("n2", "n3"), ("n2", "n3", "n4", "n5")], ids=["missed", "rejected"]
)
@pytest.mark.parametrize("state", ["stored", "absent", "deleted", "expired", "unverified"])
def test_failed_read_says_whether_the_coordinator_has_a_value(dead, state):
    cluster = PinnedCluster()
    key = next(cluster.keys_on(*PRIMARIES))
    if state != "absent":
        expires_ms = cluster.now.wall_ms + (20 if state == "expired" else 60_000)
        cluster.put("n1", key, "v", w=3, expires_ms=expires_ms)
    if state == "deleted":
        cluster.put("n1", key, None, w=3)
    cluster.stop(*dead)
    if state == "unverified":
        cluster.node("n1").parts.authority.mark_unverified(key.encode())
    request = cluster.request("get", key)
    failed = cluster.ask(request)
    assert (failed.kind, failed.cause) == (FailureKind.UNAVAILABLE, FailureCause.NO_QUORUM)
    assert failed.hint and failed.has_value == (state == "stored")


def test_fallback_node_does_not_offer_its_value_for_a_stale_read():
    cluster = PinnedCluster()
    key = next(cluster.keys_on("n2", "n3", "n4", fallback="n1"))
    cluster.stop("n2")
    cluster.ask(cluster.request("put", key, w=3))
    cluster.stop("n3", "n4")
    failed = cluster.ask(cluster.request("get", key))
    assert isinstance(failed, Failed) and not failed.has_value


@pytest.mark.parametrize(
    ("late_peers", "fast_peers", "evidence"),
    [
        pytest.param(("n2", "n3", "n4"), 3, "its round trips take 1.0s", id="most peers"),
        pytest.param(("n2", "n3"), 3, "", id="half of the peers"),
        pytest.param(("n2", "n3", "n4"), 1, "", id="peers are no better"),
    ],
)
def test_timeout_blames_the_coordinator_if_most_peers_are_late(late_peers, fast_peers, evidence):
    cluster = PinnedCluster()
    key = next(cluster.keys_on(*PRIMARIES))
    cluster.report(*late_peers, round_trip_s=LATE_S, fast_peers=fast_peers)
    cluster.report("n2", round_trip_s=TOO_LATE_S, fast_peers=fast_peers)
    cluster.node("n2").parts.authority.mark_unverified(key.encode())
    assert cluster.get("n1", key, r=3).message.startswith("read quorum"), "no timeout"
    cluster.tap = lambda _, __, message: not isinstance(message, ReplicaGet)
    message = cluster.get("n1", key).message
    assert message.startswith(f"coordinator n1 is slow ({evidence})" if evidence else "read quorum")


def test_timeout_blames_the_slow_disk_of_the_coordinator():
    cluster = PinnedCluster()
    cluster.hosts["n1"].storage.commit_durations_s = (0.7, 0.5)
    cluster.tap = lambda _, __, message: not isinstance(message, ReplicaGet)
    failed = cluster.get("n1", next(cluster.keys_on(*PRIMARIES)))
    assert failed.message.startswith("coordinator n1 is slow (its commits take 0.5s): read quorum")


def test_write_that_needs_a_third_replica_suggests_no_other_kind_of_write():
    cluster = PinnedCluster()
    cluster.make_stragglers("n2")
    request = cluster.put_request(next(cluster.keys_on(*PRIMARIES)), "v")
    cluster.tap = lambda sender, *_: sender != "n3"
    cluster.send("n1", request)
    failed = cluster.await_reply(request.id)
    assert "bypasses n2 also needs n3 (" in failed.message and not failed.sufficient_w


def test_write_that_a_primary_rejects_does_not_blame_one_that_has_yet_to_reply():
    cluster = PinnedCluster(7, n=4)
    cluster.make_stragglers("n2")
    cluster.hosts["n3"].storage.full = True
    key = next(cluster.keys_on(*PRIMARIES, "n4"))
    assert "also needs n3 (" in cluster.ask(cluster.request("put", key), silent="n4").message
