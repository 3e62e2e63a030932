"""Tests that a put marks its record as stable only if all primaries held its predecessor."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    decode_context,
    decode_object,
    encode_object,
    put_version,
    replace_version,
)
from kvctl_node.causality.idempotency import HARD_CAP_FACTOR, PER_CLIENT, decode_idempotency_log
from kvctl_node.config import LimitsConfig
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.peer_messages import ReplicaPutAck, ReplicaPutReport, ReplicaPuts
from tests.scenarios.frames import send_batch
from tests.scenarios.repair.helpers import position_of, store, version, watch
from tests.scenarios.requests.test_clock_pruning import token
from tests.scenarios.responses import values
from tests.support.simulated_disks import primary_records


@pytest.mark.parametrize("is_batched", [False, True])
@pytest.mark.parametrize("differs", [False, True])
def test_a_report_that_arrives_after_the_response_prevents_stability(cluster, differs, is_batched):
    for number in range(PER_CLIENT):
        cluster.put("n1", "k", f"v{number}", w=3)
    cluster.run_for(3)
    if differs:
        store(cluster, "n3", "k", version(b"unknown to n1", actor="n3#1"))
    cluster.network.quality["n3", "n1"] = LinkQuality(delay_s=0.05)
    puts = [cluster.put_request(key, "last") for key in ["k", "other"][: 1 + is_batched]]
    cluster.send("n1", *puts)
    assert "n3" not in cluster.await_reply(puts[0].id).acked
    cluster.run_for(0.2)
    recent = cluster.hosts["n1"].storage.get(*position_of(cluster, "k")).recent
    log, stability = decode_idempotency_log(recent), cluster.node("n1").parts.replica.stability
    assert (stability.stable_requests(b"k", recent, log) == log.applied) is not differs


def test_retries_do_not_fill_the_log_of_a_key_that_is_never_overwritten():
    cluster = SimulatedCluster(3, partitions=8, limits=LimitsConfig(recent_requests_max=4))
    cluster.run_for(3)
    for _ in range(4 * HARD_CAP_FACTOR + 1):
        cluster.put("n1", "k", "first attempt", kind=PutKind.BLIND, w=3)
        retry = replace(cluster.put_request("k", "retry", kind=PutKind.BLIND, w=3), attempt=1)
        assert isinstance(send_batch(cluster, retry)[0], PutDone)


@pytest.mark.parametrize("is_overtaken", [False, True])
def test_a_request_with_two_dots_stays_one_write_after_it_is_stable(is_overtaken):
    cluster = SimulatedCluster(3, partitions=8, limits=LimitsConfig(recent_requests_max=4))
    cluster.run_for(3)
    retry = cluster.put_request("k", "twice", kind=PutKind.BLIND, w=3, attempt=1)
    cluster.send("n2", replace(retry, id=1000))
    [done] = send_batch(cluster, retry)
    assert cluster.await_reply(1000).context != done.context
    if is_overtaken:  # A concurrent overwrite learned of only the dot that the client knows.
        stored = decode_object(cluster.hosts["n1"].storage.get(*position_of(cluster, "k")).content)
        known = StoredObject(decode_context(done.context), stored.siblings[:1])
        other, write = put_version(
            EMPTY_OBJECT, b"other", actor="n3#1", seen=EMPTY_CONTEXT, stamp_ms=0
        )
        replaced, _ = replace_version(other, write.dot, known, stamp_ms=0)
        for name in cluster.hosts:
            store(cluster, name, "k", encode_object(replaced))
    for _ in range(8 * HARD_CAP_FACTOR):
        cluster.put("n1", "k", "other", kind=PutKind.BLIND, w=3)
    cluster.put(
        "n1", "k", "new", kind=PutKind.CONTEXT, context=token(decode_context(done.context)), w=3
    )
    assert set(values(cluster.get("n1", "k", r=3))) == {"other", "new"}


def pin_records(cluster):
    """Take the log of `k` over its cap with puts whose outcome is unknown."""
    acks = (ReplicaPutAck, ReplicaPutReport)
    cluster.tap = lambda sender, _, message: sender != "n3" or not isinstance(message, acks)
    for _ in range(6 * HARD_CAP_FACTOR):
        send_batch(cluster, cluster.put_request("k", "v", w=3, timeout_s=0.05))
    cluster.tap = None
    cluster.run_for(8)


def test_a_log_over_the_cap_does_not_make_other_puts_request_reports():
    cluster = SimulatedCluster(3, partitions=8, limits=LimitsConfig(recent_requests_max=4))
    pin_records(cluster)
    batches = watch(cluster, ReplicaPuts)
    seen = token(decode_object(primary_records(cluster, "k")["n1"]).context)
    over_cap = cluster.put_request("k", "v", kind=PutKind.CONTEXT, context=seen)
    send_batch(cluster, over_cap, cluster.put_request("other", "v", kind=PutKind.BLIND))
    reports = {put.key: message.report for _, _, message in batches for put in message.puts}
    assert reports == {b"k": True, b"other": False}


@pytest.mark.parametrize("is_batched", [False, True])
@pytest.mark.parametrize("kind", [PutKind.OVERWRITE, PutKind.CONTEXT])
def test_every_replica_evicts_its_pinned_records_after_a_fault(kind, is_batched):
    cluster = SimulatedCluster(3, partitions=8, limits=LimitsConfig(recent_requests_max=4))
    pin_records(cluster)
    for _ in range(5):
        seen = token(decode_object(primary_records(cluster, "k")["n1"]).context)
        others = [cluster.put_request("other", "v")] if is_batched else []
        send_batch(cluster, cluster.put_request("k", "v", kind=kind, context=seen), *others)
        cluster.run_for(0.3)
    for host in cluster.hosts.values():
        log = decode_idempotency_log(host.storage.get(*position_of(cluster, "k")).recent)
        assert len(log.applied) <= 8
    assert isinstance(send_batch(cluster, cluster.put_request("k", "v", attempt=1))[0], PutDone)
