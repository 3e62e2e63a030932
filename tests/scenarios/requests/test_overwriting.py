"""Tests for overwriting puts, which take a second round if a replica has other versions."""

import random

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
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
from tests.scenarios.repair.helpers import drop_tap, replicas_agree, watch
from tests.scenarios.responses import failure_kind
from tests.support.simulated_disks import primary_records


def live_values(cluster: SimulatedCluster, key: str) -> set[bytes | None]:
    """Return the values of all siblings on any primary replica."""
    contents = [
        content for content in primary_records(cluster, key).values() if content is not None
    ]
    return {sibling.value for content in contents for sibling in decode_object(content).siblings}


def test_overwrite_takes_one_round_when_replicas_agree(cluster):
    cluster.put("n1", "k", "old", w=3)
    seen = watch(cluster, ReplicaGet, ReplicaPut, ReplicaPutReport)
    assert isinstance(cluster.put("n2", "k", "new"), PutDone)
    cluster.run_for(1)
    assert sorted((a, b, type(m)) for a, b, m in seen) == [
        ("n2", "n1", ReplicaPut),
        ("n2", "n3", ReplicaPut),
    ]
    assert live_values(cluster, "k") == {b"new"}


def test_overwrite_preserves_idempotency_record_on_single_replica(cluster):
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


def test_stale_coordinator_supersedes_write_it_missed(cluster):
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
    assert live_values(cluster, "k") == {b"third"}
    assert replicas_agree(cluster, "k")


def test_concurrent_overwrites_keep_both_values():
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
    assert live_values(cluster, "k") == {b"one", b"two"}
    assert replicas_agree(cluster, "k")


def test_delete_between_overwrite_rounds_is_not_undone():
    cluster = SimulatedCluster(3, latency_s=(0.05, 0.05))
    cluster.put("n1", "k", "first", w=3)
    cluster.cut.update({("n1", "n3"), ("n2", "n3")})
    cluster.put("n1", "k", "second")
    cluster.heal()
    overwrite = cluster.put_request("k", "third", client=1)
    cluster.send("n3", overwrite)
    cluster.run_for(0.06)  # The first round has arrived; the second has not begun.
    assert live_values(cluster, "k") == {b"second", b"third"}
    delete = cluster.put_request("k", None, client=2)
    cluster.send("n1", delete)
    assert isinstance(cluster.await_reply(overwrite.id), PutDone)
    assert isinstance(cluster.await_reply(delete.id), PutDone)
    cluster.run_for(5)
    assert live_values(cluster, "k") == {None}


def overwrite_between_rounds(**options):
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
def test_overwrite_superseded_between_rounds_waits_for_successor(w):
    cluster, overwrite = overwrite_between_rounds(w=w)
    cluster.send("n3", cluster.put_request("k", "successor", client=2))
    assert isinstance(cluster.await_reply(overwrite.id), PutDone)
    replica_siblings = [
        decode_object(content).siblings for content in primary_records(cluster, "k").values()
    ]
    assert [[sibling.value for sibling in siblings] for siblings in replica_siblings].count(
        [b"successor"]
    ) >= w


def test_overwrite_is_indeterminate_if_successor_leaves_older_value():
    """An overwrite is indeterminate if the write that superseded it left an older value.

    Superseding the older value without a new dot could lose a write.
    """
    cluster, overwrite = overwrite_between_rounds()
    cluster.tap = lambda sender, receiver, message: (
        not (isinstance(message, ReplicaPut) and message.report)
    )
    cluster.send("n3", cluster.put_request("k", "successor", client=2))
    reply = cluster.await_reply(overwrite.id)
    assert failure_kind(reply) == FailureKind.INDETERMINATE
    assert "could not be replaced" in reply.message
    assert live_values(cluster, "k") == {b"older", b"successor"}


def test_retry_is_indeterminate_if_older_sibling_remains():
    cluster, _ = overwrite_between_rounds()
    cluster.kill("n3")
    reply = cluster.put("n1", "k", "first", client=9, sequence=1, attempt=1)
    assert failure_kind(reply) == FailureKind.INDETERMINATE
    assert live_values(cluster, "k") == {b"older", b"first"}


def test_retry_is_acknowledged_if_sibling_is_newer(cluster):
    cluster.put("n3", "k", "first", client=9, sequence=1)
    cluster.put("n2", "k", "younger", kind=PutKind.BLIND, client=2)
    assert cluster.put("n1", "k", "first", client=9, sequence=1, attempt=1).siblings == 2


@pytest.mark.parametrize("attempt", [0, 1], ids=["in its second round", "as a retry"])
def test_retry_is_acknowledged_if_put_superseded_read_quorum(attempt):
    """A version that was not in the read quorum may survive as a sibling, however old it is."""
    cluster = SimulatedCluster(3)
    cluster.isolate(["n3"])
    cluster.put("n3", "k", "hidden", kind=PutKind.BLIND, w=1)
    cluster.tap = drop_tap("n1", ReplicaPut)
    cluster.put("n2", "k", "missed", kind=PutKind.BLIND, w=1)
    cluster.run_for(0.01)
    cluster.tap = None
    cluster.put("n1", "k", "new", client=9, sequence=1, attempt=attempt)
    cluster.heal()
    assert cluster.run_until(lambda: replicas_agree(cluster, "k"))
    assert isinstance(cluster.put("n2", "k", "new", client=9, sequence=1, attempt=2), PutDone)
    assert live_values(cluster, "k") == {b"hidden", b"new"}


def test_sole_version_is_never_older_than_write():
    only = StoredObject(EMPTY_CONTEXT.with_dot("n1#1", 1, 0), (Sibling("n1#1", 1, b"v"),))
    assert not filter_live_dots(frozenset([Dot("n1#1", 1)]), only)


@pytest.mark.slow
def test_concurrent_overwrites_of_hot_key_all_succeed():
    cluster, rng = SimulatedCluster(3), random.Random(1)
    sent = []
    for number in range(1, 301):
        sent.append(cluster.put_request("k", f"v{number}", client=number))
        cluster.send(rng.choice(list(cluster.hosts)), sent[-1])
        cluster.run_for(rng.expovariate(300))
    assert all(isinstance(cluster.await_reply(request.id), PutDone) for request in sent)


def test_strict_overwrite_without_read_quorum_is_indeterminate():
    cluster = SimulatedCluster(3, w=1, r=3)
    cluster.put("n1", "k", "old", w=3)
    cluster.cut.update({("n3", "n1"), ("n3", "n2")})
    assert failure_kind(cluster.put("n1", "k", "new")) == FailureKind.INDETERMINATE


def test_overwrite_error_names_missing_read_quorum():
    cluster = SimulatedCluster(3, w=1, r=3)
    cluster.put("n1", "k", "old", w=3)
    cluster.cut.update({("n1", "n2")})
    cluster.put("n1", "k", "newer")  # n2 misses this write and will report that.
    cluster.heal()
    cluster.cut.update({("n3", "n1"), ("n3", "n2")})
    reply = cluster.put("n1", "k", "new")
    assert failure_kind(reply) == FailureKind.INDETERMINATE
    assert "2 of R=3 required replicas reported their versions" in reply.message


def test_superseded_overwrite_with_w_1_is_indeterminate_if_no_replica_responds_again():
    cluster, overwrite = overwrite_between_rounds(w=1)
    cluster.tap = lambda _, __, message: not isinstance(message, ReplicaPut)
    cluster.send("n3", cluster.put_request("k", "successor", client=2))
    reply = cluster.await_reply(overwrite.id)
    assert failure_kind(reply) == FailureKind.INDETERMINATE
    assert "could not be replaced" in reply.message
