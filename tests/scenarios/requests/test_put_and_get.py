"""Tests for puts and gets through the coordinators of a simulated cluster."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.config import LimitsConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import FailureCause, GetDone, PutDone, PutKind, RepairMode
from kvctl_node.protocol.peer_messages import Forward, ReplicaPut, ReplicaPutAck
from kvctl_node.protocol.repair_messages import HandoffPut
from tests.scenarios.repair.helpers import (
    corrupt_keys,
    cut_off,
    drop_tap,
    non_replica_for,
    replicas_agree,
    watch,
)
from tests.scenarios.responses import context_token, failure_kind, values
from tests.support.simulated_disks import primary_records


def test_put_is_readable_through_every_node():
    cluster = SimulatedCluster(5)
    done = cluster.put("n1", "k", "v")
    assert isinstance(done, PutDone) and len(done.acked) >= 2 and done.siblings == 1
    for name in cluster.hosts:
        assert values(cluster.get(name, "k")) == ["v"]


def test_missing_key_is_confirmed_by_r_replicas(cluster):
    reply = cluster.get("n1", "nothing")
    assert isinstance(reply, GetDone) and reply.content == b"" and len(reply.replied) >= 2


@pytest.mark.sample(every=5)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_sequential_overwrites_through_random_nodes_create_no_siblings(seed):
    cluster = SimulatedCluster(5, seed=seed, latency_s=(0.0001, 0.05))
    for number in range(100):
        via = cluster.rng.choice(list(cluster.hosts))
        done = cluster.put(via, "k", f"v{number}")
        assert isinstance(done, PutDone) and done.siblings == 1
        via = cluster.rng.choice(list(cluster.hosts))
        assert values(cluster.get(via, "k")) == [f"v{number}"]


def test_two_puts_with_same_context_create_siblings(cluster):
    base = cluster.put("n1", "k", "base")
    context = context_token(cluster, "k", base)
    cluster.put("n2", "k", "a", kind=PutKind.CONTEXT, context=context)
    second = cluster.put("n2", "k", "b", kind=PutKind.CONTEXT, context=context)
    assert second.siblings == 2
    assert sorted(values(cluster.get("n3", "k"))) == ["a", "b"]


def test_two_deletes_with_same_context_are_not_a_conflict(cluster):
    context = context_token(cluster, "k", cluster.put("n1", "k", "base"))
    for _ in range(2):
        done = cluster.put("n2", "k", None, kind=PutKind.CONTEXT, context=context)
    assert len(decode_object(primary_records(cluster, "k")["n2"]).siblings) == 2
    assert done.siblings == 1


def test_two_blind_puts_create_siblings(cluster):
    cluster.put("n1", "k", "a", kind=PutKind.BLIND)
    cluster.put("n2", "k", "b", kind=PutKind.BLIND)
    assert sorted(values(cluster.get("n3", "k"))) == ["a", "b"]


def test_context_of_other_key_is_rejected_and_nothing_is_stored(cluster):
    context = context_token(cluster, "one", cluster.put("n1", "one", "v"))
    rejection = cluster.put("n1", "two", "v", kind=PutKind.CONTEXT, context=context)
    assert failure_kind(rejection) == FailureKind.WRONG_CONTEXT
    assert set(primary_records(cluster, "two").values()) == {None}


def test_put_without_reachable_quorum_is_unavailable_and_not_stored(cluster):
    cluster.kill("n2")
    cluster.kill("n3")
    cluster.run_for(0.1)
    for kind in (PutKind.BLIND, PutKind.OVERWRITE):
        assert failure_kind(cluster.put("n1", "k", "lost", kind=kind)) == FailureKind.UNAVAILABLE
    cluster.start("n2")
    cluster.start("n3")
    cluster.run_for(10)
    assert set(primary_records(cluster, "k").values()) == {None}


def test_put_that_loses_quorum_after_storing_is_indeterminate(cluster):
    cluster.isolate(["n1"])
    reply = cluster.put("n1", "k", "maybe", kind=PutKind.BLIND)
    assert failure_kind(reply) == FailureKind.INDETERMINATE
    assert primary_records(cluster, "k")["n1"] is not None


def test_retry_without_read_quorum_is_unavailable_and_not_stored(cluster):
    cluster.isolate(["n1"])
    assert failure_kind(cluster.put("n1", "k", "never", attempt=1)) == FailureKind.UNAVAILABLE
    assert set(primary_records(cluster, "k").values()) == {None}


def test_strict_overwrite_with_fewer_than_r_replicas_is_unavailable():
    cluster = SimulatedCluster(3, w=1, r=3)
    cluster.kill("n3")
    assert failure_kind(cluster.put("n1", "k", "never")) == FailureKind.UNAVAILABLE
    assert set(primary_records(cluster, "k").values()) == {None}


def test_w_equal_to_n_fails_with_one_node_down():
    cluster = SimulatedCluster(3, w=3, r=1)
    cluster.kill("n3")
    assert failure_kind(cluster.put("n1", "k", "v")) == FailureKind.UNAVAILABLE
    assert isinstance(cluster.put("n1", "k", "v", w=2), PutDone)


def test_put_is_rejected_without_sending_once_partition_is_detected(cluster):
    cut_off(cluster, "n1")
    sent = watch(cluster, ReplicaPut)
    assert failure_kind(cluster.put("n1", "k", "v", kind=PutKind.BLIND)) == FailureKind.UNAVAILABLE
    assert not sent


def test_request_is_forwarded_once_to_a_replica():
    cluster = SimulatedCluster(5)
    forwards = watch(cluster, Forward)
    outsider = non_replica_for(cluster, "k")
    done = cluster.put(outsider, "k", "v")
    assert isinstance(done, PutDone) and done.coordinator in primary_records(cluster, "k")
    assert [(sender, to) for sender, to, _ in forwards] == [(outsider, done.coordinator)]
    assert values(cluster.get(outsider, "k")) == ["v"]


def test_unforwardable_put_is_accepted_only_by_replica():
    cluster = SimulatedCluster(5)
    rejection = cluster.put(non_replica_for(cluster, "k"), "k", "v", may_forward=False)
    assert failure_kind(rejection) == FailureKind.NOT_OWNER
    cluster.run_for(1)
    assert not any(primary_records(cluster, "k").values())
    replica = next(iter(primary_records(cluster, "k")))
    assert isinstance(cluster.put(replica, "k", "v", may_forward=False), PutDone)


def test_unanswered_forward_gets_no_reply_so_client_can_retry():
    """A node must not reply to the client if the request that it forwarded gets no response.

    An indeterminate reply would end the request, whereas a timeout lets the client retry.
    """
    cluster = SimulatedCluster(5)
    outsider = non_replica_for(cluster, "k")
    cluster.tap = lambda sender, receiver, message: not isinstance(message, Forward)
    put = cluster.put_request("k", "v", client=9, sequence=1)
    cluster.send(outsider, put)
    cluster.run_for(6)
    assert put.id not in cluster.replies
    assert not cluster.node(outsider).parts.requests.in_flight.unanswered
    cluster.tap = None
    assert isinstance(cluster.put(outsider, "k", "v", client=9, sequence=1, attempt=1), PutDone)


@pytest.mark.parametrize("seed", range(3))
def test_request_is_not_forwarded_to_replica_with_overdue_probe(seed):
    """A replica can be silent for longer than a request timeout before it is marked unreachable."""
    cluster = SimulatedCluster(5, seed=seed)
    paused, *others = primary_records(cluster, "k")
    outsider = non_replica_for(cluster, "k")
    cluster.pause(paused)
    awaiting = cluster.node(outsider).parts.membership.liveness.awaiting_since_s
    assert cluster.run_until(lambda: set(awaiting) == {paused})
    assert cluster.can_reach(outsider, paused)
    for _ in range(5):
        done = cluster.put(outsider, "k", "v")
        assert isinstance(done, PutDone) and done.coordinator in others


def test_read_repair_fixes_stale_replica(cluster):
    cluster.tap = drop_tap("n3", ReplicaPut, HandoffPut)
    cluster.put("n1", "k", "v")
    cluster.run_for(5)
    assert primary_records(cluster, "k")["n3"] is None
    cluster.tap = None
    assert values(cluster.get("n1", "k")) == ["v"]
    assert cluster.run_until(lambda: replicas_agree(cluster, "k"), 5)
    assert None not in primary_records(cluster, "k").values()


def test_read_repair_propagates_tombstone(cluster):
    cluster.put("n1", "k", "v")
    cluster.run_for(1)
    cluster.tap = drop_tap("n3", ReplicaPut, HandoffPut)
    cluster.put("n1", "k", None)
    cluster.run_for(5)
    cluster.tap = None
    assert values(cluster.get("n2", "k")) == []
    assert cluster.run_until(lambda: replicas_agree(cluster, "k"), 5)
    assert decode_object(primary_records(cluster, "k")["n3"]).deleted


def test_blocking_read_replies_only_after_quorum_is_repaired(cluster):
    cluster.tap = lambda sender, receiver, message: not isinstance(message, ReplicaPut)
    cluster.put("n1", "k", "v", kind=PutKind.BLIND, w=1)
    dropped = []
    cluster.tap = lambda sender, receiver, message: (
        dropped.append(message) or False if isinstance(message, ReplicaPut) else True
    )
    reply = cluster.get("n1", "k", repair=RepairMode.BLOCKING)
    assert failure_kind(reply) == FailureKind.UNAVAILABLE and dropped
    cluster.tap = None
    assert values(cluster.get("n1", "k", repair=RepairMode.BLOCKING)) == ["v"]
    assert sum(record is not None for record in primary_records(cluster, "k").values()) >= 2


def test_blocking_read_counts_repaired_coordinator(cluster):
    cluster.tap = drop_tap("n1", ReplicaPut, HandoffPut)
    cluster.put("n2", "k", "v")
    cluster.kill("n3")
    assert values(cluster.get("n1", "k", repair=RepairMode.BLOCKING)) == ["v"]


@pytest.mark.slow
def test_acknowledged_writes_survive_rolling_kills(cluster):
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


def test_replica_acknowledges_only_durable_writes(cluster):
    acks = watch(cluster, ReplicaPutAck)
    cluster.put("n1", "k", "v")
    cluster.run_for(1)
    for name in cluster.hosts:
        cluster.kill(name)
    for name in cluster.hosts:
        cluster.start(name)
    assert sorted(sender for sender, _, _ in acks) == ["n2", "n3"]
    assert None not in primary_records(cluster, "k").values()


def test_corrupt_record_is_not_treated_as_absent(cluster):
    cluster.put("n1", "k", "v", w=3)
    for name in ("n1", "n2"):
        corrupt_keys(cluster, name, "k")
    assert failure_kind(cluster.get("n1", "k")) == FailureKind.UNAVAILABLE
    assert values(cluster.get("n3", "k", r=1)) == ["v"]
    cluster.run_for(1)
    assert values(cluster.get("n1", "k", r=3)) == ["v"], "read repair replaced the corrupt records"


def test_put_over_corrupt_record_uses_new_actor(cluster):
    cluster.put("n1", "k", "v", w=3)
    corrupt_keys(cluster, "n1", "k")
    assert isinstance(cluster.put("n1", "k", "w"), PutDone)
    stored = decode_object(primary_records(cluster, "k")["n1"])
    assert [s.actor for s in stored.siblings] == ["n1#2"]
    replica = cluster.node("n1").parts.replica
    assert cluster.run_until(
        lambda: not replica.authority.unverified_keys and not replica.authority.rebuilding, 5
    )
    assert values(cluster.get("n2", "k", r=3)) == ["w"]


def test_node_over_request_limit_replies_overloaded():
    cluster = SimulatedCluster(3, limits=LimitsConfig(requests_in_flight_max=2))
    cluster.isolate(["n1"])
    requests = [cluster.put_request(f"k{i}", "v", kind=PutKind.BLIND) for i in range(3)]
    for request in requests:
        cluster.send("n1", request)
    reply = cluster.await_reply(requests[-1].id, 0.1)
    assert failure_kind(reply) == FailureKind.OVERLOADED
    assert reply.cause == FailureCause.TOO_MANY_REQUESTS
    assert primary_records(cluster, "k2")["n1"] is None


def test_full_disk_rejects_writes_and_still_serves_reads(cluster):
    cluster.put("n1", "k", "v")
    for host in cluster.hosts.values():
        host.storage.full = True
    assert failure_kind(cluster.put("n1", "k", "w")) == FailureKind.OVERLOADED
    assert values(cluster.get("n1", "k")) == ["v"]


def test_rebuilding_replica_is_merged_but_not_counted_toward_r(cluster):
    cluster.tap = drop_tap("n2", ReplicaPut, HandoffPut)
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
    assert failure_kind(cluster.get("n2", "k")) == FailureKind.UNAVAILABLE, "n1 has more"
    cluster.start("n1")
    cluster.run_for(1)
    assert sorted(values(cluster.get("n2", "k", r=2))) == ["new", "old"]


@pytest.mark.parametrize("linearizable", [(), ("k",)])
def test_delete_reports_whether_the_key_had_no_value(cluster, linearizable) -> None:
    cluster = SimulatedCluster(config=replace(cluster.config, linearizable=linearizable))
    writes = [("n1", None), ("n2", None), ("n1", "v"), ("n3", None), ("n1", None)]
    replies = [cluster.put(via, "k", value) for via, value in writes]
    assert [reply.was_absent for reply in replies] == [True, True, False, False, True]


def test_delete_of_a_value_that_only_other_replicas_hold_is_not_absent(cluster) -> None:
    cluster.put("n1", "k", None)
    cluster.tap = lambda _, receiver, message: receiver != "n1" or type(message) is not ReplicaPut
    cluster.put("n2", "k", "v")
    assert not cluster.put("n1", "k", None).was_absent
