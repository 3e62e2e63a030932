"""Tests for sloppy quorums, fallback nodes and hinted handoff in a simulated cluster."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.config import LimitsConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.repair_messages import HandoffAck, HandoffPut
from tests.scenarios.repair.helpers import corrupt_keys, hint_count
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records


def values_in(content):
    return sorted(s.value.decode() for s in decode_object(content).siblings if s.value is not None)


def key_owned_by(cluster, *owners, prefix="k"):
    """Return a key whose primary replicas are exactly these nodes, in any order."""
    keys = (f"{prefix}{number}" for number in range(100_000))
    return next(key for key in keys if set(primary_records(cluster, key)) == set(owners))


def cluster_without_n3(nodes, mode="sloppy", **options):
    """Return a cluster whose other nodes have detected that n3 was killed."""
    cluster = SimulatedCluster(nodes, mode=mode, **options)
    cluster.kill("n3")
    cluster.run_for(0.1)
    return cluster


def test_fallback_accepts_write_and_reply_names_its_primary():
    cluster = cluster_without_n3(5)
    key = key_owned_by(cluster, "n1", "n2", "n3")
    done = cluster.put("n1", key, "v", w=3)
    assert isinstance(done, PutDone)
    assert done.degraded and set(done.hinted.values()) == {"n3"}
    assert set(done.hinted) <= {"n4", "n5"}


def test_hint_is_delivered_on_return_and_fallback_drops_its_record():
    cluster = cluster_without_n3(5)
    key = key_owned_by(cluster, "n1", "n2", "n3")
    done = cluster.put("n1", key, "v", w=3)
    (fallback,) = done.hinted
    assert hint_count(cluster) == 1
    cluster.start("n3")
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 10)
    assert values_in(primary_records(cluster, key)["n3"]) == ["v"]
    partition = cluster.ring.partition_of(key.encode())
    storage = cluster.hosts[fallback].storage
    assert cluster.run_until(lambda: storage.get(partition, key.encode()) is None, 10)


def test_strict_mode_stores_hints_without_counting_them():
    cluster = cluster_without_n3(3, mode="strict")
    assert isinstance(cluster.put("n1", "k", "v"), PutDone)
    assert failure_kind(cluster.put("n1", "k", "w", w=3)) == FailureKind.UNAVAILABLE
    cluster.start("n3")
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 10)
    assert values_in(primary_records(cluster, "k")["n3"]) == ["v"]


def test_writes_on_both_sides_of_partition_converge_to_siblings():
    cluster = SimulatedCluster(5, mode="sloppy")
    for number in range(20):
        cluster.put("n1", f"k{number}", "before")
    cluster.isolate(["n1", "n2"])
    cluster.run_for(8)
    for number in range(20):
        left = cluster.put("n1", f"k{number}", "left")
        right = cluster.put("n4", f"k{number}", "right")
        assert isinstance(left, PutDone) and isinstance(right, PutDone)
        assert left.degraded or right.degraded
    cluster.heal()

    def has_converged():
        return all(
            record is not None and values_in(record) == ["left", "right"]
            for number in range(20)
            for record in primary_records(cluster, f"k{number}").values()
        )

    assert cluster.run_until(lambda: hint_count(cluster) == 0, 30)
    assert cluster.run_until(has_converged, 10)


def test_strict_minority_rejects_writes_and_they_are_never_read():
    cluster = SimulatedCluster(5, mode="strict")
    key = key_owned_by(cluster, "n3", "n4", "n5")
    cluster.isolate(["n1", "n2"])
    cluster.run_for(8)
    assert failure_kind(cluster.put("n1", key, "minority")) == FailureKind.UNAVAILABLE
    assert isinstance(cluster.put("n4", key, "majority"), PutDone)
    cluster.heal()
    cluster.run_for(10)
    assert values(cluster.get("n1", key)) == ["majority"]


def test_missing_key_on_fallback_does_not_prove_absence():
    cluster = SimulatedCluster(5, mode="sloppy")
    key = key_owned_by(cluster, "n3", "n4", "n5")
    cluster.put("n3", key, "v")
    cluster.isolate(["n1", "n2"])
    cluster.run_for(8)
    assert failure_kind(cluster.get("n1", key)) == FailureKind.UNAVAILABLE


@pytest.mark.parametrize("victim", ["holder", "target"])
def test_handoff_completes_after_holder_or_target_crashes(victim):
    cluster = cluster_without_n3(3, limits=LimitsConfig(handoff_per_s=40))
    for number in range(100):
        assert isinstance(cluster.put("n1", f"k{number}", f"v{number}"), PutDone)
    cluster.start("n3")
    assert cluster.run_until(lambda: 20 <= hint_count(cluster) <= 80, 20)
    name = "n1" if victim == "holder" else "n3"
    cluster.kill(name)
    cluster.run_for(3)
    cluster.start(name)
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 60)
    for number in range(100):
        assert values_in(primary_records(cluster, f"k{number}")["n3"]) == [f"v{number}"]


def test_hint_is_kept_until_current_content_is_acknowledged():
    cluster = cluster_without_n3(3)
    cluster.put("n1", "k", "old")
    cluster.tap = lambda sender, receiver, message: not isinstance(message, HandoffAck)
    cluster.start("n3")
    cluster.run_for(5)
    assert values_in(primary_records(cluster, "k")["n3"]) == ["old"] and hint_count(cluster) >= 1
    cluster.tap = lambda sender, receiver, message: not isinstance(message, HandoffPut)
    cluster.kill("n3")
    cluster.put("n1", "k", "new")
    cluster.start("n3")
    cluster.run_for(5)
    assert hint_count(cluster) >= 1
    cluster.tap = None
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 10)
    assert values_in(primary_records(cluster, "k")["n3"]) == ["new"]


def test_hints_for_same_key_are_merged():
    cluster = cluster_without_n3(3)
    for number in range(50):
        cluster.put("n1", "k", f"v{number}")
    assert cluster.node("n1").parts.handoff.count == 1


def test_fallback_at_hint_limit_rejects_writes_and_counts_drops():
    cluster = cluster_without_n3(5, limits=LimitsConfig(hints_bytes_max=1))
    first, second = (
        key_owned_by(cluster, "n1", "n2", "n3", prefix=prefix) for prefix in ("k", "other")
    )
    for key in (first, second):
        for _ in range(4):
            cluster.put("n1", key, "v", w=2, kind=PutKind.BLIND)
    assert sum(host.node.parts.handoff.dropped for host in cluster.hosts.values() if host.node) > 0
    done = cluster.put("n1", second, "v", w=3, kind=PutKind.BLIND)
    assert failure_kind(done) == FailureKind.INDETERMINATE


def test_held_hints_are_delivered_after_release():
    cluster = cluster_without_n3(3)
    cluster.put("n1", "k", "v")
    cluster.node("n1").parts.handoff.set_paused(True)
    cluster.start("n3")
    cluster.run_for(10)
    assert cluster.node("n1").parts.handoff.count == 1
    cluster.node("n1").parts.handoff.set_paused(False)
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 10)


def test_hints_are_not_delivered_while_holder_disk_is_full():
    """A node with a full disk delivers no hints, because it could not record their deletion."""
    cluster = cluster_without_n3(3)
    cluster.put("n1", "k", "v")
    cluster.hosts["n1"].storage.full = True
    cluster.start("n3")
    cluster.run_for(5)
    assert cluster.node("n1").parts.handoff.count == 1
    cluster.hosts["n1"].storage.full = False
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 10)


def test_hint_survives_corruption_of_its_record():
    """The record that replaces the corrupt one is delivered to the hint's target."""
    cluster = cluster_without_n3(3)
    cluster.put("n1", "k", "v")
    corrupt_keys(cluster, "n1", "k")
    cluster.put("n1", "k", "w")
    cluster.tap = lambda sender, _, message: sender == "n1" or not isinstance(message, HandoffPut)
    cluster.start("n3")
    assert cluster.run_until(lambda: cluster.node("n1").parts.handoff.count == 0, 20)
    assert values_in(primary_records(cluster, "k")["n3"]) == ["w"]


