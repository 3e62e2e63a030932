"""The cluster clock: the wall-clock time that a majority of the members agree on.

Deadlines, timestamps and expiries are wall-clock times, so nodes must agree to within
`timing.clock_skew_ms`. If a node's clock were off by a day, its messages would all be dropped as
late, and it would hide values that have not expired. Each node therefore measures the clock offsets
of its peers and follows the majority:

* A peer's offset is the time in its ping response minus the midpoint between sending the ping and
  receiving the response. It is accurate to half the round trip (Cristian 1989; NTP does the same).
  It counts until the peer becomes unreachable.
* If the clocks of a majority of *all* members agree, the cluster clock is the local clock plus the
  median offset, including the node's own offset of 0. The larger of two middle values is used.
* Otherwise, the node keeps the last agreed time, which runs on the time since boot. It moves only
  if a majority of the members are all ahead of that time or all behind it, and only as far as the
  nearest of them. A minority of wrong clocks therefore never moves it.
* A node that has had no agreed time since it started takes that of a peer. If no peer has one, the
  node uses its own clock. That time is *disputed* unless more than half of the clocks that the node
  can see agree with it. The node then cannot tell which clock is wrong, and coordinates nothing.

Votes are always raw clocks, never the corrected ones, so corrections cause no feedback. Offsets
within half the skew bound are ignored, so synchronized clocks are not adjusted. A peer becomes
reachable only after responding to a ping, so its offset is known before it is used.

A step in the local clock is compensated until the next responses show what the other clocks did. If
all clocks step together, all members follow, but not simultaneously. In the meantime some messages
appear late by the size of the step, and `is_expired` does not treat them as late.

A host's sleep is not a step, because that time has really passed. Steps and round trips are
therefore measured against the time since boot, which includes sleep and which nobody can set. A
node has the right time as soon as it wakes, without hearing from a peer.
"""

import math

from kvctl_node.ports import Instant
from kvctl_node.protocol.peer_messages import PingAck

STEP_GRACE_S = 10.0
"""How long after a local clock step the other members may still be using a different time."""
PINGS_MAX = 1024
"""The most unanswered pings whose send times are kept."""


