"""Tests for puts and gets through the coordinators of a simulated cluster."""

import pytest

from kvctl.sim.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.config import LimitsConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import GetDone, PutDone, PutKind, RepairMode
from kvctl_node.protocol.peer_messages import (
    Forward,
    ForwardReply,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaRefused,
)
from kvctl_node.protocol.repair_messages import HandoffPut
from tests.scenarios.repair.helpers import (
    agree_on,
    cut_off,
    damage,
    losing,
    outsider_of,
    restart,
    say,
    watch,
)
from tests.scenarios.responses import failure_of, token_of, values


def test_a_put_is_read_back_through_every_node():
    cluster = SimulatedCluster(5)
    done = cluster.put("n1", "k", "v")
    assert isinstance(done, PutDone) and len(done.acked) >= 2 and done.siblings == 1
    for name in cluster.hosts:
        assert values(cluster.get(name, "k")) == ["v"]


def test_a_key_nobody_wrote_is_absent_on_the_evidence_of_r_replicas(cluster):
    reply = cluster.get("n1", "nothing")
    assert isinstance(reply, GetDone) and reply.content == b"" and len(reply.replied) >= 2


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_one_user_who_overwrites_through_random_nodes_never_meets_a_sibling(seed):
    cluster = SimulatedCluster(5, seed=seed, latency_s=(0.0001, 0.05))
    for number in range(100):
        via = cluster.rng.choice(list(cluster.hosts))
        done = cluster.put(via, "k", f"v{number}")
        assert isinstance(done, PutDone) and done.siblings == 1
        via = cluster.rng.choice(list(cluster.hosts))
        assert values(cluster.get(via, "k")) == [f"v{number}"]


def test_two_writers_from_one_context_through_one_node_leave_two_siblings(cluster):
    base = cluster.put("n1", "k", "base")
    context = token_of(cluster, "k", base)
    cluster.put("n2", "k", "a", kind=PutKind.CONTEXT, context=context)
    second = cluster.put("n2", "k", "b", kind=PutKind.CONTEXT, context=context)
    assert second.siblings == 2
    assert sorted(values(cluster.get("n3", "k"))) == ["a", "b"]


def test_a_key_deleted_twice_from_one_context_is_no_conflict(cluster):
    context = token_of(cluster, "k", cluster.put("n1", "k", "base"))
    for _ in range(2):
        done = cluster.put("n2", "k", None, kind=PutKind.CONTEXT, context=context)
    assert len(decode_object(cluster.primary_records("k")["n2"]).siblings) == 2
    assert done.siblings == 1


def test_two_blind_puts_leave_two_siblings(cluster):
    cluster.put("n1", "k", "a", kind=PutKind.BLIND)
    cluster.put("n2", "k", "b", kind=PutKind.BLIND)
    assert sorted(values(cluster.get("n3", "k"))) == ["a", "b"]


def test_a_context_of_another_key_is_refused_and_nothing_is_stored(cluster):
    context = token_of(cluster, "one", cluster.put("n1", "one", "v"))
    rejection = cluster.put("n1", "two", "v", kind=PutKind.CONTEXT, context=context)
    assert failure_of(rejection) == FailureKind.WRONG_CONTEXT
    assert set(cluster.primary_records("two").values()) == {None}


def test_a_put_without_reachable_quorum_is_unavailable_and_leaves_no_trace(cluster):
    cluster.kill("n2")
    cluster.kill("n3")
    cluster.run_for(0.1)
    for kind in (PutKind.BLIND, PutKind.OVERWRITE):
        assert failure_of(cluster.put("n1", "k", "lost", kind=kind)) == FailureKind.UNAVAILABLE
    cluster.start("n2")
    cluster.start("n3")
    cluster.run_for(10)
    assert set(cluster.primary_records("k").values()) == {None}


def test_a_put_that_loses_its_quorum_after_storing_is_indeterminate(cluster):
    cluster.isolate(["n1"])
    reply = cluster.put("n1", "k", "maybe", kind=PutKind.BLIND)
    assert failure_of(reply) == FailureKind.INDETERMINATE
    assert cluster.primary_records("k")["n1"] is not None


def test_a_retry_that_cannot_read_is_unavailable_because_nothing_was_stored(cluster):
    cluster.isolate(["n1"])
    assert failure_of(cluster.put("n1", "k", "never", attempt=1)) == FailureKind.UNAVAILABLE
    assert set(cluster.primary_records("k").values()) == {None}


def test_an_overwriting_put_that_fewer_than_r_can_vouch_for_is_unavailable_in_strict_mode():
    cluster = SimulatedCluster(3, w=1, r=3)
    cluster.kill("n3")
    assert failure_of(cluster.put("n1", "k", "never")) == FailureKind.UNAVAILABLE
    assert set(cluster.primary_records("k").values()) == {None}


