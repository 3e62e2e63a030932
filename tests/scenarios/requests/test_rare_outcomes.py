"""Requests that the random simulation does not generate, or whose timing it rarely produces."""

import pytest
from msgspec.structs import asdict, replace

from kvctl.client import GetResult
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.backup_restore import (
    TYPED_SIBLINGS_MAX,
    BackupObject,
    encode_backup_object,
)
from kvctl_node.causality.context_token import encode_token, token_from_text
from kvctl_node.causality.dvvset import ValueType, decode_object
from kvctl_node.config import LimitsConfig
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientUpdate, PutDone, PutKind
from kvctl_node.protocol.peer_messages import (
    Forward,
    ForwardReply,
    PeerFrame,
    ReplicaGet,
    ReplicaGetReply,
    ReplicaPut,
    ReplicaPutReport,
    ReplicaRefused,
    ReplicaSame,
)
from kvctl_node.protocol.repair_messages import ReapAnswer, ReapQuestion, WitnessReply
from tests.scenarios.linearizable.helpers import PATIENT, PaxosCluster
from tests.scenarios.repair.helpers import (
    corrupt_keys,
    inject,
    non_replica_for,
    records_on_all_nodes,
    watch,
)
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records

VALUE_AND_TOMBSTONE = BackupObject({"n1": 2}, (("n1", 1, b"5"), ("n1", 2, None)))
TWO_VALUES = BackupObject({"n1": 2}, (("n1", 1, b"5"), ("n1", 2, b"7")))


def restore(cluster, key, saved):
    read = GetResult(key.encode(), cluster.get("n1", key).content, cluster_id="virtual")
    context = token_from_text(read.context)
    request = cluster.put_request(key, "", kind=PutKind.RESTORE, context=context)
    cluster.send("n1", replace(request, value=encode_backup_object(saved)))
    return cluster.await_reply(request.id)


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"expires_ms": (1,)}, "1 expiry times for 2 versions"),
        ({"expires_ms": (None, 1)}, "a tombstone has an expiry"),
        ({"types": (ValueType.SET,)}, "1 types for 2 versions"),
        ({"types": (ValueType.SET, ValueType.SET)}, "a tombstone has a data type"),
    ],
)
def test_inconsistent_restore_stores_nothing(fields, problem):
    cluster = PaxosCluster()
    reply = restore(cluster, "plain", replace(VALUE_AND_TOMBSTONE, **fields))
    assert failure_kind(reply) == FailureKind.INVALID
    assert problem in reply.message
    assert not any(primary_records(cluster, "plain").values())


def test_linearizable_key_restores_a_counter_as_its_total_and_rejects_a_set():
    cluster = PaxosCluster()
    restore(cluster, "k", replace(TWO_VALUES, types=(ValueType.COUNTER,) * 2))
    reply = restore(cluster, "k", replace(TWO_VALUES, types=(ValueType.SET,) * 2))
    assert "cannot hold a set" in reply.message
    assert cluster.read("n2") == b"12"


@pytest.mark.parametrize(
    "options", [{"if_revision": -1}, {"if_revision": 0, "kind": PutKind.BLIND}]
)
def test_malformed_conditional_write_stores_nothing(options):
    cluster = PaxosCluster()
    assert failure_kind(cluster.write("n1", "v", **options)) == FailureKind.INVALID
    assert cluster.read("n1") is None


def test_update_with_a_value_stores_nothing():
    cluster = PaxosCluster()
    request = cluster.put_request("plain", "v", kind=PutKind.UPDATE)
    cluster.send("n1", ClientUpdate(**asdict(request), by=1))
    assert failure_kind(cluster.await_reply(request.id)) == FailureKind.INVALID
    assert not any(primary_records(cluster, "plain").values())


def test_sibling_that_would_exceed_the_record_size_is_rejected():
    size = 100_000
    cluster = SimulatedCluster(limits=LimitsConfig(value_bytes_max=size, frame_bytes_max=3 * size))
    assert isinstance(cluster.put("n1", "k", "a" * size), PutDone)
    reply = cluster.put("n1", "k", "b" * size, kind=PutKind.BLIND)
    assert failure_kind(reply) == FailureKind.OVERLOADED
    assert values(cluster.get("n2", "k")) == ["a" * size]


def test_single_node_prunes_without_peers_to_ask():
    cluster = SimulatedCluster(1, r=1, w=1, limits=LimitsConfig(clock_entries=6))
    for _ in range(12):
        assert isinstance(restore(cluster, "k", TWO_VALUES), PutDone)
        cluster.run_for(6)
    reply = cluster.get("n1", "k")
    assert values(reply) == ["5", "7"]
    assert len(decode_object(reply.content).context.vector) == 6


def test_forwarded_read_fails_if_its_coordinator_stops_being_a_replica():
    cluster = PaxosCluster(4, timing=PATIENT)
    via = non_replica_for(cluster, "plain")
    cluster.hold(kind=ReplicaGet)
    request = replace(cluster.get_request("plain"), deadline_ms=cluster.wall_ms + 30_000)
    cluster.send(via, request)
    assert cluster.run_until(lambda: cluster.held)
    cluster.change_members(via, remove=[cluster.held[0][1].sender])
    reply = cluster.await_reply(request.id, 30)
    assert failure_kind(reply) == FailureKind.UNAVAILABLE
    assert "replicas changed" in reply.message


