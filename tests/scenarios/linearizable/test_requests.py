"""Tests for the results of requests on a healthy cluster: revisions, conditions and options."""

import pytest
from msgspec.structs import replace

from kvctl_node.causality.backup_restore import BackupObject, encode_backup_object
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.context_token import encode_token
from kvctl_node.causality.dvvset import decode_object, encode_context
from kvctl_node.causality.register import decode_proposal, revision_of
from kvctl_node.config import QuorumMode
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.peer_messages import Forward, ReplicaGets, ReplicaPuts
from kvctl_node.protocol.register_messages import KeyAccept, KeyPrepare, KeyRead
from tests.scenarios.frames import Tap, gets, puts, send_batch
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.repair.helpers import non_replica_for, replicas_agree, restart, watch
from tests.scenarios.responses import context_token, failure_kind, values
from tests.support.simulated_disks import primary_records


@pytest.mark.parametrize("nodes", [1, 2, 3])
def test_revisions_grow_across_deletes(nodes):
    cluster = PaxosCluster(nodes)
    assert [cluster.write("n1", value).revision for value in ("a", None, "b")] == [1, 2, 3]
    assert cluster.read(f"n{nodes}") == b"b"


@pytest.mark.parametrize(
    ("stored", "condition", "holds"),
    [
        ((), {"if_revision": 0}, True),
        ((), {"if_revision": 1}, False),
        ((), {"if_value": b""}, False),
        (("a",), {"if_revision": 0}, False),
        (("a",), {"if_revision": 1}, True),
        (("a", "a"), {"if_revision": 1}, False),
        (("a",), {"if_value": b"a"}, True),
        (("a",), {"if_value": b""}, False),
        (("a",), {"if_value": b"a", "if_revision": 2}, False),
        (("a", None), {"if_revision": 0}, True),
        (("a", None), {"if_revision": 2}, False),
    ],
)
def test_condition_decides_whether_the_write_is_applied(stored, condition, holds):
    cluster = PaxosCluster()
    for value in stored:
        cluster.write("n1", value)
    before = cluster.get("n1", "k").content
    reply = cluster.write("n2", "new", **condition)
    if holds:
        assert reply.revision > len(stored)
        assert cluster.read("n3") == b"new"
    else:
        assert failure_kind(reply) == FailureKind.CONDITION_FAILED
        assert reply.current == before == cluster.get("n3", "k").content


def test_condition_on_a_plain_key_is_rejected():
    cluster = PaxosCluster()
    assert failure_kind(cluster.write("n1", "v", key="plain", if_revision=0)) == FailureKind.INVALID
    assert values(cluster.get("n1", "plain")) == []


def test_context_requires_its_revision_even_after_a_recovery_round():
    cluster = PaxosCluster()
    first = cluster.write("n1", "a")
    restart(cluster, "n1")
    cluster.run_for(1)
    read = cluster.get("n1", "k")
    assert decode_proposal(primary_records(cluster, "k")["n1"]).ballot > first.revision
    ((_, listed),) = cluster.scan("n1").entries
    assert revision_of(decode_object(listed).context) == first.revision
    options = {"kind": PutKind.CONTEXT, "context": context_token(cluster, "k", read)}
    assert isinstance(cluster.put("n1", "k", "b", **options), PutDone)
    assert failure_kind(cluster.put("n1", "k", "c", **options)) == FailureKind.CONDITION_FAILED


@pytest.mark.parametrize(
    "option", [{"w": 1}, {"mode": int(QuorumMode.SLOPPY)}, {"kind": int(PutKind.BLIND)}]
)
def test_weaker_options_are_rejected(option):
    cluster = PaxosCluster()
    (reply,) = send_batch(cluster, replace(cluster.put_request("k", "v"), **option))
    assert failure_kind(reply) == FailureKind.INVALID
    assert cluster.read("n1") is None


