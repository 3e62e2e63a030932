"""Gossip scalability benchmark: `python -m tests.simulation.gossip_scaling [MEMBERS ...]`.

The benchmark runs the real gossip classes on a simulated clock, without storage or requests. Once
per second, each member runs a gossip round: it increments its heartbeat, probes the next peers, and
exchanges digests with one live peer. Messages use the wire encoding and are counted at the sender.
The count includes the frame and the largest trace clock, but not ZeroMQ or TCP headers.

For each cluster size, the table reports:

* the median and maximum number of rounds until a change reaches every member
* the bytes that a member sends per second
* the age of the oldest heartbeat that any member has for a peer
* the failure detector's window, which must exceed that age
"""

import random
import statistics
import sys
from collections.abc import Sequence
from typing import NamedTuple

from kvctl_node.config import TimingConfig
from kvctl_node.membership.digest import decode_digest
from kvctl_node.membership.failure_detector import window_ms
from kvctl_node.membership.gossip import Gossip
from kvctl_node.membership.gossip_targets import ProbeOrder
from kvctl_node.membership.member import Member, StateKey, member_id
from kvctl_node.protocol.codec import encode_frame
from kvctl_node.protocol.event_clock import EventClock
from kvctl_node.protocol.peer_messages import GossipDigest, PeerFrame, PeerMessage, Ping, PingAck

SIZES = (10, 100, 256)
WARM_UP_ROUNDS = 12
CHANGES = 5
ROUNDS_MAX = 60
UUID = "0" * 32
WALL_MS = 1_700_000_000_000


class ScalingResult(NamedTuple):
    """The measurements for one cluster size."""

    members: int
    rounds_median: float
    rounds_worst: int
    bytes_per_s: float
    age_s: float
    window_s: float


class GossipCluster:
    """A group of gossiping members. Each round takes one simulated second."""

    def __init__(self, members: int, seed: int) -> None:
        self._rng = random.Random(seed)
        self.now_s = 0.0
        self.sent_bytes = 0
        self._clock = _trace_clock(members)
        self.names = [f"n{index}" for index in range(1, members + 1)]
        self.gossips = {name: self._create_gossip(name) for name in self.names}
        self._orders = {name: ProbeOrder(self._rng) for name in self.names}
        full_state = [peer.own.delta_since(0, 0, 0.0) for peer in self.gossips.values()]
        for name, gossip in self.gossips.items():
            gossip.on_deltas(full_state, 0.0)
            self._orders[name].set_peers([other for other in self.names if other != name])

    def _create_gossip(self, name: str) -> Gossip:
        own = Member(member_id(name), generation=1)
        own.set(StateKey.NAME, name.encode())
        return Gossip(own)

    def run_round(self) -> None:
        """Run every member's round in random order, spread over one second."""
        start_s = self.now_s
        for index, name in enumerate(self._rng.sample(self.names, len(self.names))):
            self.now_s = start_s + index / len(self.names)
            self._run_member_round(name)
        self.now_s = start_s + 1

    def _run_member_round(self, name: str) -> None:
        gossip = self.gossips[name]
        gossip.own.beat(self.now_s)
        probed = self._orders[name].take()
        target = self._rng.choice([other for other in self.names if other != name])
        for peer in {*probed, target}:
            self._exchange(name, peer, probe=peer in probed, compare=peer == target)

    def _exchange(self, name: str, peer: str, *, probe: bool, compare: bool) -> None:
        """Simulate a frame to a peer, the peer's response, and the follow-up deltas, if any."""
        left, right, now_s = self.gossips[name], self.gossips[peer], self.now_s
        requests: list[PeerMessage] = []
        responses: list[PeerMessage] = []
        if probe:
            right.own.beat(now_s)
            requests.append(Ping(1 << 40, left.own.generation, left.own.heartbeat, UUID))
            responses.append(
                PingAck(1 << 40, right.own.generation, right.own.heartbeat, UUID, WALL_MS)
            )
            left.members[right.own.id].apply_heartbeat(right.own.heartbeat, now_s)
            right.members[left.own.id].apply_heartbeat(left.own.heartbeat, now_s)
        if not compare:
            self._send(name, requests)
            self._send(peer, responses)
            return
        entries = left.digest()
        requests.append(GossipDigest(entries, True, 1, 1, UUID))
        self._send(name, requests)
        reply = right.on_digest(decode_digest(entries), now_s, self._rng)
        responses.append(reply)
        self._send(peer, responses)
        left.on_deltas(reply.deltas, now_s)
        deltas = left.on_wanted(reply.wanted, now_s, self._rng)
        if deltas is not None:
            self._send(name, [deltas])
            right.on_deltas(deltas.deltas, now_s)

    def _send(self, sender: str, messages: list[PeerMessage]) -> None:
        self.sent_bytes += len(encode_frame(PeerFrame(sender, 1, messages, self._clock)))

    def rounds_to_propagate(self) -> int:
        """Change one member's state, and return the number of rounds until all members have it."""
        changed = self.gossips[self._rng.choice(self.names)].own
        changed.set(StateKey.ACTOR_EPOCH, changed.get_int(StateKey.ACTOR_EPOCH) + 1)
        for rounds in range(1, ROUNDS_MAX + 1):
            self.run_round()
            if all(
                gossip.members[changed.id].version == changed.version
                for gossip in self.gossips.values()
            ):
                return rounds
        raise AssertionError(f"a change did not reach every member in {ROUNDS_MAX} rounds")

    def age_s(self) -> float:
        """Return the age of the oldest heartbeat that any member has for a peer."""
        return max(
            self.now_s - member.heard_s
            for gossip in self.gossips.values()
            for member in gossip.members.values()
            if member is not gossip.own
        )


def _trace_clock(members: int) -> bytes:
    """Return the trace clock that frames carry after each peer has logged 300 events."""
    clock = EventClock("n1")
    for index in range(2, members + 1):
        other = EventClock(f"n{index}")
        for _ in range(300):
            other.advance()
        clock.merge(other.name, other.encoded)
    return clock.encoded


def measure(members: int, *, seed: int = 1, changes: int = CHANGES) -> ScalingResult:
    """Run a cluster of this size to a steady state and measure it."""
    cluster = GossipCluster(members, seed)
    for _ in range(WARM_UP_ROUNDS):
        cluster.run_round()
    cluster.sent_bytes, start_s = 0, cluster.now_s
    rounds, ages = zip(
        *((cluster.rounds_to_propagate(), cluster.age_s()) for _ in range(changes)), strict=True
    )
    return ScalingResult(
        members=members,
        rounds_median=statistics.median(rounds),
        rounds_worst=max(rounds),
        bytes_per_s=cluster.sent_bytes / (cluster.now_s - start_s) / members,
        age_s=max(ages),
        window_s=window_ms(TimingConfig().suspect_after_ms, members) / 1000,
    )


def main(arguments: Sequence[str]) -> None:
    """Print the measurements for each cluster size."""
    print("members  rounds (worst)  bytes/s sent  oldest heartbeat  window")
    for members in [int(argument) for argument in arguments] or SIZES:
        row = measure(members)
        print(
            f"{row.members:7d}  {row.rounds_median:6.0f} ({row.rounds_worst:5d})"
            f"  {row.bytes_per_s:12,.0f}  {row.age_s:14.1f} s {row.window_s:5.1f} s",
            flush=True,
        )


if __name__ == "__main__":
    main(sys.argv[1:])