def test_replica_with_a_corrupt_record_does_not_agree_to_reap_it():
    cluster = PaxosCluster()
    cluster.put("n1", "plain", None, w=3)
    tombstone = b"plain", records_on_all_nodes(cluster, "plain")[0].digest
    corrupt_keys(cluster, "n3", "plain")
    answers = watch(cluster, ReapAnswer)
    for name in ("n3", "n2"):
        inject(cluster, "n1", name, ReapQuestion(1, (tombstone,), cluster.wall_ms + 1000))
    assert {name: answer.clear for name, _, answer in answers} == {"n2": (True,), "n3": (False,)}


def test_restore_of_too_many_elements_stores_nothing():
    cluster, count = PaxosCluster(), TYPED_SIBLINGS_MAX + 1
    elements = tuple(("n1", number + 1, b"%d" % number) for number in range(count))
    saved = BackupObject({"n1": count}, elements, types=(ValueType.SET,) * count)
    reply = restore(cluster, "plain", saved)
    assert failure_kind(reply) == FailureKind.INVALID
    assert f"{count} elements" in reply.message
    assert not any(primary_records(cluster, "plain").values())


@pytest.mark.parametrize("level", [ConsistencyLevel.LOCAL, ConsistencyLevel.EACH])
def test_linearizable_key_rejects_data_center_levels(level):
    config = replace(SimulatedCluster(dc="aab").config, linearizable=("k",))
    cluster = SimulatedCluster(config=config)
    for reply in (cluster.put("n1", "k", "v", w=level), cluster.get("n1", "k", r=level)):
        assert failure_kind(reply) == FailureKind.INVALID
        assert f"{level.name.lower()} on a linearizable key" in reply.message
    assert not any(primary_records(cluster, "k").values())


def test_token_with_an_undecodable_context_stores_nothing():
    cluster = PaxosCluster()
    token = encode_token(b"\xc1", cluster_id="virtual", key=b"plain")
    reply = cluster.put("n1", "plain", "v", kind=PutKind.CONTEXT, context=token)
    assert failure_kind(reply) == FailureKind.WRONG_CONTEXT
    assert not any(primary_records(cluster, "plain").values())


def test_invalid_default_quorum_is_rejected_and_the_old_one_stays(cluster):
    cluster.set_quorum(1, 4, "sloppy")
    assert {failure_kind(reply) for reply in cluster.replies.values()} == {FailureKind.INVALID}
    assert cluster.describe("n1").quorum == cluster.config.quorum


def test_coordinator_that_stalls_during_its_prior_read_stores_nothing():
    cluster = PaxosCluster()
    cluster.hold(receiver="n1", kind=(ReplicaGetReply, ReplicaSame))
    retry = cluster.begin("n1", "v", key="plain", attempt=1)
    cluster.pause("n1")
    cluster.deliver((ReplicaGetReply, ReplicaSame))
    cluster.run_for(31)
    cluster.resume("n1")
    assert failure_kind(cluster.await_reply(retry.id)) == FailureKind.UNAVAILABLE
    assert not any(primary_records(cluster, "plain").values())


def test_overwrite_is_indeterminate_if_the_disk_fills_before_its_second_round():
    cluster = PaxosCluster()
    cluster.hold(receiver="n1", kind=ReplicaPut)
    cluster.put("n2", "plain", "old")
    cluster.hold(kind=ReplicaPutReport)
    overwrite = cluster.begin("n1", "new", key="plain")
    first_round = primary_records(cluster, "plain")["n1"]
    cluster.hosts["n1"].storage.full = True
    cluster.deliver(ReplicaPutReport)
    assert failure_kind(cluster.await_reply(overwrite.id)) == FailureKind.INDETERMINATE
    assert primary_records(cluster, "plain")["n1"] == first_round


@pytest.mark.parametrize("is_behind", [False, True])
def test_forward_for_a_range_of_a_newer_topology_is_deferred(is_behind):
    cluster = PaxosCluster(4)
    sender, *_ = primary_records(cluster, "plain")
    outsider = non_replica_for(cluster, "plain")
    replies = watch(cluster, ForwardReply, ReplicaRefused)
    generation = cluster.node(outsider).identity.generation
    forward = Forward(1, cluster.put_request("plain", "v"), generation)
    epoch = cluster.node(outsider).ring_epoch + is_behind
    cluster.arrive(outsider, PeerFrame(sender, epoch, [forward]))
    cluster.run_for(1)
    assert len(replies) == (0 if is_behind else 1)


def test_stale_disk_serves_no_replica_read_before_its_disk_check():
    cluster = PaxosCluster()
    cluster.put("n1", "plain", "v", w=3)
    image = cluster.snapshot_disk("n3")
    cluster.hold(kind=WitnessReply)
    cluster.kill("n3")
    cluster.restore("n3", image)
    cluster.start("n3")
    replies = watch(cluster, ReplicaRefused, ReplicaGetReply)
    inject(cluster, "n1", "n3", ReplicaGet(1, b"plain", b"", cluster.now.wall_ms + 1000))
    assert [type(reply) for _, _, reply in replies] == [ReplicaRefused]
