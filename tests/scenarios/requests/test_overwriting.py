"""Tests for overwriting puts, which take a second round if a replica has other versions."""

import random

import pytest

from kvctl.sim.cluster import SimulatedCluster
from kvctl_node.causality.causal_context import EMPTY_CONTEXT, Dot
from kvctl_node.causality.dvvset import Sibling, StoredObject, decode_object
from kvctl_node.causality.idempotency import (
    IdempotencyLog,
    decode_idempotency_log,
    encode_idempotency_log,
)
from kvctl_node.coordinator.read_before_write import filter_live_dots
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.peer_messages import ReplicaGet, ReplicaPut, ReplicaPutReport
from tests.scenarios.repair.helpers import agree_on, losing, watch
from tests.scenarios.responses import failure_of


def values(cluster: SimulatedCluster, key: str) -> set[bytes | None]:
    """Return the values of all siblings on any primary replica."""
    contents = [content for content in cluster.primary_records(key).values() if content is not None]
    return {sibling.value for content in contents for sibling in decode_object(content).siblings}


def test_replicas_that_agree_are_sent_one_message_each(cluster):
    cluster.put("n1", "k", "old", w=3)
    seen = watch(cluster, ReplicaGet, ReplicaPut, ReplicaPutReport)
    assert isinstance(cluster.put("n2", "k", "new"), PutDone)
    cluster.run_for(1)
    assert sorted((a, b, type(m)) for a, b, m in seen) == [
        ("n2", "n1", ReplicaPut),
        ("n2", "n3", ReplicaPut),
    ]
    assert values(cluster, "k") == {b"new"}


def test_a_replica_that_alone_remembers_a_request_goes_on_remembering_it(cluster):
    cluster.put("n1", "k", "old", w=3)
    node, key = cluster.node("n2"), b"k"
    partition = node.parts.ring.map.partition_of(key)
    original = node.parts.replica.storage.get(partition, key)
    assert original is not None
    extra_log = IdempotencyLog(0, ((1, 4711, 1, "n9", 1, 0, 0),))
    node.parts.replica.apply(partition, key, original.content, encode_idempotency_log(extra_log))
    assert isinstance(cluster.put("n1", "k", "new"), PutDone)
    cluster.run_for(1)
    logs = {}
    for name in cluster.hosts:
        record = cluster.node(name).parts.replica.storage.get(partition, key)
        assert record is not None and record.digest != original.digest
        logs[name] = decode_idempotency_log(record.recent)
    assert logs["n2"].find(4711, 1) == Dot("n9", 1)
    assert logs["n3"] == logs["n1"]
    assert set(logs["n1"].applied) < set(logs["n2"].applied)


def test_a_coordinator_that_slept_through_a_write_supersedes_it_all_the_same(cluster):
    cluster.put("n1", "k", "first", w=3)
    cluster.cut.update({("n1", "n3"), ("n2", "n3")})
    assert isinstance(cluster.put("n1", "k", "second"), PutDone)
    cluster.heal()
    reports = watch(cluster, ReplicaPutReport)
    done = cluster.put("n3", "k", "third")
    assert isinstance(done, PutDone) and done.siblings == 1
    reported = {sender for sender, _, _ in reports}
    assert reported <= {"n1", "n2"} and reported
    cluster.run_for(5)
    assert values(cluster, "k") == {b"third"}
    assert agree_on(cluster, "k")


def test_two_coordinators_that_overwrite_each_other_keep_both_values():
    cluster = SimulatedCluster(3, latency_s=(0.05, 0.05))
    cluster.put("n1", "k", "base", w=3)
    cluster.kill("n3")  # Each coordinator then needs the other's response.
    first = cluster.put_request("k", "one", client=1)
    second = cluster.put_request("k", "two", client=2)
    cluster.send("n1", first)
    cluster.send("n2", second)
    for request in (first, second):
        assert isinstance(cluster.await_reply(request.id), PutDone)
    cluster.start("n3")
    cluster.run_for(10)
    assert values(cluster, "k") == {b"one", b"two"}
    assert agree_on(cluster, "k")


def test_a_delete_between_the_rounds_of_an_overwrite_is_not_undone():
    cluster = SimulatedCluster(3, latency_s=(0.05, 0.05))
    cluster.put("n1", "k", "first", w=3)
    cluster.cut.update({("n1", "n3"), ("n2", "n3")})
    cluster.put("n1", "k", "second")
    cluster.heal()
    overwrite = cluster.put_request("k", "third", client=1)
    cluster.send("n3", overwrite)
    cluster.run_for(0.06)  # The first round has arrived; the second has not begun.
    assert values(cluster, "k") == {b"second", b"third"}
    delete = cluster.put_request("k", None, client=2)
    cluster.send("n1", delete)
    assert isinstance(cluster.await_reply(overwrite.id), PutDone)
    assert isinstance(cluster.await_reply(delete.id), PutDone)
    cluster.run_for(5)
    assert values(cluster, "k") == {None}