def test_higher_quorum_is_honored():
    cluster = PaxosCluster()
    assert len(cluster.write("n1", "v", w=3).acked) == 3
    cluster.kill("n3")
    assert failure_kind(cluster.write("n1", "w", w=3)) == FailureKind.UNAVAILABLE


@pytest.mark.parametrize("versions", [1, 2])
def test_restore_writes_one_version_and_rejects_a_conflict(versions):
    cluster = PaxosCluster()
    siblings = (("n1", 1, b"a"), ("n2", 1, b"b"))[:versions]
    backup = encode_backup_object(BackupObject({"n1": 1, "n2": 1}, siblings))
    context = encode_token(encode_context(EMPTY_CONTEXT), cluster_id="virtual", key=b"k")
    request = cluster.put_request("k", "", kind=PutKind.RESTORE, context=context)
    (reply,) = send_batch(cluster, replace(request, value=backup))
    if versions == 1:
        assert (reply.revision, cluster.read("n2")) == (1, b"a")
    else:
        assert (failure_kind(reply), cluster.read("n2")) == (FailureKind.INVALID, None)


def test_only_plain_keys_in_a_frame_are_batched():
    cluster = PaxosCluster()
    tap, keys = Tap(cluster), ("k1", "p1", "k2", "p2")
    assert [reply.revision for reply in send_batch(cluster, *puts(cluster, *keys))] == [1, 0, 1, 0]
    send_batch(cluster, *gets(cluster, *keys))
    counts = [tap.kinds[kind] for kind in (ReplicaPuts, ReplicaGets, KeyAccept, KeyRead)]
    assert counts == [2, 2, 4, 4]


def test_requests_for_one_key_take_turns_without_competing():
    cluster = PaxosCluster()
    tap = Tap(cluster)
    replies = send_batch(cluster, *puts(cluster, *["k"] * 50))
    assert [reply.revision for reply in replies] == list(range(1, 51))
    assert (tap.kinds[KeyPrepare], tap.kinds[KeyAccept]) == (100, 100)


def test_read_of_a_chosen_value_or_a_missing_key_takes_one_round():
    cluster = PaxosCluster()
    cluster.write("n1", "v")
    tap = Tap(cluster)
    assert (cluster.read("n2"), cluster.read("n2", "k-missing")) == (b"v", None)
    assert tap.kinds[KeyPrepare] == 0


def test_other_nodes_forward_to_the_first_reachable_primary():
    cluster = PaxosCluster(5)
    first, second, _ = primary_records(cluster, "k")
    via, forwards = non_replica_for(cluster, "k"), watch(cluster, Forward)
    for _ in range(5):
        assert cluster.write(via, "v").coordinator == first
    cluster.kill(first)
    assert cluster.write(via, "v").coordinator == second
    assert len(forwards) == 6


def test_forwarder_tries_the_next_primary_if_the_first_cannot_coordinate():
    cluster = PaxosCluster(4)
    first, second, _ = primary_records(cluster, "k")
    via = non_replica_for(cluster, "k")
    cluster.hosts[first].storage.full = True
    assert cluster.write(via, "v").coordinator == second
    assert cluster.read(via) == b"v"


def test_fallback_nodes_do_not_make_a_majority():
    cluster = PaxosCluster(5)
    first, *others = primary_records(cluster, "k")
    for name in others:
        cluster.kill(name)
    assert failure_kind(cluster.write(first, "v")) == FailureKind.UNAVAILABLE
    assert failure_kind(cluster.get(first, "k")) == FailureKind.UNAVAILABLE
    assert not any(primary_records(cluster, "k").values())


def test_replica_that_was_down_gets_a_hint():
    cluster = PaxosCluster()
    cluster.rules.clear()
    cluster.kill("n3")
    assert cluster.write("n1", "v").away == {"n3": "n1"}
    cluster.start("n3")
    assert cluster.run_until(lambda: replicas_agree(cluster, "k"), 5)