def test_deleted_key_stays_deleted_when_down_node_returns():
    cluster = SimulatedCluster(3, mode="sloppy")
    cluster.put("n1", "k", "v", w=3)
    cluster.kill("n3")
    cluster.run_for(0.1)
    cluster.put("n1", "k", None)
    cluster.start("n3")
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 10)
    for name in cluster.hosts:
        assert values(cluster.get(name, "k", r=3)) == []


def test_failed_read_explains_that_fallback_lacks_key():
    cluster = SimulatedCluster(5, mode="sloppy")
    key = key_owned_by(cluster, "n1", "n2", "n3")
    cluster.put("n1", key, "v", w=3)
    cluster.isolate(["n1", "n4"])
    cluster.run_for(8)
    reply = cluster.get("n1", key)
    assert failure_kind(reply) == FailureKind.UNAVAILABLE
    # n1 counts whether or not the coordinator waited for it.
    assert "1 of R=2 required replicas available" in reply.message
    assert "fallback node n4 (for n" in reply.message
    assert "does not prove that the key is absent" in reply.message


def test_rejection_names_unreachable_replicas_and_fallbacks():
    cluster = SimulatedCluster(5, mode="sloppy")
    key = key_owned_by(cluster, "n1", "n2", "n3")
    cluster.isolate(["n4"])
    cluster.run_for(8)
    for reply in (cluster.put("n4", key, "v"), cluster.get("n4", key)):
        assert failure_kind(reply) == FailureKind.UNAVAILABLE
        summary, _, rest = reply.message.partition(" (unreachable: ")
        unreachable, _, rest = rest.partition("), ")
        assert summary.endswith(": 0 of 3 replicas and fallback node n4 reachable")
        assert set(unreachable.split(", ")) == {"n1", "n2", "n3"}
        assert rest.startswith(("W=2 required", "R=2 required"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("nodes", "r", "stopped"), [(5, 3, ["n3"]), (5, 2, ["n2", "n3"]), (3, 3, ["n3"])]
)
@pytest.mark.parametrize("value", ["new", None])
def test_overwrite_supersedes_all_reachable_primaries_from_any_coordinator(
    nodes, r, stopped, value
):
    """An overwrite waits for every reachable primary, even if fewer than R are reachable."""
    cluster = SimulatedCluster(nodes, mode="sloppy", r=r)
    key = key_owned_by(cluster, "n1", "n2", "n3")
    for via in sorted(cluster.hosts.keys() - stopped):
        assert isinstance(cluster.put("n1", key, "old", w=3), PutDone)
        for name in stopped:
            cluster.kill(name)
        cluster.run_for(0.1)
        assert isinstance(cluster.put(via, key, value), PutDone)
        for name in stopped:
            cluster.start(name)
        assert cluster.run_until(lambda: hint_count(cluster) == 0, 10)
        assert values(cluster.get("n1", key, r=3)) == ([] if value is None else [value])


def test_stale_coordinator_waits_for_other_primary_before_acknowledging():
    cluster = SimulatedCluster(5, mode="sloppy", r=3)
    key = key_owned_by(cluster, "n1", "n2", "n3")
    assert isinstance(cluster.put("n1", key, "first", w=3), PutDone)
    cluster.cut.update({("n2", "n1"), ("n3", "n1")})
    assert isinstance(cluster.put("n2", key, "second", kind=PutKind.BLIND), PutDone)
    cluster.heal()
    cluster.kill("n3")
    cluster.network.quality["n2", "n1"] = LinkQuality(delay_s=0.1)  # The fallback responds first.
    done = cluster.put("n1", key, "third")
    assert isinstance(done, PutDone) and done.siblings == 1
    assert values(cluster.get("n2", key, r=2)) == ["third"]
