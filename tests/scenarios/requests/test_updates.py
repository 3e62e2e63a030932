"""Tests for the coordination of counter and set updates."""

import pytest
from msgspec.structs import asdict, replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.backup_restore import BackupObject, encode_backup_object
from kvctl_node.causality.context_token import encode_token
from kvctl_node.causality.crdt import INTEGER_MAX, elements_of, total_of
from kvctl_node.causality.dvvset import EMPTY_OBJECT, ValueType, decode_object, encode_context
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientUpdate, PutKind, UpdateOperation
from kvctl_node.protocol.peer_messages import (
    Forward,
    ForwardReply,
    ReplicaGet,
    ReplicaPut,
    ReplicaPutAck,
)
from tests.scenarios.frames import send_batch
from tests.scenarios.linearizable.helpers import PATIENT, PaxosCluster
from tests.scenarios.repair.helpers import (
    corrupt_keys,
    cut_off,
    drop_tap,
    non_replica_for,
    replicas_agree,
)
from tests.scenarios.responses import failure_kind
from tests.support.simulated_disks import primary_records

ADD, REMOVE = UpdateOperation.ADD, UpdateOperation.REMOVE


def update(cluster, via, attempt=0, **fields):
    request = cluster.put_request("k", "", kind=PutKind.UPDATE, attempt=attempt)
    return send_batch(cluster, ClientUpdate(**asdict(request), **fields), via=via)[0]


def read(cluster, via="n1"):
    return decode_object(cluster.get(via, "k").content).siblings


def test_both_sides_of_a_partition_count_and_nothing_conflicts():
    cluster = SimulatedCluster(5, mode="sloppy")
    left, right, _ = primary_records(cluster, "k")
    fallback = non_replica_for(cluster, "k")
    cut_off(cluster, left, fallback)
    for _ in range(20):
        assert update(cluster, fallback, by=2).coordinator == left
        update(cluster, right, by=-1)
    cluster.heal()
    assert cluster.run_until(lambda: replicas_agree(cluster, "k"))
    assert (total_of(read(cluster, left)), len(read(cluster, left))) == (20, 2)
    assert not any(host.storage.conflicted for host in cluster.hosts.values())


def test_side_without_a_primary_applies_nothing():
    cluster = SimulatedCluster(5, mode="sloppy")
    fallbacks = sorted(cluster.hosts.keys() - primary_records(cluster, "k").keys())
    cut_off(cluster, *fallbacks)
    assert failure_kind(update(cluster, fallbacks[0], by=1)) == FailureKind.UNAVAILABLE


def test_update_sees_a_delete_and_a_type_that_its_coordinator_missed(cluster):
    update(cluster, "n3", by=5)
    cluster.tap = drop_tap("n3", ReplicaPut)
    cluster.put("n1", "k", None)
    assert update(cluster, "n3", by=1).result == b"1"
    cluster.put("n1", "k", "text")
    assert failure_kind(update(cluster, "n3", by=1)) == FailureKind.WRONG_TYPE
    assert [sibling.value for sibling in read(cluster, "n3")] == [b"text"]


def test_concurrent_removes_that_empty_a_set_delete_the_key(cluster):
    update(cluster, "n1", operation=ADD, elements=(b"a", b"b"))
    for via, element in (("n1", b"a"), ("n2", b"b")):
        request = cluster.put_request("k", "", kind=PutKind.UPDATE)
        cluster.send(via, ClientUpdate(**asdict(request), operation=REMOVE, elements=(element,)))
    cluster.run_for(1)
    assert {sibling.value for sibling in read(cluster)} == {None}


def test_remove_supersedes_what_it_read_even_if_the_local_record_is_lost(cluster):
    update(cluster, "n1", operation=ADD, elements=(b"a",))
    cluster.run_for(0.1)

    def corrupt_during_read(_sender, _receiver, message):
        if isinstance(message, ReplicaGet):
            corrupt_keys(cluster, "n1", "k")
        return True

    cluster.tap = corrupt_during_read
    assert update(cluster, "n1", operation=REMOVE, elements=(b"a",)).result == b"1"
    cluster.tap = None
    assert not elements_of(read(cluster, "n2"))


def test_retry_is_not_applied(cluster):
    assert failure_kind(update(cluster, "n1", attempt=1, by=1)) == FailureKind.INDETERMINATE
    assert cluster.get("n1", "k").content == b""


def check_update_during_ring_change(leaving):
    cluster = PaxosCluster(timing=PATIENT)
    cluster.hold(kind=ReplicaPutAck)
    request = cluster.put_request("counter", "", kind=PutKind.UPDATE, timeout_s=30)
    cluster.send("n1", ClientUpdate(**asdict(request), by=1))
    cluster.run_for(0.05)
    cluster.stop_holding()
    cluster.change_members("n1", add=(cluster.add_host("n4"),), remove=(leaving,))
    assert cluster.await_reply(request.id, 20).result == b"1"
    assert total_of(decode_object(cluster.get("n2", "counter").content).siblings) == 1


def test_ring_change_does_not_apply_a_stored_update_again():
    check_update_during_ring_change(leaving="n3")


def test_leaving_coordinator_finishes_a_stored_update():
    check_update_during_ring_change(leaving="n1")


