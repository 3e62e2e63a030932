"""Tests for idempotent retries and late requests in a simulated cluster."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import decode_context
from kvctl_node.config import LimitsConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, PutDone, PutKind, ScanDone
from kvctl_node.protocol.peer_messages import ReplicaGetReply, ReplicaPut
from kvctl_node.protocol.repair_messages import HandoffPut
from tests.scenarios.membership.rebalance_schedules import KEY, RangeMove
from tests.scenarios.repair.helpers import drop_tap, replicas_agree
from tests.scenarios.responses import failure_kind, values
from tests.simulation.options import TIMING
from tests.support.contexts import includes
from tests.support.simulated_disks import primary_records

FIRST = {"client": 9, "sequence": 1}
RETRY = {**FIRST, "attempt": 1}
"""`FIRST` and `RETRY` are two attempts of the same request."""


def test_retry_of_applied_put_is_not_applied_twice(cluster):
    first = cluster.put("n1", "k", "v", kind=PutKind.BLIND, **FIRST)
    second = cluster.put("n2", "k", "v", kind=PutKind.BLIND, **RETRY)
    assert isinstance(second, PutDone) and second.siblings == 1
    assert includes(decode_context(second.context), decode_context(first.context))
    assert values(cluster.get("n3", "k")) == ["v"]


def test_retry_does_not_resurrect_overwritten_value(cluster):
    assert isinstance(cluster.put("n1", "k", "old", **FIRST), PutDone)
    cluster.put("n2", "k", "new")
    assert isinstance(cluster.put("n3", "k", "old", **RETRY), PutDone)
    assert values(cluster.get("n1", "k")) == ["new"]


@pytest.mark.parametrize("unaware", ["", "n1"])
def test_delayed_first_attempt_does_not_resurrect_overwritten_value(unaware):
    """A coordinator that missed both writes stores the attempt and then rolls it back."""
    cluster = SimulatedCluster(3)
    cluster.tap = drop_tap(unaware, ReplicaPut, HandoffPut)
    first = cluster.put_request("k", "old", **FIRST)
    assert isinstance(cluster.put("n2", "k", "old", **RETRY), PutDone)
    cluster.put("n2", "k", "new")
    cluster.send("n1", first)
    assert isinstance(cluster.await_reply(first.id), PutDone)
    assert values(cluster.get("n3", "k", r=3)) == ["new"]


def test_delayed_attempt_is_not_rolled_back_if_it_superseded_a_value(cluster):
    """A delayed attempt must not be rolled back if it superseded a value.

    A rollback would lose the superseded value, because no other write has seen it.
    """
    cluster.isolate(["n1"])
    cluster.put("n1", "k", "only here", kind=PutKind.BLIND, w=1)
    first = cluster.put_request("k", "old", **FIRST)
    assert isinstance(cluster.put("n2", "k", "old", **RETRY), PutDone)
    cluster.put("n2", "k", "new")
    cluster.heal()
    cluster.send("n1", first)
    assert failure_kind(cluster.await_reply(first.id)) == FailureKind.INDETERMINATE


def test_retry_during_topology_change_mints_no_dot_for_another_node():
    """If a retry created a dot for another node, that node would reuse it for its next write."""
    move = RangeMove()
    cluster = move.cluster
    cluster.put(move.a, KEY, "v", **FIRST)
    cluster.put(move.b, KEY, "beside", kind=PutKind.BLIND)
    before = primary_records(cluster, KEY)[move.b]
    move.drop_messages(ReplicaGetReply, to=[move.c])
    retry = cluster.put_request(KEY, "v", **RETRY)
    cluster.send(move.c, retry)
    cluster.run_for(0.01)
    move.drop_messages((), to=[])
    move.activate(move.pending)
    assert isinstance(cluster.await_reply(retry.id), PutDone)
    assert primary_records(cluster, KEY)[move.b] == before


def test_scan_hides_first_attempt_whose_retry_was_deleted(cluster):
    cluster.isolate(["n1"])
    cluster.send("n1", cluster.put_request("k", "old", **FIRST))
    assert isinstance(cluster.put("n2", "k", "old", **RETRY), PutDone)
    assert isinstance(cluster.put("n2", "k", None), PutDone)
    cluster.heal()
    scanned = cluster.scan("n2")
    assert isinstance(scanned, ScanDone)
    assert scanned.entries == ()
    assert len(set(primary_records(cluster, "k").values())) == 2, "n1 has not been repaired yet"


@pytest.mark.parametrize("kind", [PutKind.BLIND, PutKind.OVERWRITE])
def test_expired_put_is_rejected_and_not_stored(cluster, kind):
    request = cluster.put_request("k", "late", kind=kind, timeout_s=0.5)
    cluster.run_for(1)
    cluster.send("n1", request)
    assert failure_kind(cluster.await_reply(request.id)) == FailureKind.UNAVAILABLE
    cluster.run_for(5)
    assert set(primary_records(cluster, "k").values()) == {None}


def test_paused_coordinator_does_not_store_put_after_deadline(cluster):
    request = cluster.put_request("k", "late", timeout_s=1)
    cluster.send("n1", request)
    cluster.pause("n1")
    cluster.run_for(5)
    cluster.put("n2", "k", "new")
    cluster.resume("n1")
    cluster.run_for(5)
    assert values(cluster.get("n1", "k", r=3)) == ["new"]


def test_retry_of_unapplied_put_is_applied(cluster):
    assert isinstance(cluster.put("n2", "k", "v", **RETRY), PutDone)
    assert values(cluster.get("n1", "k")) == ["v"]


def overwrite_and_delete(cluster, via, key, overwrites):
    for number in range(overwrites):
        assert isinstance(cluster.put(via, key, f"v{number}"), PutDone)
    assert isinstance(cluster.put(via, key, None), PutDone)


@pytest.mark.slow
@pytest.mark.parametrize("overwrites", [0, 400])
def test_superseded_retried_put_is_not_resurrected(cluster, overwrites):
    """A retried put must stay deleted when its first attempt resurfaces.

    Only n1 stores the first attempt, and n1 is partitioned away until after the delete.
    """
    cluster.isolate(["n1"])
    assert isinstance(cluster.put("n1", "k", "old", **FIRST), Failed)
    assert isinstance(cluster.put("n2", "k", "old", **RETRY), PutDone)
    overwrite_and_delete(cluster, "n2", "k", overwrites)
    cluster.heal()
    assert cluster.run_until(lambda: replicas_agree(cluster, "k"))
    assert values(cluster.get("n1", "k")) == []


@pytest.mark.slow
@pytest.mark.parametrize("overwrites", [0, 400])
def test_put_superseded_without_knowledge_of_retry_is_not_resurrected(overwrites):
    """n1 and its fallback nodes supersede the put, while the other nodes receive its retry.

    Hints are dropped.
    """
    cluster = SimulatedCluster(5, mode="sloppy", timing=TIMING)
    key = next(key for key in map(str, range(99)) if "n1" in primary_records(cluster, key))
    others = [name for name in primary_records(cluster, key) if name != "n1"]
    cluster.isolate(others)
    assert isinstance(cluster.put("n1", key, "old", **FIRST), Failed)
    assert isinstance(cluster.put(others[0], key, "old", **RETRY), PutDone)
    assert cluster.run_until(lambda: not any(cluster.can_reach("n1", peer) for peer in others))
    overwrite_and_delete(cluster, "n1", key, overwrites)
    cluster.tap = lambda sender, receiver, message: not isinstance(message, HandoffPut)
    cluster.heal()
    assert cluster.run_until(lambda: all(cluster.can_reach("n1", peer) for peer in others))
    assert values(cluster.get("n1", key, r=3)) == []


def test_put_in_flight_at_crash_is_remembered_beyond_log_limit():
    """n1 restarts while partitioned, and then supersedes the put.

    The other nodes have received the same put as a retry.
    """
    cluster = SimulatedCluster(3, r=1, w=1, limits=LimitsConfig(recent_requests_max=2))
    cluster.isolate(["n1"])
    cluster.send("n1", cluster.put_request("k", "old", **FIRST, w=2))
    cluster.run_for(0.01)
    cluster.kill("n1")
    assert isinstance(cluster.put("n2", "k", "old", **RETRY), PutDone)
    cluster.start("n1")
    cluster.run_for(1)
    overwrite_and_delete(cluster, "n1", "k", 20)
    cluster.heal()
    assert cluster.run_until(lambda: replicas_agree(cluster, "k"))
    assert values(cluster.get("n1", "k")) == []
