"""Tests for replication, consistency levels and cross-link traffic with two data centers."""

from collections.abc import Callable

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import LimitsConfig
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientDescribe, GetDone, PutDone
from kvctl_node.protocol.peer_messages import (
    PeerMessage,
    RelayedPut,
    ReplicaGet,
    ReplicaGets,
    ReplicaPut,
    ReplicaPuts,
)
from kvctl_node.protocol.repair_messages import HandoffPut
from tests.scenarios.frames import Tap, gets, puts, send_batch
from tests.scenarios.repair.helpers import hint_count, watch
from tests.scenarios.responses import failure_kind, values
from tests.simulation import mutants as broken
from tests.simulation.mutants import Mutant
from tests.simulation.options import TIMING
from tests.support.simulated_disks import primary_records

A, B = ("n1", "n2", "n3"), ("n4", "n5", "n6")


@pytest.fixture
def cluster() -> SimulatedCluster:
    return SimulatedCluster(dc="aaabbb")


def partition_dcs(cluster: SimulatedCluster) -> None:
    """Partition data center b from a and wait until all nodes have detected it."""
    cluster.isolate(A)
    cluster.run_for(10)


def put_locally(cluster: SimulatedCluster, count: int, value: str = "v") -> list[str]:
    """Write `count` keys at `local` in data center a and return the keys."""
    keys = [f"k{number}" for number in range(count)]
    for key in keys:
        assert isinstance(cluster.put("n1", key, value, w=ConsistencyLevel.LOCAL), PutDone)
    return keys


def cross_dc_messages(seen: list[tuple[str, str, PeerMessage]]) -> list[PeerMessage]:
    """Return the recorded messages that went from one data center to the other."""
    return [message for sender, receiver, message in seen if (sender in A) != (receiver in A)]


def test_fallback_is_in_same_dc() -> None:
    cluster = SimulatedCluster(dc="aaaabbb", replicas={"a": 3, "b": 2}, mode="sloppy")
    key = next(key for key in map(str, range(99)) if "n5" in primary_records(cluster, key))
    cluster.kill("n5")
    cluster.run_for(0.1)
    done = cluster.put("n1", key, "v", w=5)
    assert isinstance(done, PutDone)
    assert list(done.hinted.values()) == ["n5"] and set(done.hinted) <= {"n6", "n7"}


@pytest.mark.parametrize("mode", ["strict", "sloppy"])
def test_partitioned_dcs_serve_local_requests_and_converge_after_heal(mode: str) -> None:
    cluster = SimulatedCluster(dc="aaabbb", mode=mode)
    partition_dcs(cluster)
    assert isinstance(cluster.put("n1", "k", "of a", w=ConsistencyLevel.LOCAL), PutDone)
    assert isinstance(cluster.put("n4", "k", "of b", w=ConsistencyLevel.LOCAL), PutDone)
    assert values(cluster.get("n2", "k", r=ConsistencyLevel.LOCAL)) == ["of a"]
    assert values(cluster.get("n5", "k", r=ConsistencyLevel.LOCAL)) == ["of b"]
    for level in (ConsistencyLevel.QUORUM, ConsistencyLevel.EACH):
        assert failure_kind(cluster.put("n1", "other", "v", w=level)) == FailureKind.UNAVAILABLE
    assert not any(primary_records(cluster, "other").values())
    cluster.heal()
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 30)
    for node in ("n1", "n4"):
        assert sorted(values(cluster.get(node, "k", r=ConsistencyLevel.LOCAL))) == ["of a", "of b"]


@pytest.mark.parametrize(
    ("level", "said"),
    [
        (ConsistencyLevel.EACH, "0 of 3 replicas in data center b acknowledged, majority required"),
        (ConsistencyLevel.QUORUM, "3 of W=4 required replicas acknowledged"),
    ],
)
def test_indeterminate_put_reports_missing_acknowledgments(
    cluster: SimulatedCluster, level: ConsistencyLevel, said: str
) -> None:
    cluster.isolate(A)  # No node has detected the partition yet.
    reply = cluster.put("n1", "k", "v", w=level)
    assert failure_kind(reply) == FailureKind.INDETERMINATE
    assert reply.message.startswith(f"write quorum not met: {said}")


def test_local_read_stays_in_local_dc(cluster: SimulatedCluster) -> None:
    for number in range(8):
        assert isinstance(cluster.put("n1", f"k{number}", "v", w=ConsistencyLevel.EACH), PutDone)
    queries = watch(cluster, ReplicaGet, ReplicaGets)
    assert values(cluster.get("n1", "k1", r=ConsistencyLevel.LOCAL)) == ["v"]
    for reply in send_batch(
        cluster, *gets(cluster, *(f"k{n}" for n in range(8)), r=ConsistencyLevel.LOCAL)
    ):
        assert values(reply) == ["v"]
    assert {(sender, receiver) for sender, receiver, _ in queries} == {("n1", "n2"), ("n1", "n3")}


