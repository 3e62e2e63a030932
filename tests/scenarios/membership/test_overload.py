"""Tests that one node of a large cluster does not add to an overload. Its peers are scripted."""

import random
import sys
from collections.abc import Callable, Sequence

import pytest

from kvctl.extensions.simulated_cluster.hosts import SimulatedHosts
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.membership.failure_detector import Liveness
from kvctl_node.membership.local_health import MULTIPLIER_MAX
from kvctl_node.membership.member import Member, StateKey, encode_suspicions, member_id
from kvctl_node.ports import Instant
from kvctl_node.protocol.peer_messages import GossipDeltas, Ping, PingAck


class Observer:
    """The membership service of n0, which starts out with every peer up."""

    def __init__(self, members: int) -> None:
        config = ClusterConfig(tuple(NodeSpec(f"n{i}") for i in range(members)), partitions=8)
        hosts = SimulatedHosts(config, random.Random(0), latency_s=(0.001, 0.001))
        hosts.start("n0")
        self.now = hosts.host_time(hosts.hosts["n0"])
        self.node = hosts.node("n0")
        self.service = self.node.parts.membership
        self.detector = self.service.detector
        self.peers = config.names[1:]
        self.records = {name: Member(member_id(name), generation=1) for name in self.peers}
        for name, record in self.records.items():
            record.set(StateKey.NAME, name.encode())
            self.node.on_link(name, True, self.now)
        self.gossip(self.peers)
        self.respond(self.peers)
        assert not self.detector.not_up

    def gossip(self, names: Sequence[str]) -> None:
        """Deliver the records of these peers in one message, with new heartbeats."""
        deltas = []
        for name in names:
            record, known = self.records[name], self.service.gossip.get_member(name)
            record.beat(0.0)
            deltas.append(record.delta_since(known.generation, known.version, 0.0))
        self.service.on_gossip_deltas("n1", GossipDeltas(tuple(deltas)), self.now)

    def respond(self, names: Sequence[str]) -> None:
        for name in names:
            for message in self.node.outbox.to_peers.pop(name, ()):
                if isinstance(message, Ping):
                    ack = PingAck(message.sequence, 1, 1, "", self.now.wall_ms)
                    self.service.on_ping_ack(name, ack, self.now)

    def run(self, rounds: int, live: Sequence[str], *, late_s: float = 0.0) -> None:
        """Run rounds in which only the `live` peers gossip and respond."""
        for _ in range(rounds):
            self.now = Instant(self.now.monotonic_s + 1 + late_s, self.now.wall_ms)
            self.gossip(live)
            self.service.on_tick(self.now)
            self.respond(live)

    def accuse(self, observers: Sequence[str], suspects: Sequence[str]) -> None:
        value = encode_suspicions(dict.fromkeys(map(member_id, suspects), 1))
        for name in observers:
            self.records[name].set(StateKey.ACCUSED, value)
        self.gossip(observers)

    def belief(self, name: str) -> Liveness:
        self.service.check_invariants()
        return self.detector.members[name].belief


def count_operations(action: Callable[[], object]) -> int:
    """Return the number of Python lines, calls and returns that `action` executes."""
    count = 0

    def trace(*_):
        nonlocal count
        count += 1
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        action()
    finally:
        sys.settrace(previous)
    return count


def work_in_partition(members: int) -> tuple[int, int]:
    """Return the cost of a gossiped heartbeat and of a tick, with half of the members down."""
    observer = Observer(members)
    live, lost = observer.peers[: members // 2], observer.peers[members // 2 :]
    observer.accuse(live, lost)
    observer.run(9, live)
    assert {*observer.detector.observers_of(lost[0])} == {"n0", *live}
    return (
        count_operations(lambda: observer.gossip(["n1"])),
        count_operations(lambda: observer.service.on_tick(observer.now)),
    )


def test_message_cost_is_constant_and_tick_cost_is_linear() -> None:
    (small_message, small_tick), (message, tick) = map(work_in_partition, (20, 100))
    assert message == small_message
    assert tick < 5.5 * small_tick


def test_gossip_changes_a_verdict_without_waiting_for_a_tick() -> None:
    observer = Observer(4)
    observer.run(5, ["n1", "n2"])
    observer.accuse(["n1", "n2"], ["n3"])
    assert observer.belief("n3") == Liveness.DOWN
    observer.accuse(["n1"], [])
    assert observer.detector.observers_of("n3") == ("n0", "n2")
    observer.run(9, ["n1"])
    assert observer.belief("n3") == Liveness.SUSPECT, "the remaining observer is silent"
    observer.gossip(["n2"])
    assert observer.belief("n3") == Liveness.DOWN, "its observation is fresh again"
    observer.gossip(["n3"])
    assert observer.belief("n3") == Liveness.SUSPECT and not observer.service.gossip.own.suspicions


@pytest.mark.parametrize(
    ("members", "late_s", "is_patient"), [(21, 0.5, True), (21, 0.0, False), (20, 0.5, False)]
)
def test_only_a_late_node_in_a_large_cluster_is_slower_to_suspect(
    members: int, late_s: float, is_patient: bool
) -> None:
    observer = Observer(members)
    observer.run(6, [], late_s=late_s)
    assert len(observer.detector.suspicions()) == (0 if is_patient else members - 1)
    assert len(observer.service.liveness.reachable) == (members - 1 if is_patient else 0)
    observer.run(10, [], late_s=late_s)
    assert len(observer.detector.suspicions()) == members - 1, "the delay is bounded"


def test_lateness_withdraws_no_suspicion_and_wears_off() -> None:
    observer = Observer(21)
    observer.run(6, observer.peers[1:])
    observer.run(4, observer.peers[2:], late_s=0.5)
    assert list(observer.detector.suspicions()) == ["n1"]
    observer.run(MULTIPLIER_MAX - 1, observer.peers[2:])
    assert list(observer.detector.suspicions()) == ["n1", "n2"]


def test_late_node_does_not_trust_reports_that_no_hints_are_left() -> None:
    observer = Observer(21)
    for record in observer.records.values():
        record.set(StateKey.RING_EPOCH, observer.node.ring_epoch)
        record.set(StateKey.KEEPS_HINTS, 0)
    observer.run(2, observer.peers)
    assert observer.service.is_cluster_clean
    observer.run(2, observer.peers, late_s=0.5)
    assert not observer.service.is_cluster_clean
