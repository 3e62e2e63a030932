"""Tests for idempotent retries and late requests in a simulated cluster."""

import pytest

from kvctl.sim.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import decode_context
from kvctl_node.config import LimitsConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, PutDone, PutKind, ScanDone
from kvctl_node.protocol.peer_messages import ReplicaGetReply, ReplicaPut
from kvctl_node.protocol.repair_messages import HandoffPut
from tests.contexts import includes
from tests.scenarios.membership.rebalance_schedules import KEY, Stage
from tests.scenarios.repair.helpers import agree_on, losing
from tests.scenarios.responses import failure_of, values
from tests.simulation.options import TIMING

FIRST = {"client": 9, "sequence": 1}
AGAIN = {**FIRST, "attempt": 1}
"""`FIRST` and `RETRY` are two attempts of the same request."""


def test_a_retry_of_an_applied_put_is_not_applied_twice(cluster):
    first = cluster.put("n1", "k", "v", kind=PutKind.BLIND, **FIRST)
    second = cluster.put("n2", "k", "v", kind=PutKind.BLIND, **AGAIN)
    assert isinstance(second, PutDone) and second.siblings == 1
    assert includes(decode_context(second.context), decode_context(first.context))
    assert values(cluster.get("n3", "k")) == ["v"]


def test_a_retry_of_a_put_that_was_overwritten_since_does_not_bring_it_back(cluster):
    assert isinstance(cluster.put("n1", "k", "old", **FIRST), PutDone)
    cluster.put("n2", "k", "new")
    assert isinstance(cluster.put("n3", "k", "old", **AGAIN), PutDone)
    assert values(cluster.get("n1", "k")) == ["new"]


@pytest.mark.parametrize("unaware", ["", "n1"])
def test_a_delayed_first_attempt_whose_retry_was_overwritten_does_not_bring_its_value_back(unaware):
    """A coordinator that missed both writes stores the attempt and then rolls it back."""
    cluster = SimulatedCluster(3)
    cluster.tap = losing(unaware, ReplicaPut, HandoffPut)
    first = cluster.put_request("k", "old", **FIRST)
    assert isinstance(cluster.put("n2", "k", "old", **AGAIN), PutDone)
    cluster.put("n2", "k", "new")
    cluster.send("n1", first)
    assert isinstance(cluster.await_reply(first.id), PutDone)
    assert values(cluster.get("n3", "k", r=3)) == ["new"]


def test_a_delayed_first_attempt_is_not_taken_back_if_it_alone_has_superseded_a_value(cluster):
    """A rollback would lose that value, because no other write has seen it."""
    cluster.isolate(["n1"])
    cluster.put("n1", "k", "only here", kind=PutKind.BLIND, w=1)
    first = cluster.put_request("k", "old", **FIRST)
    assert isinstance(cluster.put("n2", "k", "old", **AGAIN), PutDone)
    cluster.put("n2", "k", "new")
    cluster.heal()
    cluster.send("n1", first)
    assert failure_of(cluster.await_reply(first.id)) == FailureKind.INDETERMINATE


def test_a_retry_under_way_when_owners_change_gives_no_second_dot_in_the_name_of_another_node():
    """The other node would reuse that dot for its next write."""
    move = Stage()
    cluster = move.cluster
    cluster.put(move.a, KEY, "v", **FIRST)
    cluster.put(move.b, KEY, "beside", kind=PutKind.BLIND)
    before = cluster.primary_records(KEY)[move.b]
    move.lose(ReplicaGetReply, to=[move.c])
    retry = cluster.put_request(KEY, "v", **AGAIN)
    cluster.send(move.c, retry)
    cluster.run_for(0.01)
    move.lose((), to=[])
    move.learn(move.pending)
    assert isinstance(cluster.await_reply(retry.id), PutDone)
    assert cluster.primary_records(KEY)[move.b] == before


def test_a_scan_does_not_show_a_first_attempt_whose_retry_was_deleted(cluster):
    cluster.isolate(["n1"])
    cluster.send("n1", cluster.put_request("k", "old", **FIRST))
    assert isinstance(cluster.put("n2", "k", "old", **AGAIN), PutDone)
    assert isinstance(cluster.put("n2", "k", None), PutDone)
    cluster.heal()
    scanned = cluster.scan("n2")
    assert isinstance(scanned, ScanDone)
    assert scanned.entries == ()
    assert len(set(cluster.primary_records("k").values())) == 2, "n1 has not been repaired yet"