@pytest.mark.parametrize("is_noticed", [False, True])
def test_batched_local_puts_wait_only_for_local_dc(
    cluster: SimulatedCluster, is_noticed: bool
) -> None:
    """The puts stay batched when the other data center is known to be unreachable."""
    cluster.isolate(A)
    cluster.run_for(10 if is_noticed else 0)
    tap, keys = Tap(cluster), [f"k{number}" for number in range(8)]
    for value in "v", "w":
        for reply in send_batch(
            cluster, *puts(cluster, *keys, value=value, w=ConsistencyLevel.LOCAL)
        ):
            assert isinstance(reply, PutDone) and set(reply.acked) <= set(A)
    if is_noticed:
        assert (tap.kinds[ReplicaPuts], tap.kinds[ReplicaPut]) == (4, 0), (
            "two batches to each of two replicas"
        )
    assert cluster.run_until(lambda: hint_count(cluster) == len(keys), 10)
    cluster.heal()
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 30)
    for key in keys:
        assert values(cluster.get("n4", key, r=ConsistencyLevel.LOCAL)) == [f"w of {key}"]


@pytest.mark.slow
def test_missed_write_crosses_dc_link_once() -> None:
    """A missed write crosses the link only once, even if a non-replica receives its hint."""
    cluster = SimulatedCluster(dc="aaabbbb", replicas={"a": 3, "b": 2})
    partition_dcs(cluster)
    keys = put_locally(cluster, 8)
    assert hint_count(cluster) == len(keys)
    handoffs = watch(cluster, HandoffPut)
    cluster.heal()
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 30)
    assert sorted(message.key for message in cross_dc_messages(handoffs)) == [
        key.encode() for key in keys
    ]
    assert all(len(primary_records(cluster, key)) == 5 for key in keys)
    assert all(all(primary_records(cluster, key).values()) for key in keys)


@pytest.mark.slow
def test_dc_hints_reach_live_replicas_while_others_are_down() -> None:
    limits, dead = LimitsConfig(handoff_per_s=10), {"n4", "n5", "n6"}
    cluster = SimulatedCluster(dc="aaabbbb", replicas={"a": 3, "b": 2}, limits=limits)
    partition_dcs(cluster)
    keys = put_locally(cluster, 90)
    missed = [node for key in keys for node in primary_records(cluster, key) if node in dead]
    for node in dead:
        cluster.kill(node)
    cluster.heal()
    assert cluster.run_until(lambda: hint_count(cluster) == len(missed), 40)
    for node in dead:
        cluster.start(node)
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 60)
    assert all(all(primary_records(cluster, key).values()) for key in keys)


def test_write_missed_by_departed_replica_still_gets_hint(cluster: SimulatedCluster) -> None:
    targets = cluster.node("n1").parts.handoff.targets
    assert targets.for_missed_write(("n4", "n5", "n6", "left"), 0) == ("@b", "left")


def cluster_with_hint_overflow() -> tuple[SimulatedCluster, list[str]]:
    """Return a cluster whose hints for partitioned data center b overflow, and the missed keys."""
    limits = LimitsConfig(hints_bytes_max=2000)
    cluster = SimulatedCluster(dc="aaabbb", limits=limits, timing=TIMING)
    partition_dcs(cluster)
    keys = put_locally(cluster, 40, "v" * 50)
    return cluster, keys


@pytest.mark.ci
@pytest.mark.slow
def test_dc_hints_over_limit_are_counted_and_repaired() -> None:
    cluster, keys = cluster_with_hint_overflow()
    handoff = cluster.node("n1").parts.handoff
    assert 0 < handoff.count < len(keys)
    assert handoff.count + handoff.dropped == len(keys)
    assert handoff.has_room(), "room must remain for hints to local nodes"
    cluster.heal()
    assert cluster.run_until(
        lambda: all(all(primary_records(cluster, key).values()) for key in keys), 60
    )


@pytest.mark.ci
@pytest.mark.slow
def test_splitting_dc_hints_into_node_hints_stays_within_limit() -> None:
    cluster, keys = cluster_with_hint_overflow()
    handoff = cluster.node("n1").parts.handoff
    kept, dropped = handoff.count, handoff.dropped
    for node in "n5", "n6":
        cluster.kill(node)
    cluster.heal()
    assert cluster.run_until(
        lambda: {queue.target for queue in handoff.summary(cluster.now)} == {"n5", "n6"}
    )
    assert handoff.has_room(), "room must remain for hints to local nodes"
    assert handoff.count + handoff.dropped - dropped == 2 * kept
    for node in "n5", "n6":
        cluster.start(node)
    assert cluster.run_until(
        lambda: all(all(primary_records(cluster, key).values()) for key in keys), 60
    )


