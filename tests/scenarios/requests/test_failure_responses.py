"""What a coordinator tells the client about a request that fails or is degraded."""

from itertools import islice

import pytest

from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, FailureCause
from kvctl_node.protocol.peer_messages import ReplicaGet
from tests.scenarios.requests.pinned_paces import LATE_S, TOO_LATE_S, PinnedCluster

PRIMARIES = ("n1", "n2", "n3")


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
    assert failed.is_referral or "rebuilding" in failed.hint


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


def test_rejection_names_the_unreachable_primary_but_not_a_late_one():
    cluster = PinnedCluster(3)
    cluster.report("n2", round_trip_s=TOO_LATE_S)
    cluster.stop("n3")
    assert "(unreachable: n3)" in cluster.ask(cluster.request("get", "k", r=3)).message


def test_ranges_with_the_same_primaries_keep_their_own_fallbacks():
    cluster = PinnedCluster(dc="aaaaaabbb")
    cluster.stop("n2")
    for key in islice(cluster.keys_on(*PRIMARIES), 20):
        fallbacks = cluster.ring.preference_list(cluster.ring.partition_of(key.encode())).fallbacks
        assert cluster.ask(cluster.request("put", key, w=6)).hinted == {fallbacks[0]: "n2"}
