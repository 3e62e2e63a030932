"""Tests that idempotency logs stay short on every replica, and are trimmed only when stable."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.idempotency import HARD_CAP_FACTOR, PER_CLIENT, decode_idempotency_log
from kvctl_node.config import LimitsConfig, TimingConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.peer_messages import ReplicaGet, ReplicaGetReply, ReplicaPuts
from kvctl_node.replication.replica import fully_replicated_records, trim_policy
from kvctl_node.replication.replica.overwrite_fixups import pin_idempotency_record
from kvctl_node.replication.replica.trim_policy import TRIM_INTERVAL
from tests.scenarios.frames import Tap, send_batch, write_to_one_replica
from tests.scenarios.repair.helpers import position_of, watch
from tests.scenarios.requests.test_clock_pruning import token
from tests.scenarios.responses import values
from tests.support.simulated_disks import primary_records

RETRY_WINDOW_MS = 20_000
DUE = PER_CLIENT + TRIM_INTERVAL
batched_or_not = pytest.mark.parametrize("is_batched", [False, True])


@pytest.fixture(autouse=True)
def no_cached_proofs(monkeypatch):
    """Lose every proof before the key's next put, as a store with many keys does."""
    monkeypatch.setattr(fully_replicated_records, "TRACKED_KEYS_MAX", 0)


def clean_cluster(nodes=3, **options):
    cluster = SimulatedCluster(nodes, partitions=8, **options)
    cluster.run_for(3)
    return cluster


@pytest.fixture
def cluster():
    return clean_cluster()


def next_put(cluster, value="v", *, kind=PutKind.CONTEXT, **options):
    """Return a put of `k` that supersedes what its first primary holds."""
    content = next(iter(primary_records(cluster, "k").values()))
    if not content:
        return cluster.put_request("k", value, **options)
    seen = token(decode_object(content).context)
    return cluster.put_request("k", value, kind=kind, context=seen, **options)


def write(cluster, times=1, *, via="n1", is_batched=False, **options):
    for _ in range(times):
        others = [cluster.put_request("other", "v")] if is_batched else []
        replies = send_batch(cluster, next_put(cluster, **options), *others, via=via)
        assert isinstance(replies[0], PutDone)
        cluster.run_for(0.02)


def log_on(cluster, name):
    record = cluster.hosts[name].storage.get(*position_of(cluster, "k"))
    return decode_idempotency_log(record.recent)


def lengths(cluster):
    return [len(log_on(cluster, name).applied) for name in primary_records(cluster, "k")]


@batched_or_not
@pytest.mark.parametrize("kind", [PutKind.OVERWRITE, PutKind.CONTEXT])
@pytest.mark.parametrize(
    "options",
    [{}, {"nodes": 1, "r": 1, "w": 1}, {"dc": "abb", "replicas": {"a": 1, "b": 2}}],
    ids=["three nodes", "one node", "relayed"],
)
def test_logs_stay_short_on_every_replica(options, kind, is_batched):
    cluster = clean_cluster(**options)
    for _ in range(2 * DUE):
        write(cluster, kind=kind, is_batched=is_batched)
        assert max(lengths(cluster)) < DUE


def test_logs_stay_short_if_the_last_ack_arrives_after_the_next_put(cluster, monkeypatch):
    monkeypatch.undo()
    cluster.network.quality["n3", "n1"] = LinkQuality(delay_s=0.05)
    write(cluster, 3 * DUE)
    assert max(lengths(cluster)) < DUE + TRIM_INTERVAL


