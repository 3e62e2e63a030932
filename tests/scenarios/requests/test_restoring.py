"""Tests for restoring keys from a backup through the coordinators of a simulated cluster."""

import msgspec

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.backup_restore import (
    BackupObject,
    encode_backup_object,
    restored_bytes_max,
)
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.context_token import encode_token
from kvctl_node.causality.dvvset import encode_context
from kvctl_node.config import LimitsConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientPut, PutDone, PutKind
from tests.scenarios.frames import send_batch
from tests.scenarios.repair.helpers import replicas_agree
from tests.scenarios.responses import context_token, failure_kind, values
from tests.support.simulated_disks import primary_records

BACKUP = BackupObject({"n1": 4, "n2": 1}, (("n1", 3, b"red"), ("n2", 1, b"blue")))


def restore_request(cluster: SimulatedCluster, context: bytes, content: bytes) -> ClientPut:
    request = cluster.put_request("k", "", kind=PutKind.RESTORE, context=context)
    return msgspec.structs.replace(request, value=content)


def test_restored_key_supersedes_seen_versions_and_accepts_later_writes(cluster: SimulatedCluster):
    cluster.put("n1", "k", "deleted")
    cluster.put("n2", "k", None)
    context = context_token(cluster, "k", cluster.get("n3", "k"))
    request = restore_request(cluster, context, encode_backup_object(BACKUP))
    cluster.send("n1", request)
    done = cluster.await_reply(request.id)
    assert isinstance(done, PutDone) and done.siblings == 2 and len(done.acked) >= 2
    assert values(cluster.get("n3", "k", r=3)) == ["red", "blue"]

    cluster.put("n2", "k", "green", kind=PutKind.CONTEXT, context=context_token(cluster, "k", done))
    retry = msgspec.structs.replace(request, id=request.id + 1000, attempt=1)
    cluster.send("n3", retry)
    assert isinstance(cluster.await_reply(retry.id), PutDone)
    cluster.run_for(1)
    assert values(cluster.get("n1", "k")) == ["green"], "a late retry must not resurrect the backup"
    for name in ("n1", "n2", "n3"):
        cluster.put(name, "k", name, kind=PutKind.BLIND)
    assert sorted(values(cluster.get("n1", "k", r=3))) == ["green", "n1", "n2", "n3"]
    cluster.run_for(1)
    assert replicas_agree(cluster, "k")


def test_invalid_restore_is_rejected_and_nothing_is_stored(cluster: SimulatedCluster):
    empty_token = encode_token(
        encode_context(EMPTY_CONTEXT), cluster_id=cluster.config.cluster_id, key=b"k"
    )
    too_large = b"x" * (restored_bytes_max(cluster.config.limits) + 1)
    for context, content, kind in (
        (b"", encode_backup_object(BACKUP), FailureKind.WRONG_CONTEXT),
        (empty_token, b"nonsense", FailureKind.INVALID),
        (empty_token, too_large, FailureKind.TOO_LARGE),
    ):
        request = restore_request(cluster, context, content)
        cluster.send("n1", request)
        assert failure_kind(cluster.await_reply(request.id)) == kind
    assert set(primary_records(cluster, "k").values()) == {None}


def test_concurrent_restores_cannot_grow_a_record_past_the_limit():
    limits = LimitsConfig(value_bytes_max=30_000, frame_bytes_max=60_000)
    cluster = SimulatedCluster(3, partitions=8, limits=limits)
    siblings = tuple(("n1", counter, b"x" * 30_000) for counter in range(1, 21))
    content = encode_backup_object(BackupObject({"n1": 20}, siblings))
    empty = encode_token(
        encode_context(EMPTY_CONTEXT), cluster_id=cluster.config.cluster_id, key=b"k"
    )
    first, second = (restore_request(cluster, empty, content) for _ in range(2))
    done, rejected = send_batch(cluster, first, second)
    assert failure_kind(rejected) == FailureKind.OVERLOADED
    assert len(values(cluster.get("n1", "k", r=3))) == 20
    replacing = restore_request(cluster, context_token(cluster, "k", done), content)
    for request in (msgspec.structs.replace(first, attempt=1), replacing):
        assert isinstance(send_batch(cluster, request)[0], PutDone)