def between_its_rounds(**options):
    """Return a cluster and an overwrite that is between its first and second round.

    The coordinator n3 missed the value "older". All replicas have stored the overwrite, and their
    reports are in flight.
    """
    cluster = SimulatedCluster(3, latency_s=(0.05, 0.05))
    cluster.cut.update({("n1", "n3"), ("n2", "n3")})
    cluster.put("n1", "k", "older")
    cluster.heal()
    overwrite = cluster.put_request("k", "first", client=9, sequence=1, **options)
    cluster.send("n3", overwrite)
    cluster.run_for(0.06)
    return cluster, overwrite


@pytest.mark.parametrize("w", [1, 2])
def test_an_overwrite_that_is_superseded_between_its_rounds_waits_for_its_successor(w):
    cluster, overwrite = between_its_rounds(w=w)
    cluster.send("n3", cluster.put_request("k", "successor", client=2))
    assert isinstance(cluster.await_reply(overwrite.id), PutDone)
    replica_siblings = [
        decode_object(content).siblings for content in cluster.primary_records("k").values()
    ]
    assert [[sibling.value for sibling in siblings] for siblings in replica_siblings].count(
        [b"successor"]
    ) >= w


def test_it_is_not_acknowledged_if_its_successor_leaves_the_older_value():
    """Superseding the older value without a new dot could lose a write."""
    cluster, overwrite = between_its_rounds()
    cluster.tap = lambda sender, receiver, message: (
        not (isinstance(message, ReplicaPut) and message.report)
    )
    cluster.send("n3", cluster.put_request("k", "successor", client=2))
    reply = cluster.await_reply(overwrite.id)
    assert failure_of(reply) == FailureKind.INDETERMINATE
    assert "could not be replaced" in reply.message
    assert values(cluster, "k") == {b"older", b"successor"}


def test_a_retry_that_finds_its_first_round_beside_an_older_version_is_not_acknowledged():
    cluster, _ = between_its_rounds()
    cluster.kill("n3")
    reply = cluster.put("n1", "k", "first", client=9, sequence=1, attempt=1)
    assert failure_of(reply) == FailureKind.INDETERMINATE
    assert values(cluster, "k") == {b"older", b"first"}


def test_a_retry_is_acknowledged_beside_a_younger_version(cluster):
    cluster.put("n3", "k", "first", client=9, sequence=1)
    cluster.put("n2", "k", "younger", kind=PutKind.BLIND, client=2)
    assert cluster.put("n1", "k", "first", client=9, sequence=1, attempt=1).siblings == 2


@pytest.mark.parametrize("attempt", [0, 1], ids=["in its second round", "as a retry"])
def test_a_retry_is_acknowledged_if_the_put_has_superseded_what_a_read_quorum_held(attempt):
    """A version that the read quorum lacked may remain, regardless of its age."""
    cluster = SimulatedCluster(3)
    cluster.isolate(["n3"])
    cluster.put("n3", "k", "hidden", kind=PutKind.BLIND, w=1)
    cluster.tap = losing("n1", ReplicaPut)
    cluster.put("n2", "k", "missed", kind=PutKind.BLIND, w=1)
    cluster.run_for(0.01)
    cluster.tap = None
    cluster.put("n1", "k", "new", client=9, sequence=1, attempt=attempt)
    cluster.heal()
    assert cluster.run_until(lambda: agree_on(cluster, "k"))
    assert isinstance(cluster.put("n2", "k", "new", client=9, sequence=1, attempt=2), PutDone)
    assert values(cluster, "k") == {b"hidden", b"new"}


def test_the_only_version_is_not_older_than_the_write_whatever_its_stamp():
    only = StoredObject(EMPTY_CONTEXT.with_dot("n1#1", 1, 0), (Sibling("n1#1", 1, b"v"),))
    assert not filter_live_dots(frozenset([Dot("n1#1", 1)]), only)


@pytest.mark.slow
def test_no_overwrite_of_a_busy_key_fails_in_a_sound_cluster():
    cluster, rng = SimulatedCluster(3), random.Random(1)
    sent = []
    for number in range(1, 301):
        sent.append(cluster.put_request("k", f"v{number}", client=number))
        cluster.send(rng.choice(list(cluster.hosts)), sent[-1])
        cluster.run_for(rng.expovariate(300))
    assert all(isinstance(cluster.await_reply(request.id), PutDone) for request in sent)


def test_an_overwrite_that_cannot_know_what_it_replaces_is_indeterminate_in_strict_mode():
    cluster = SimulatedCluster(3, w=1, r=3)
    cluster.put("n1", "k", "old", w=3)
    cluster.cut.update({("n3", "n1"), ("n3", "n2")})
    assert failure_of(cluster.put("n1", "k", "new")) == FailureKind.INDETERMINATE


def test_an_overwrite_that_waits_for_witnesses_does_not_complain_of_acknowledgements():
    cluster = SimulatedCluster(3, w=1, r=3)
    cluster.put("n1", "k", "old", w=3)
    cluster.cut.update({("n1", "n2")})
    cluster.put("n1", "k", "newer")  # n2 misses this write and will report that.
    cluster.heal()
    cluster.cut.update({("n3", "n1"), ("n3", "n2")})
    reply = cluster.put("n1", "k", "new")
    assert failure_of(reply) == FailureKind.INDETERMINATE
    assert "2 of R=3 required replicas reported their versions" in reply.message