@pytest.mark.slow
def test_a_log_from_an_earlier_release_shrinks(cluster, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(trim_policy, "TRIM_INTERVAL", 1000)
        write(cluster, HARD_CAP_FACTOR * cluster.config.limits.recent_requests_max - 4)
    write(cluster, 2 * TRIM_INTERVAL)
    assert max(lengths(cluster)) < DUE


@batched_or_not
def test_replicas_that_miss_a_trim_catch_up(cluster, is_batched):
    Tap(cluster).lost.add(ReplicaPuts)
    write(cluster, DUE)
    assert sorted(lengths(cluster)) == [PER_CLIENT, DUE, DUE]
    cluster.tap = None
    write(cluster, 2 * TRIM_INTERVAL, is_batched=is_batched)
    assert max(lengths(cluster)) < DUE


@batched_or_not
@pytest.mark.parametrize("obstacle", ["unknown version", "missing ack", "pin on a replica"])
def test_a_log_is_not_trimmed_without_proof(cluster, obstacle, is_batched):
    write(cluster, DUE - 1)
    put = next_put(cluster)
    if obstacle == "unknown version":
        write_to_one_replica(cluster, "n3", "k", b"unknown to n1")
    elif obstacle == "missing ack":
        cluster.cut.add(("n1", "n3"))
    else:
        pin_oldest(cluster, "n3")
    send_batch(cluster, put, *[cluster.put_request("other", "v")][:is_batched])
    cluster.run_for(5)
    assert len(log_on(cluster, "n1").applied) >= DUE


def pin_oldest(cluster, name):
    replica, oldest = cluster.node(name).parts.replica, log_on(cluster, name).applied[0]
    pin_idempotency_record(replica, *position_of(cluster, "k"), oldest.request)


def test_a_log_is_not_trimmed_while_any_member_is_unreachable():
    cluster = clean_cluster(5)
    cluster.kill(max(cluster.hosts.keys() - primary_records(cluster, "k").keys()))
    cluster.run_for(2)
    write(cluster, DUE)
    assert lengths(cluster) == [DUE] * 3


@pytest.mark.parametrize("name", ["n1", "n2"], ids=["coordinator", "replica"])
@pytest.mark.parametrize("change", ["pin", "version"])
def test_a_record_that_changes_before_the_last_ack_keeps_its_log(cluster, change, name):
    write(cluster, DUE - 1)
    cluster.network.quality["n3", "n1"] = LinkQuality(delay_s=0.1)
    write(cluster)
    if change == "pin":
        pin_oldest(cluster, name)
    else:
        write_to_one_replica(cluster, name, "k", b"concurrent")
    changed = log_on(cluster, name)
    cluster.run_for(0.2)
    assert log_on(cluster, name) == changed


def test_a_delayed_first_attempt_does_not_resurrect_its_value(cluster):
    write(cluster)
    first = next_put(cluster, "old")
    write(cluster, value="old", sequence=first.sequence, attempt=1)
    write(cluster, 2 * DUE, value="new")
    send_batch(cluster, first, via="n2")
    assert values(cluster.get("n1", "k", r=3)) == ["new"]


@pytest.mark.parametrize("later_puts", [1, DUE])
@pytest.mark.parametrize("kind", [PutKind.OVERWRITE, PutKind.CONTEXT])
def test_a_retry_notices_a_first_attempt_that_arrives_during_its_read(cluster, kind, later_puts):
    write(cluster)
    first = next_put(cluster, "old", kind=kind)
    cluster.tap = lambda sender, _, message: (sender, type(message)) != ("n1", ReplicaGetReply)
    cluster.network.quality["n3", "n2"] = LinkQuality(delay_s=0.6)
    cluster.send("n2", replace(first, id=1000, attempt=1))
    cluster.run_for(0.02)
    send_batch(cluster, first)
    cluster.run_for(0.02)
    write(cluster, later_puts, value="new")
    assert 1000 not in cluster.replies
    cluster.await_reply(1000)
    assert values(cluster.get("n1", "k", r=3)) == ["new"]


@pytest.mark.slow
@pytest.mark.parametrize("reads_coordinator", [False, True])
def test_a_retry_on_a_fallback_defers_trims_until_its_hint_is_known(reads_coordinator):
    cluster = clean_cluster(3, n=2, r=1, mode="sloppy")
    replaced, read = primary_records(cluster, "k")
    [fallback] = cluster.hosts.keys() - {replaced, read}
    via = read if reads_coordinator else replaced
    first = cluster.put_request("k", "old", kind=PutKind.BLIND)
    cluster.tap = lambda sender, _, message: sender != fallback or type(message) is ReplicaGet
    cluster.node(fallback).parts.membership.liveness.mark_unreachable(replaced)
    cluster.send(fallback, replace(first, id=1000, attempt=1))
    cluster.run_for(0.02)
    assert log_on(cluster, fallback).has_pins
    send_batch(cluster, first, via=via)
    write(cluster, DUE, value="new", via=via)
    cluster.tap = None
    cluster.run_for(20)
    assert values(cluster.get(via, "k", r=2)) == ["new"]


def retry_after_losing_the_first_attempt(cluster):
    """Apply a put on n3 and again on the others, and return n3's record from before a wipe."""
    write(cluster)
    first = next_put(cluster, "old")
    cluster.isolate(["n3"])
    cluster.send("n3", first)
    cluster.run_for(0.02)
    snapshot = cluster.hosts["n3"].storage.get(*position_of(cluster, "k"))
    cluster.kill("n3")
    cluster.heal()
    assert isinstance(send_batch(cluster, replace(first, id=1000, attempt=1))[0], PutDone)
    cluster.wipe("n3")
    cluster.start("n3")
    cluster.run_for(8)
    return snapshot


@pytest.mark.slow
@batched_or_not
@pytest.mark.parametrize("has_cached_proofs", [False, True])
@pytest.mark.parametrize("value", ["new", "large" * 1000], ids=["small", "too large to trim"])
def test_a_retried_value_does_not_return_from_a_restored_disk(
    value, has_cached_proofs, is_batched, monkeypatch
):
    if has_cached_proofs:
        monkeypatch.undo()
    cluster = clean_cluster(timing=TimingConfig(retry_window_ms=RETRY_WINDOW_MS))
    snapshot = retry_after_losing_the_first_attempt(cluster)
    cluster.run_for(RETRY_WINDOW_MS / 1000)
    write(cluster, 3 * DUE, value=value, is_batched=is_batched)
    write(cluster, value=None)
    replica = cluster.node("n3").parts.replica
    replica.apply(*position_of(cluster, "k"), snapshot.content, snapshot.recent)
    assert values(cluster.get("n1", "k", r=3)) == []


def test_a_pin_does_not_stop_the_trimming_of_other_records(cluster):
    write(cluster, attempt=1)
    pin = log_on(cluster, "n1").applied[0]
    write(cluster, 3 * DUE)
    assert max(lengths(cluster)) < DUE
    assert all(pin in log_on(cluster, name).applied for name in cluster.hosts)


@pytest.mark.slow
def test_old_pins_leave_room_for_new_retries():
    cluster = clean_cluster(
        timing=TimingConfig(retry_window_ms=RETRY_WINDOW_MS),
        limits=LimitsConfig(recent_requests_max=8),
    )
    for _ in range(5):
        write(cluster, TRIM_INTERVAL, attempt=1)
        cluster.run_for(RETRY_WINDOW_MS / 1000)
        write(cluster, 2 * TRIM_INTERVAL)
    assert sum(record.attempt for record in log_on(cluster, "n1").applied) == HARD_CAP_FACTOR * 4


def test_a_deferral_ends(cluster):
    cluster.node("n2").parts.replica.trim_policy.on_fallback_read(cluster.now)
    cluster.run_for(20)
    write(cluster, DUE)
    assert lengths(cluster) == [PER_CLIENT] * 3


def test_a_put_that_arrives_out_of_order_does_not_evict_its_own_record(cluster, monkeypatch):
    monkeypatch.undo()
    late = cluster.put_request("k", "late")
    write(cluster, PER_CLIENT, kind=PutKind.OVERWRITE)
    send_batch(cluster, late)
    assert log_on(cluster, "n1").find(late.client, late.sequence) is not None


def test_a_retry_of_a_trimmed_request_is_not_applied_again(cluster):
    write(cluster, DUE - 1)
    oldest = log_on(cluster, "n1").applied[0]
    write(cluster)
    reply = cluster.put("n2", "k", "again", sequence=oldest.sequence, attempt=1)
    assert reply.kind == FailureKind.INDETERMINATE
    assert values(cluster.get("n1", "k", r=3)) == ["v"]


def test_siblings_keep_their_records(cluster):
    write(cluster, DUE, kind=PutKind.BLIND)
    assert lengths(cluster) == [DUE] * 3


def test_each_client_keeps_its_record_for_the_retry_window(cluster):
    trims = watch(cluster, ReplicaPuts)
    for client in range(1, DUE + 1):
        write(cluster, client=client)
    assert lengths(cluster) == [DUE] * 3
    assert not trims


def test_a_large_value_is_not_replicated_again(cluster):
    trims = watch(cluster, ReplicaPuts)
    write(cluster, DUE, value="v" * 10_000)
    assert not trims