@pytest.mark.parametrize("kind", [PutKind.BLIND, PutKind.OVERWRITE])
def test_a_put_past_its_deadline_is_refused_and_nothing_is_stored(cluster, kind):
    request = cluster.put_request("k", "late", kind=kind, timeout_s=0.5)
    cluster.run_for(1)
    cluster.send("n1", request)
    assert failure_of(cluster.await_reply(request.id)) == FailureKind.UNAVAILABLE
    cluster.run_for(5)
    assert set(cluster.primary_records("k").values()) == {None}


def test_a_coordinator_that_stalls_between_reading_and_storing_does_not_store_late(cluster):
    request = cluster.put_request("k", "late", timeout_s=1)
    cluster.send("n1", request)
    cluster.pause("n1")
    cluster.run_for(5)
    cluster.put("n2", "k", "new")
    cluster.resume("n1")
    cluster.run_for(5)
    assert values(cluster.get("n1", "k", r=3)) == ["new"]


def test_a_retry_of_a_put_that_was_never_applied_is_applied(cluster):
    assert isinstance(cluster.put("n2", "k", "v", **AGAIN), PutDone)
    assert values(cluster.get("n1", "k")) == ["v"]


def overwrite_and_delete(cluster, via, key, overwrites):
    for number in range(overwrites):
        assert isinstance(cluster.put(via, key, f"v{number}"), PutDone)
    assert isinstance(cluster.put(via, key, None), PutDone)


@pytest.mark.slow
@pytest.mark.parametrize("overwrites", [0, 400])
def test_a_put_that_was_sent_twice_and_superseded_stays_gone(cluster, overwrites):
    """Only n1 has the first attempt, and it returns after the delete."""
    cluster.isolate(["n1"])
    assert isinstance(cluster.put("n1", "k", "old", **FIRST), Failed)
    assert isinstance(cluster.put("n2", "k", "old", **AGAIN), PutDone)
    overwrite_and_delete(cluster, "n2", "k", overwrites)
    cluster.heal()
    assert cluster.run_until(lambda: agree_on(cluster, "k"))
    assert values(cluster.get("n1", "k")) == []


@pytest.mark.slow
@pytest.mark.parametrize("overwrites", [0, 400])
def test_a_put_that_was_superseded_where_nobody_knew_of_its_retry_stays_gone(overwrites):
    """n1 and its fallbacks supersede the put while the others get the retry. Hints are dropped."""
    cluster = SimulatedCluster(5, mode="sloppy", timing=TIMING)
    key = next(key for key in map(str, range(99)) if "n1" in cluster.primary_records(key))
    others = [name for name in cluster.primary_records(key) if name != "n1"]
    cluster.isolate(others)
    assert isinstance(cluster.put("n1", key, "old", **FIRST), Failed)
    assert isinstance(cluster.put(others[0], key, "old", **AGAIN), PutDone)
    assert cluster.run_until(lambda: not any(cluster.can_reach("n1", peer) for peer in others))
    overwrite_and_delete(cluster, "n1", key, overwrites)
    cluster.tap = lambda sender, receiver, message: not isinstance(message, HandoffPut)
    cluster.heal()
    assert cluster.run_until(lambda: all(cluster.can_reach("n1", peer) for peer in others))
    assert values(cluster.get("n1", key, r=3)) == []


def test_a_put_that_was_under_way_when_its_node_died_is_remembered_beyond_the_cap():
    """n1 restarts while partitioned and supersedes the put, which the others got as a retry."""
    cluster = SimulatedCluster(3, r=1, w=1, limits=LimitsConfig(recent_requests_max=2))
    cluster.isolate(["n1"])
    cluster.send("n1", cluster.put_request("k", "old", **FIRST, w=2))
    cluster.run_for(0.01)
    cluster.kill("n1")
    assert isinstance(cluster.put("n2", "k", "old", **AGAIN), PutDone)
    cluster.start("n1")
    cluster.run_for(1)
    overwrite_and_delete(cluster, "n1", "k", 20)
    cluster.heal()
    assert cluster.run_until(lambda: agree_on(cluster, "k"))
    assert values(cluster.get("n1", "k")) == []