class ClusterClock:
    """A translator from local clock readings to cluster time."""

    def __init__(self, *, skew_ms: int) -> None:
        """Create a clock that tolerates a difference of `skew_ms` between nodes."""
        self._skew_ms = skew_ms
        self._tolerance_ms = max(1, skew_ms // 2)
        self._majority = 1
        self._offsets_ms: dict[str, int] = {}
        self._is_agreed = False
        """Whether the cluster time derives from a majority, now or in the past."""
        self.is_disputed = False
        """Whether the node uses its own clock although half or more of those it sees disagree."""
        self._sent_s: dict[int, float] = {}
        """The time since boot at which each unanswered ping was sent, by sequence number."""
        self._difference_ms = math.nan
        """The local wall clock minus the time since boot, as of the last reading."""
        self._step_ms, self._step_s = 0, -math.inf
        """The absolute size and the time since boot of the last local clock step."""
        self.correction_ms = 0
        """The offset added to the local clock."""
        self.wall_ms = 0
        """The last uncorrected reading of the local clock, which is the value sent to peers."""

    def read(self, now: Instant) -> Instant:
        """Convert a local clock reading to cluster time. HOT PATH."""
        difference_ms = now.wall_ms - now.since_boot_s * 1000
        stepped_ms = self._difference_ms - difference_ms
        if abs(stepped_ms) > self._tolerance_ms:
            self._on_step(round(stepped_ms), now)
        self._difference_ms, self.wall_ms = difference_ms, now.wall_ms
        if self.correction_ms:
            wall_ms = now.wall_ms + self.correction_ms
            return Instant(now.monotonic_s, wall_ms, now.slept_s, wall_ms - now.host_ms)
        return now

    def _on_step(self, back_ms: int, now: Instant) -> None:
        """Compensate for a local clock step, assuming that no other clock has moved."""
        self._step_ms, self._step_s = abs(back_ms), now.since_boot_s
        self.correction_ms += back_ms
        for peer in self._offsets_ms:
            self._offsets_ms[peer] += back_ms
        self._update_correction()

    def is_expired(self, deadline_ms: int, now: Instant) -> bool:
        """Return whether a deadline set by another node has certainly passed. HOT PATH.

        The check allows for clock skew. It also allows for a jump in the cluster clock that only
        one of the two nodes has followed so far.
        """
        late_ms = now.wall_ms - deadline_ms
        if late_ms <= self._skew_ms:
            return False
        step_ms = self._step_ms
        is_across_step = step_ms // 2 < late_ms <= step_ms
        return not (is_across_step and now.since_boot_s - self._step_s < STEP_GRACE_S)

    def on_ping(self, sequence: int, now: Instant) -> None:
        """Record the send time of a ping."""
        self._sent_s[sequence] = now.since_boot_s
        if len(self._sent_s) > PINGS_MAX:
            del self._sent_s[next(iter(self._sent_s))]

    @property
    def agreed_correction_ms(self) -> int | None:
        """The correction to report to peers, or None if this node has no agreed time."""
        return self.correction_ms if self._is_agreed else None

    def on_ping_ack(self, peer: str, ack: PingAck, now: Instant) -> float | None:
        """Update a peer's offset and the correction from the peer's ping response.

        Return the round trip in seconds, or None if the ping's send time is no longer known.
        """
        sent_s = self._sent_s.pop(ack.sequence, None)
        if sent_s is None:
            return None
        round_trip_s = now.since_boot_s - sent_s
        half_trip_ms = round(round_trip_s * 500)
        offset_ms = ack.wall_ms - (self.wall_ms - half_trip_ms)
        expected_ms = self._offsets_ms.get(peer, self.correction_ms)
        estimate_ms = self._estimate(offset_ms, half_trip_ms, expected_ms)
        if self._is_agreed and self._offsets_ms.get(peer) == estimate_ms:
            return round_trip_s  # The correction would not change, and costs a sort of all offsets.
        self._offsets_ms[peer] = estimate_ms
        if not self._is_agreed and ack.agreed_correction_ms is not None:
            self._is_agreed = True
            agreed_ms = offset_ms + ack.agreed_correction_ms
            self._adjust_to(self._estimate(agreed_ms, half_trip_ms, self.correction_ms))
        self._update_correction()
        return round_trip_s

    def on_peer_lost(self, peer: str) -> None:
        """Discard the offset of an unreachable peer, whose clock may change unobserved."""
        self._offsets_ms.pop(peer, None)
        self._update_correction()

    def set_peers(self, peers: tuple[str, ...]) -> None:
        """Set the other members, and discard the offsets of those that have left."""
        self._majority = (len(peers) + 1) // 2 + 1
        for departed in self._offsets_ms.keys() - set(peers):
            del self._offsets_ms[departed]
        self._update_correction()

    def _estimate(self, measured_ms: int, error_ms: int, expected_ms: int) -> int:
        """Return a precise measurement as is, or else the possible value nearest the expected."""
        if error_ms <= self._tolerance_ms:
            return measured_ms
        return min(max(expected_ms, measured_ms - error_ms), measured_ms + error_ms)

    def _update_correction(self) -> None:
        offsets_ms, majority = sorted([0, *self._offsets_ms.values()]), self._majority
        if len(offsets_ms) >= majority:
            # A majority of the clocks are at or after `low_ms`, and a majority at or before
            # `high_ms`.
            low_ms, high_ms = offsets_ms[-majority], offsets_ms[majority - 1]
            if high_ms - low_ms <= self._skew_ms:
                self._is_agreed |= majority > 1
                self._adjust_to(offsets_ms[len(offsets_ms) // 2])
            else:
                self._adjust_to(min(max(self.correction_ms, low_ms), high_ms))
        self.is_disputed = not self._is_agreed and len(offsets_ms) >= 2 * sum(
            abs(offset_ms - self.correction_ms) <= self._skew_ms for offset_ms in offsets_ms
        )

    def _adjust_to(self, correction_ms: int) -> None:
        """Set the correction, ignoring differences within the tolerance."""
        if abs(correction_ms) <= self._tolerance_ms:
            self.correction_ms = 0
        elif abs(correction_ms - self.correction_ms) > self._tolerance_ms:
            self.correction_ms = correction_ms