@pytest.mark.parametrize("level", [0, ConsistencyLevel.QUORUM, ConsistencyLevel.EACH])
def test_batched_puts_needing_unreachable_dc_are_all_rejected(
    cluster: SimulatedCluster, level: int
) -> None:
    partition_dcs(cluster)
    for reply in send_batch(cluster, *puts(cluster, "k1", "k2", "k3", w=level)):
        assert failure_kind(reply) == FailureKind.UNAVAILABLE


def test_put_crosses_dc_link_once(cluster: SimulatedCluster) -> None:
    for level in (ConsistencyLevel.LOCAL, ConsistencyLevel.QUORUM, ConsistencyLevel.EACH):
        sent = watch(cluster, ReplicaPut, ReplicaPuts, RelayedPut)
        assert isinstance(cluster.put("n1", f"k{level}", "v", w=level), PutDone)
        replies = send_batch(cluster, *puts(cluster, *(f"{level} {n}" for n in range(8)), w=level))
        assert all(isinstance(reply, PutDone) for reply in replies)
        cluster.run_for(1)
        assert all(primary_records(cluster, f"k{level}").values())
        assert len(cross_dc_messages(sent)) == 2, (
            "one message for the single put and one for the batch"
        )


@pytest.mark.parametrize("lost", [ReplicaPut, RelayedPut])
def test_replica_that_misses_relayed_put_gets_hint(
    cluster: SimulatedCluster, lost: type[PeerMessage]
) -> None:
    """Either the relay or the replicas that it forwards to miss the put."""

    def lose(sender: str, receiver: str, message: PeerMessage) -> bool:
        crosses = (sender in A) != (receiver in A)
        return not (isinstance(message, RelayedPut) and crosses == (lost is RelayedPut))

    cluster.tap = lose
    assert isinstance(cluster.put("n1", "k", "v", w=ConsistencyLevel.LOCAL), PutDone)
    cluster.run_for(1)
    remote_holders = [
        name for name, record in primary_records(cluster, "k").items() if record and name in B
    ]
    assert len(remote_holders) == (0 if lost is RelayedPut else 1)
    assert cluster.run_until(lambda: all(primary_records(cluster, "k").values()), 10)


def test_request_is_forwarded_within_its_dc() -> None:
    cluster = SimulatedCluster(dc="aaaabbbb", replicas={"a": 2, "b": 2})
    for number in range(20):
        done = cluster.put("n8", f"k{number}", "v", w=ConsistencyLevel.LOCAL)
        assert isinstance(done, PutDone) and done.coordinator >= "n5"
        read = cluster.get("n1", f"k{number}")
        assert isinstance(read, GetDone) and read.coordinator < "n5"


def test_local_consistency_level_is_invalid_with_one_dc() -> None:
    assert (
        failure_kind(SimulatedCluster(3).put("n1", "k", "v", w=ConsistencyLevel.LOCAL))
        == FailureKind.INVALID
    )


def test_acknowledged_write_survives_restart_of_remote_dc() -> None:
    cluster = SimulatedCluster(dc="aaabbb")
    assert isinstance(cluster.put("n1", "k", "v", w=ConsistencyLevel.EACH), PutDone)
    for name in B:
        cluster.kill(name)
    for name in B:
        cluster.start(name)
    cluster.isolate(A)
    cluster.run_for(1)
    assert values(cluster.get("n4", "k", r=ConsistencyLevel.LOCAL)) == ["v"]


def test_each_quorum_requires_majority_in_every_dc() -> None:
    cluster = SimulatedCluster(dc="aaabbb")
    cluster.tap = lambda sender, receiver, _: sender not in ("n5", "n6") or receiver in B
    failed = cluster.put("n1", "k", "v", w=ConsistencyLevel.EACH, timeout_s=0.6)
    assert failure_kind(failed) == FailureKind.INDETERMINATE


CAUGHT_BY: dict[Mutant, Callable[[], None]] = {
    broken.fallback_from_another_dc: test_fallback_is_in_same_dc,
    broken.relay_acks_before_storing: (test_acknowledged_write_survives_restart_of_remote_dc),
    broken.each_level_counts_global_majority: test_each_quorum_requires_majority_in_every_dc,
}


@pytest.mark.parametrize("mistake", CAUGHT_BY, ids=lambda mutant: mutant.__name__)
def test_scenario_catches_mutant(mistake: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mistake(monkeypatch)
    with pytest.raises(AssertionError):
        CAUGHT_BY[mistake]()


def test_description_includes_dc_of_each_member(cluster: SimulatedCluster) -> None:
    cluster.send("n1", ClientDescribe(1))
    assert cluster.await_reply(1).centers == dict.fromkeys(A, "a") | dict.fromkeys(B, "b")