def test_w_equal_to_n_fails_with_one_node_down():
    cluster = SimulatedCluster(3, w=3, r=1)
    cluster.kill("n3")
    assert failure_of(cluster.put("n1", "k", "v")) == FailureKind.UNAVAILABLE
    assert isinstance(cluster.put("n1", "k", "v", w=2), PutDone)


def test_a_silent_link_is_known_dead_after_the_window_and_refused_from_then_on(cluster):
    cut_off(cluster, "n1")
    sent = watch(cluster, ReplicaPut)
    assert failure_of(cluster.put("n1", "k", "v", kind=PutKind.BLIND)) == FailureKind.UNAVAILABLE
    assert not sent


def test_a_request_is_forwarded_once_to_a_node_that_holds_the_key():
    cluster = SimulatedCluster(5)
    forwards = watch(cluster, Forward)
    outsider = outsider_of(cluster, "k")
    done = cluster.put(outsider, "k", "v")
    assert isinstance(done, PutDone) and done.coordinator in cluster.primary_records("k")
    assert [(sender, to) for sender, to, _ in forwards] == [(outsider, done.coordinator)]
    assert values(cluster.get(outsider, "k")) == ["v"]


def test_a_put_that_may_not_be_forwarded_is_coordinated_or_refused():
    cluster = SimulatedCluster(5)
    rejection = cluster.put(outsider_of(cluster, "k"), "k", "v", may_forward=False)
    assert failure_of(rejection) == FailureKind.NOT_OWNER
    cluster.run_for(1)
    assert not any(cluster.primary_records("k").values())
    replica = next(iter(cluster.primary_records("k")))
    assert isinstance(cluster.put(replica, "k", "v", may_forward=False), PutDone)


def test_a_forwarded_put_whose_target_is_silent_is_left_to_its_client():
    """An indeterminate reply would end the request, whereas silence lets the client retry."""
    cluster = SimulatedCluster(5)
    outsider = outsider_of(cluster, "k")
    cluster.tap = lambda sender, receiver, message: not isinstance(message, Forward)
    put = cluster.put_request("k", "v", client=9, sequence=1)
    cluster.send(outsider, put)
    cluster.run_for(6)
    assert put.id not in cluster.replies
    assert not cluster.node(outsider).parts.requests.in_flight.unanswered
    cluster.tap = None
    assert isinstance(cluster.put(outsider, "k", "v", client=9, sequence=1, attempt=1), PutDone)


def test_a_forwarded_put_that_reaches_a_later_life_of_its_target_is_refused():
    """The message may duplicate one that the previous generation already handled."""
    cluster = SimulatedCluster(5)
    cluster.run_for(2)
    outsider = outsider_of(cluster, "k")
    forwards = watch(cluster, Forward)
    cluster.put(outsider, "k", "v")
    [(_, target, forward)] = forwards
    restart(cluster, target)
    cluster.run_for(1)
    replies = watch(cluster, ReplicaRefused, ForwardReply)
    say(cluster, outsider, target, forward)
    assert [type(reply) for _, _, reply in replies] == [ReplicaRefused]


@pytest.mark.parametrize("seed", range(3))
def test_a_request_is_not_handed_to_an_owner_that_owes_an_answer(seed):
    """A replica can be silent for longer than a request timeout before it is marked unreachable."""
    cluster = SimulatedCluster(5, seed=seed)
    paused, *others = cluster.primary_records("k")
    outsider = outsider_of(cluster, "k")
    cluster.pause(paused)
    awaiting = cluster.node(outsider).parts.membership.liveness.awaiting_since_s
    assert cluster.run_until(lambda: set(awaiting) == {paused})
    assert cluster.can_reach(outsider, paused)
    for _ in range(5):
        done = cluster.put(outsider, "k", "v")
        assert isinstance(done, PutDone) and done.coordinator in others


def test_a_read_mends_every_replica_that_differs(cluster):
    cluster.tap = losing("n3", ReplicaPut, HandoffPut)
    cluster.put("n1", "k", "v")
    cluster.run_for(5)
    assert cluster.primary_records("k")["n3"] is None
    cluster.tap = None
    assert values(cluster.get("n1", "k")) == ["v"]
    assert cluster.run_until(lambda: agree_on(cluster, "k"), 5)
    assert None not in cluster.primary_records("k").values()


def test_a_tombstone_is_repaired_like_any_other_version(cluster):
    cluster.put("n1", "k", "v")
    cluster.run_for(1)
    cluster.tap = losing("n3", ReplicaPut, HandoffPut)
    cluster.put("n1", "k", None)
    cluster.run_for(5)
    cluster.tap = None
    assert values(cluster.get("n2", "k")) == []
    assert cluster.run_until(lambda: agree_on(cluster, "k"), 5)
    assert decode_object(cluster.primary_records("k")["n3"]).deleted