@pytest.mark.parametrize(("held", "total"), [(Forward, 0), (ForwardReply, 1)])
def test_a_forwarder_that_is_removed_reports_the_outcome(held, total):
    cluster = PaxosCluster(4, timing=PATIENT)
    forwarder = non_replica_for(cluster, "counter")
    other = next(name for name in cluster.hosts if name != forwarder)
    cluster.hold(kind=held)
    request = cluster.put_request("counter", "", kind=PutKind.UPDATE, timeout_s=30)
    cluster.send(forwarder, ClientUpdate(**asdict(request), by=1))
    cluster.run_for(0.05)
    cluster.stop_holding()
    cluster.change_members(other, remove=(forwarder,))
    rings = [cluster.node(name).parts.ring for name in cluster.hosts]
    assert cluster.run_until(lambda: all(forwarder not in ring.map.members for ring in rings))
    cluster.deliver(held)
    reply = cluster.await_reply(request.id, 1)
    assert reply.result == b"1" if total else failure_kind(reply) == FailureKind.UNAVAILABLE
    assert bool(cluster.get(other, "counter").content) == bool(total)


def test_set_is_not_limited_by_the_number_of_siblings(cluster):
    elements = tuple(b"%d" % number for number in range(1000))
    assert update(cluster, "n1", operation=ADD, elements=elements).result == b"1000"
    assert update(cluster, "n2", operation=REMOVE, elements=(b"0", b"x")).result == b"1"
    assert elements_of(read(cluster)) == set(elements[1:])
    assert cluster.put("n3", "k", "plain").siblings == 1


@pytest.mark.parametrize("fields", [{"operation": 3}, {"operation": ADD}, {"by": INTEGER_MAX + 1}])
def test_malformed_update_is_rejected(cluster, fields):
    assert failure_kind(update(cluster, "n1", **fields)) == FailureKind.INVALID


def test_delete_with_an_earlier_context_keeps_the_elements_added_since(cluster):
    first = update(cluster, "n1", operation=ADD, elements=(b"first",))
    added = tuple(b"%d" % number for number in range(2 * cluster.config.limits.siblings_max))
    update(cluster, "n1", operation=ADD, elements=added)
    token = encode_token(first.context, cluster_id="virtual", key=b"k")
    cluster.put("n1", "k", None, kind=PutKind.CONTEXT, context=token)
    assert elements_of(read(cluster)) == set(added)


def restore(cluster, kind, *values, via="n1"):
    siblings = tuple(("n1", number, value) for number, value in enumerate(values, 1))
    backup = BackupObject({"n1": len(values)}, siblings, (), (kind,) * len(values))
    content = cluster.get(via, "k").content
    seen = encode_context((decode_object(content) if content else EMPTY_OBJECT).context)
    token = encode_token(seen, cluster_id="virtual", key=b"k")
    request = cluster.put_request("k", "", kind=PutKind.RESTORE, context=token)
    return send_batch(cluster, replace(request, value=encode_backup_object(backup)), via=via)[0]


def test_restore_sets_a_counter_instead_of_adding_to_it(cluster):
    update(cluster, "n3", by=7)
    for _ in range(2):
        restore(cluster, ValueType.COUNTER, b"40")
    assert update(cluster, "n2", by=2).result == b"42"
    assert failure_kind(restore(cluster, ValueType.COUNTER, b"4x")) == FailureKind.INVALID


def test_restore_that_missed_its_first_attempt_does_not_double_a_counter(cluster):
    cluster.tap = lambda _sender, _receiver, message: not isinstance(message, ReplicaPut)
    assert failure_kind(restore(cluster, ValueType.COUNTER, b"40")) == FailureKind.INDETERMINATE
    cluster.kill("n1")
    cluster.tap = None
    restore(cluster, ValueType.COUNTER, b"40", via="n2")
    cluster.start("n1")
    assert cluster.run_until(lambda: replicas_agree(cluster, "k"))
    assert (len(read(cluster)), update(cluster, "n1", by=2).result) == (2, b"42")


def test_increment_of_a_linearizable_key_adds_to_its_integer():
    cluster = PaxosCluster()
    expires_ms = cluster.now.wall_ms + 60_000
    assert update(cluster, "n1", by=40, expires_ms=expires_ms).result == b"40"
    assert update(cluster, "n2", by=2).result == b"42"
    ((value, expiry),) = [(sibling.value, sibling.expires_ms) for sibling in read(cluster)]
    assert (value, expiry) == (b"42", expires_ms)
    assert failure_kind(update(cluster, "n1", by=INTEGER_MAX)) == FailureKind.INTEGER_OVERFLOW
    reply = update(cluster, "n1", operation=ADD, elements=(b"a",))
    assert failure_kind(reply) == FailureKind.WRONG_TYPE
    cluster.write("n1", "042")
    assert failure_kind(update(cluster, "n1", by=1)) == FailureKind.WRONG_TYPE


def test_increment_does_not_turn_a_plain_integer_into_a_counter(cluster):
    cluster.put("n1", "k", "5")
    assert failure_kind(update(cluster, "n2", by=1)) == FailureKind.WRONG_TYPE


def test_counter_expires_as_a_whole_and_starts_again(cluster):
    request = asdict(cluster.put_request("k", "", kind=PutKind.UPDATE))
    cluster.send("n1", ClientUpdate(**request | {"expires_ms": cluster.wall_ms + 1000}, by=5))
    cluster.await_reply(request["id"])
    assert update(cluster, "n2", by=2).result == b"7"
    cluster.run_for(1)
    assert update(cluster, "n3", by=1).result == b"1"


def test_update_is_rejected_if_the_disk_fills_up_during_its_read(cluster):
    request = cluster.put_request("k", "", kind=PutKind.UPDATE)
    cluster.send("n1", ClientUpdate(**asdict(request), by=5))
    cluster.hosts["n1"].storage.full = True
    assert failure_kind(cluster.await_reply(request.id)) == FailureKind.OVERLOADED
    cluster.hosts["n1"].storage.full = False
    assert update(cluster, "n1", by=1).result == b"1"
