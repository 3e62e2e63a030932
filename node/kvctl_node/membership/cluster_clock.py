"""The cluster clock: the wall-clock time that most members agree on.

Deadlines and timestamps are sent as wall-clock times, so nodes must agree to within
`timing.clock_skew_ms`. If a node's clock were off by a day, its messages would all be dropped as
late, or it would execute requests that expired long ago. Each node therefore measures the clock
offsets of its peers and follows the majority:

* A peer's offset is the time in its ping response minus the midpoint between sending the ping and
  receiving the response. It is accurate to half the round trip (Cristian 1989; NTP does the same).
* The cluster clock is the local clock plus the median of all offsets, including the node's own
  offset of 0. If there are two middle values, the larger one is used.

Nodes measure each other's raw clocks, never the corrected ones, so corrections cause no feedback.
Offsets within half the skew bound are ignored, so synchronized clocks are not adjusted. A peer
becomes reachable only after responding to a ping, so its offset is known before it is used.

A step in the local clock is compensated until the next responses show what the other clocks did. If
all clocks step together, all members follow, but not simultaneously. In the meantime some messages
appear late by the size of the step, and `is_expired` does not treat them as late.
"""

from __future__ import annotations

import math

from kvctl_node.ports import Instant

STEP_GRACE_S = 10.0
"""How long after a local clock step the other members may still be using a different time."""


class ClusterClock:
    """A translator from local clock readings to cluster time."""

    def __init__(self, *, skew_ms: int) -> None:
        """Create a clock that tolerates a difference of `skew_ms` between nodes."""
        self._skew_ms = skew_ms
        self._tolerance_ms = max(1, skew_ms // 2)
        self._offsets_ms: dict[str, int] = {}
        self._sent: dict[str, tuple[int, float]] = {}
        """The sequence number and monotonic send time of the last ping to each peer."""
        self._difference_ms = math.nan
        """The local wall clock minus the monotonic clock, as of the last reading."""
        self._step_ms, self._step_s = 0, -math.inf
        """The absolute size and the monotonic time of the last local clock step."""
        self.correction_ms = 0
        """The offset added to the local clock."""
        self.wall_ms = 0
        """The last uncorrected reading of the local clock, which is the value sent to peers."""

    def read(self, now: Instant) -> Instant:
        """Convert a local clock reading to cluster time. HOT PATH."""
        difference_ms = now.wall_ms - now.monotonic_s * 1000
        stepped_ms = self._difference_ms - difference_ms
        if abs(stepped_ms) > self._tolerance_ms:
            self.correction_ms += round(stepped_ms)
            self._step_ms, self._step_s = abs(round(stepped_ms)), now.monotonic_s
        self._difference_ms, self.wall_ms = difference_ms, now.wall_ms
        if self.correction_ms:
            return Instant(now.monotonic_s, now.wall_ms + self.correction_ms)
        return now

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
        return not (is_across_step and now.monotonic_s - self._step_s < STEP_GRACE_S)

    def on_ping(self, peer: str, sequence: int, now: Instant) -> None:
        """Record the send time of a ping."""
        self._sent[peer] = (sequence, now.monotonic_s)

    def on_ping_ack(self, peer: str, sequence: int, their_wall_ms: int, now: Instant) -> bool:
        """Update a peer's offset from its ping response. Return True if the correction changed."""
        sent = self._sent.get(peer)
        if sent is None or sent[0] != sequence:
            return False
        half_trip_ms = (now.monotonic_s - sent[1]) * 500
        if half_trip_ms > self._tolerance_ms and peer in self._offsets_ms:
            return False  # the existing measurement is more accurate
        self._offsets_ms[peer] = round(their_wall_ms - (self.wall_ms - half_trip_ms))
        return self._update_correction()

    def retain_peers(self, peers: tuple[str, ...]) -> None:
        """Discard the offsets of members that have left."""
        for departed in self._offsets_ms.keys() - set(peers):
            del self._offsets_ms[departed]

    def _update_correction(self) -> bool:
        offsets_ms = sorted([0, *self._offsets_ms.values()])
        median_ms = offsets_ms[len(offsets_ms) // 2]
        if abs(median_ms) <= self._tolerance_ms:
            median_ms = 0
        if abs(median_ms - self.correction_ms) <= (self._tolerance_ms if median_ms else 0):
            return False
        self.correction_ms = median_ms
        return True