def test_a_blocking_read_answers_only_once_the_merge_is_at_a_quorum(cluster):
    cluster.tap = lambda sender, receiver, message: not isinstance(message, ReplicaPut)
    cluster.put("n1", "k", "v", kind=PutKind.BLIND, w=1)
    dropped = []
    cluster.tap = lambda sender, receiver, message: (
        dropped.append(message) or False if isinstance(message, ReplicaPut) else True
    )
    reply = cluster.get("n1", "k", repair=RepairMode.BLOCKING)
    assert failure_of(reply) == FailureKind.UNAVAILABLE and dropped
    cluster.tap = None
    assert values(cluster.get("n1", "k", repair=RepairMode.BLOCKING)) == ["v"]
    assert sum(record is not None for record in cluster.primary_records("k").values()) >= 2


def test_a_blocking_read_counts_the_copy_of_its_coordinator_once_that_is_mended(cluster):
    cluster.tap = losing("n1", ReplicaPut, HandoffPut)
    cluster.put("n2", "k", "v")
    cluster.kill("n3")
    assert values(cluster.get("n1", "k", repair=RepairMode.BLOCKING)) == ["v"]


@pytest.mark.slow
def test_every_acknowledged_write_survives_killing_each_node_in_turn(cluster):
    for number in range(30):
        victim = f"n{number % 3 + 1}"
        other = f"n{(number + 1) % 3 + 1}"
        assert isinstance(cluster.put(other, f"k{number}", f"v{number}"), PutDone)
        cluster.kill(victim)
        assert isinstance(cluster.put(other, f"d{number}", f"w{number}"), PutDone)
        cluster.start(victim)
        cluster.run_for(0.2)
    for number in range(30):
        assert values(cluster.get("n1", f"k{number}")) == [f"v{number}"]
        assert values(cluster.get("n2", f"d{number}")) == [f"w{number}"]


def test_a_replica_acknowledges_only_what_its_disk_has(cluster):
    acks = watch(cluster, ReplicaPutAck)
    cluster.put("n1", "k", "v")
    cluster.run_for(1)
    for name in cluster.hosts:
        cluster.kill(name)
    for name in cluster.hosts:
        cluster.start(name)
    assert sorted(sender for sender, _, _ in acks) == ["n2", "n3"]
    assert None not in cluster.primary_records("k").values()


def test_a_replica_whose_copy_is_damaged_is_no_evidence_of_absence(cluster):
    cluster.put("n1", "k", "v", w=3)
    for name in ("n1", "n2"):
        damage(cluster, name, "k")
    assert failure_of(cluster.get("n1", "k")) == FailureKind.UNAVAILABLE
    assert values(cluster.get("n3", "k", r=1)) == ["v"]
    cluster.run_for(1)
    assert values(cluster.get("n1", "k", r=3)) == ["v"], "read repair replaced the corrupt records"


def test_a_put_over_a_damaged_copy_uses_a_new_actor(cluster):
    cluster.put("n1", "k", "v", w=3)
    damage(cluster, "n1", "k")
    assert isinstance(cluster.put("n1", "k", "w"), PutDone)
    stored = decode_object(cluster.primary_records("k")["n1"])
    assert [s.actor for s in stored.siblings] == ["n1#2"]
    replica = cluster.node("n1").parts.replica
    assert cluster.run_until(
        lambda: not replica.authority.unverified_keys and not replica.authority.rebuilding, 5
    )
    assert values(cluster.get("n2", "k", r=3)) == ["w"]


def test_a_node_over_its_limit_of_requests_answers_overloaded():
    cluster = SimulatedCluster(3, limits=LimitsConfig(requests_in_flight_max=2))
    cluster.isolate(["n1"])
    requests = [cluster.put_request(f"k{i}", "v", kind=PutKind.BLIND) for i in range(3)]
    for request in requests:
        cluster.send("n1", request)
    assert failure_of(cluster.await_reply(requests[-1].id, 0.1)) == FailureKind.OVERLOADED
    assert cluster.primary_records("k2")["n1"] is None


def test_a_full_disk_refuses_writes_definitely_and_still_reads(cluster):
    cluster.put("n1", "k", "v")
    for host in cluster.hosts.values():
        host.storage.full = True
    assert failure_of(cluster.put("n1", "k", "w")) == FailureKind.OVERLOADED
    assert values(cluster.get("n1", "k")) == ["v"]


def test_the_copy_of_a_rebuilding_replica_is_merged_but_does_not_count(cluster):
    cluster.tap = losing("n2", ReplicaPut, HandoffPut)
    cluster.put("n1", "k", "old", kind=PutKind.BLIND)
    cluster.run_for(5)
    cluster.kill("n3")
    cluster.kill("n1")
    cluster.tap = None
    cluster.wipe("n3")
    cluster.start("n3")
    cluster.run_for(1)
    done = cluster.put("n2", "k", "new", kind=PutKind.BLIND)
    assert isinstance(done, PutDone) and set(done.acked) == {"n2", "n3"}
    assert failure_of(cluster.get("n2", "k")) == FailureKind.UNAVAILABLE, "n1 has more"
    cluster.start("n1")
    cluster.run_for(1)
    assert sorted(values(cluster.get("n2", "k", r=2))) == ["new", "old"]
