"""Tests for replication, consistency levels and cross-link traffic with two data centers."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from kvctl.sim.cluster import SimulatedCluster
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
from tests.scenarios.frames import Tap, ask, gets, puts
from tests.scenarios.repair.helpers import hints, watch
from tests.scenarios.responses import failure_of, values
from tests.simulation import mutants as broken
from tests.simulation.mutants import Variant
from tests.simulation.options import TIMING

A, B = ("n1", "n2", "n3"), ("n4", "n5", "n6")


@pytest.fixture
def cluster() -> SimulatedCluster:
    return SimulatedCluster(dc="aaabbb")


def darken(cluster: SimulatedCluster) -> None:
    """Partition data center b from a and wait until all nodes have detected it."""
    cluster.isolate(A)
    cluster.run_for(10)


def put_locally(cluster: SimulatedCluster, count: int, value: str = "v") -> list[str]:
    """Write `count` keys at `local` in data center a and return the keys."""
    keys = [f"k{number}" for number in range(count)]
    for key in keys:
        assert isinstance(cluster.put("n1", key, value, w=ConsistencyLevel.LOCAL), PutDone)
    return keys


def crossing(seen: list[tuple[str, str, PeerMessage]]) -> list[PeerMessage]:
    """Return the recorded messages that went from one data center to the other."""
    return [message for sender, receiver, message in seen if (sender in A) != (receiver in A)]


def test_a_stand_in_is_of_the_same_center() -> None:
    cluster = SimulatedCluster(dc="aaaabbb", replicas={"a": 3, "b": 2}, mode="sloppy")
    key = next(key for key in map(str, range(99)) if "n5" in cluster.primary_records(key))
    cluster.kill("n5")
    cluster.run_for(0.1)
    done = cluster.put("n1", key, "v", w=5)
    assert isinstance(done, PutDone)
    assert list(done.hinted.values()) == ["n5"] and set(done.hinted) <= {"n6", "n7"}


@pytest.mark.parametrize("mode", ["strict", "sloppy"])
def test_a_center_goes_on_by_itself_and_the_other_learns_of_it_later(mode: str) -> None:
    cluster = SimulatedCluster(dc="aaabbb", mode=mode)
    darken(cluster)
    assert isinstance(cluster.put("n1", "k", "of a", w=ConsistencyLevel.LOCAL), PutDone)
    assert isinstance(cluster.put("n4", "k", "of b", w=ConsistencyLevel.LOCAL), PutDone)
    assert values(cluster.get("n2", "k", r=ConsistencyLevel.LOCAL)) == ["of a"]
    assert values(cluster.get("n5", "k", r=ConsistencyLevel.LOCAL)) == ["of b"]
    for level in (ConsistencyLevel.QUORUM, ConsistencyLevel.EACH):
        assert failure_of(cluster.put("n1", "other", "v", w=level)) == FailureKind.UNAVAILABLE
    assert not any(cluster.primary_records("other").values())
    cluster.heal()
    assert cluster.run_until(lambda: hints(cluster) == 0, 30)
    for node in ("n1", "n4"):
        assert sorted(values(cluster.get(node, "k", r=ConsistencyLevel.LOCAL))) == ["of a", "of b"]


@pytest.mark.parametrize(
    ("level", "said"),
    [
        (ConsistencyLevel.EACH, "0 of 3 replicas in data center b acknowledged, majority required"),
        (ConsistencyLevel.QUORUM, "3 of W=4 required replicas acknowledged"),
    ],
)
def test_a_put_in_doubt_says_where_acknowledgements_lack(
    cluster: SimulatedCluster, level: ConsistencyLevel, said: str
) -> None:
    cluster.isolate(A)  # No node has detected the partition yet.
    reply = cluster.put("n1", "k", "v", w=level)
    assert failure_of(reply) == FailureKind.INDETERMINATE
    assert reply.message.startswith(f"write quorum not met: {said}")


def test_a_local_read_asks_nobody_far_away(cluster: SimulatedCluster) -> None:
    for number in range(8):
        assert isinstance(cluster.put("n1", f"k{number}", "v", w=ConsistencyLevel.EACH), PutDone)
    queries = watch(cluster, ReplicaGet, ReplicaGets)
    assert values(cluster.get("n1", "k1", r=ConsistencyLevel.LOCAL)) == ["v"]
    for reply in ask(
        cluster, *gets(cluster, *(f"k{n}" for n in range(8)), r=ConsistencyLevel.LOCAL)
    ):
        assert values(reply) == ["v"]
    assert {(sender, receiver) for sender, receiver, _ in queries} == {("n1", "n2"), ("n1", "n3")}


@pytest.mark.parametrize("is_noticed", [False, True])
def test_puts_of_one_frame_wait_for_their_own_center_only(
    cluster: SimulatedCluster, is_noticed: bool
) -> None:
    """The puts stay batched when the other data center is known to be unreachable."""
    cluster.isolate(A)
    cluster.run_for(10 if is_noticed else 0)
    tap, keys = Tap(cluster), [f"k{number}" for number in range(8)]
    for value in "v", "w":
        for reply in ask(cluster, *puts(cluster, *keys, value=value, w=ConsistencyLevel.LOCAL)):
            assert isinstance(reply, PutDone) and set(reply.acked) <= set(A)
    if is_noticed:
        assert (tap.kinds[ReplicaPuts], tap.kinds[ReplicaPut]) == (4, 0), (
            "two batches to each of two replicas"
        )
    assert cluster.run_until(lambda: hints(cluster) == len(keys), 10)
    cluster.heal()
    assert cluster.run_until(lambda: hints(cluster) == 0, 30)
    for key in keys:
        assert values(cluster.get("n4", key, r=ConsistencyLevel.LOCAL)) == [f"w of {key}"]


@pytest.mark.slow
def test_what_a_dark_center_misses_crosses_the_link_once() -> None:
    """This holds even if the node that receives the hint is not a replica of the key."""
    cluster = SimulatedCluster(dc="aaabbbb", replicas={"a": 3, "b": 2})
    darken(cluster)
    keys = put_locally(cluster, 8)
    assert hints(cluster) == len(keys)
    handoffs = watch(cluster, HandoffPut)
    cluster.heal()
    assert cluster.run_until(lambda: hints(cluster) == 0, 30)
    assert sorted(message.key for message in crossing(handoffs)) == [key.encode() for key in keys]
    assert all(len(cluster.primary_records(key)) == 5 for key in keys)
    assert all(all(cluster.primary_records(key).values()) for key in keys)


@pytest.mark.slow
def test_hints_of_a_center_reach_those_who_are_back_though_others_are_not() -> None:
    limits, dead = LimitsConfig(handoff_per_s=10), {"n4", "n5", "n6"}
    cluster = SimulatedCluster(dc="aaabbbb", replicas={"a": 3, "b": 2}, limits=limits)
    darken(cluster)
    keys = put_locally(cluster, 90)
    missed = [node for key in keys for node in cluster.primary_records(key) if node in dead]
    for node in dead:
        cluster.kill(node)
    cluster.heal()
    assert cluster.run_until(lambda: hints(cluster) == len(missed), 40)
    for node in dead:
        cluster.start(node)
    assert cluster.run_until(lambda: hints(cluster) == 0, 60)
    assert all(all(cluster.primary_records(key).values()) for key in keys)


def test_a_write_that_an_owner_missed_who_has_left_since_is_kept(cluster: SimulatedCluster) -> None:
    targets = cluster.node("n1").parts.handoff.targets
    assert targets.for_missed_write(("n4", "n5", "n6", "left"), 0) == ("@b", "left")


def with_more_hints_than_room() -> tuple[SimulatedCluster, list[str]]:
    """Return a cluster whose hints for partitioned data center b overflow, and the missed keys."""
    limits = LimitsConfig(hints_bytes_max=2000)
    cluster = SimulatedCluster(dc="aaabbb", limits=limits, timing=TIMING)
    darken(cluster)
    keys = put_locally(cluster, 40, "v" * 50)
    return cluster, keys


@pytest.mark.slow
def test_what_is_too_much_to_keep_for_a_dark_center_is_counted_and_repaired() -> None:
    cluster, keys = with_more_hints_than_room()
    handoff = cluster.node("n1").parts.handoff
    assert 0 < handoff.count < len(keys)
    assert handoff.count + handoff.dropped == len(keys)
    assert handoff.has_room(), "room must remain for hints to local nodes"
    cluster.heal()
    assert cluster.run_until(
        lambda: all(all(cluster.primary_records(key).values()) for key in keys), 60
    )


@pytest.mark.slow
def test_hints_of_a_center_take_no_more_room_when_they_become_hints_of_its_nodes() -> None:
    cluster, keys = with_more_hints_than_room()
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
        lambda: all(all(cluster.primary_records(key).values()) for key in keys), 60
    )


@pytest.mark.parametrize("level", [0, ConsistencyLevel.QUORUM, ConsistencyLevel.EACH])
def test_puts_of_one_frame_that_need_a_dark_center_are_all_refused(
    cluster: SimulatedCluster, level: int
) -> None:
    darken(cluster)
    for reply in ask(cluster, *puts(cluster, "k1", "k2", "k3", w=level)):
        assert failure_of(reply) == FailureKind.UNAVAILABLE


def test_a_put_crosses_the_link_once(cluster: SimulatedCluster) -> None:
    for level in (ConsistencyLevel.LOCAL, ConsistencyLevel.QUORUM, ConsistencyLevel.EACH):
        sent = watch(cluster, ReplicaPut, ReplicaPuts, RelayedPut)
        assert isinstance(cluster.put("n1", f"k{level}", "v", w=level), PutDone)
        replies = ask(cluster, *puts(cluster, *(f"{level} {n}" for n in range(8)), w=level))
        assert all(isinstance(reply, PutDone) for reply in replies)
        cluster.run_for(1)
        assert all(cluster.primary_records(f"k{level}").values())
        assert len(crossing(sent)) == 2, "one message for the single put and one for the batch"


@pytest.mark.parametrize("lost", [ReplicaPut, RelayedPut])
def test_whoever_misses_a_relayed_put_gets_a_hint(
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
        name for name, record in cluster.primary_records("k").items() if record and name in B
    ]
    assert len(remote_holders) == (0 if lost is RelayedPut else 1)
    assert cluster.run_until(lambda: all(cluster.primary_records("k").values()), 10)


def test_a_request_is_handed_on_within_its_center() -> None:
    cluster = SimulatedCluster(dc="aaaabbbb", replicas={"a": 2, "b": 2})
    for number in range(20):
        done = cluster.put("n8", f"k{number}", "v", w=ConsistencyLevel.LOCAL)
        assert isinstance(done, PutDone) and done.coordinator >= "n5"
        read = cluster.get("n1", f"k{number}")
        assert isinstance(read, GetDone) and read.coordinator < "n5"


def test_a_level_makes_no_sense_where_there_is_one_center() -> None:
    assert (
        failure_of(SimulatedCluster(3).put("n1", "k", "v", w=ConsistencyLevel.LOCAL))
        == FailureKind.INVALID
    )


def test_a_center_keeps_what_it_acknowledged_when_its_power_fails() -> None:
    cluster = SimulatedCluster(dc="aaabbb")
    assert isinstance(cluster.put("n1", "k", "v", w=ConsistencyLevel.EACH), PutDone)
    for name in B:
        cluster.kill(name)
    for name in B:
        cluster.start(name)
    cluster.isolate(A)
    cluster.run_for(1)
    assert values(cluster.get("n4", "k", r=ConsistencyLevel.LOCAL)) == ["v"]


def test_one_center_does_not_acknowledge_for_the_other() -> None:
    cluster = SimulatedCluster(dc="aaabbb")
    cluster.tap = lambda sender, receiver, _: sender not in ("n5", "n6") or receiver in B
    failed = cluster.put("n1", "k", "v", w=ConsistencyLevel.EACH, timeout_s=0.6)
    assert failure_of(failed) == FailureKind.INDETERMINATE


CAUGHT_BY: dict[Variant, Callable[[], None]] = {
    broken.stand_in_of_another_center: test_a_stand_in_is_of_the_same_center,
    broken.relay_answers_before_it_stores: (
        test_a_center_keeps_what_it_acknowledged_when_its_power_fails
    ),
    broken.each_is_a_majority_of_all: test_one_center_does_not_acknowledge_for_the_other,
}


@pytest.mark.parametrize("mistake", CAUGHT_BY, ids=lambda mutant: mutant.__name__)
def test_the_schedule_catches(mistake: Variant, monkeypatch: pytest.MonkeyPatch) -> None:
    mistake(monkeypatch)
    with pytest.raises(AssertionError):
        CAUGHT_BY[mistake]()


def test_clients_are_told_the_center_of_each_member(cluster: SimulatedCluster) -> None:
    cluster.send("n1", ClientDescribe(1))
    assert cluster.await_reply(1).centers == dict.fromkeys(A, "a") | dict.fromkeys(B, "b")
