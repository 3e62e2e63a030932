"""The cluster's clock: the wall clock that most members agree on.

Deadlines and stamps travel as wall-clock instants, so nodes have to agree about them to within
`timing.clock_skew_ms`. A node whose own clock is a day off would have its every message dropped as
late, or obey requests that were given up long ago. So each node measures how far the clocks of its
peers are from its own, and follows the majority:

    offset of a peer   = its clock in the answer to a ping - the middle of sending and receiving,
                         right to half the round trip (Cristian 1989; NTP does the same)
    cluster clock      = own clock + the median of all offsets, the own one (0) included;
                         of two that differ, the one ahead

Everybody measures the others' own clocks, never the corrected ones, so corrections do not feed on
each other. Offsets that are within half of the skew bound are left alone: clocks that are kept in
order are not touched. A peer counts as reachable only once it has answered a ping, so that its
clock is known before it is chosen for anything.

A step of the own clock is compensated until the next answers tell what the others' did. If all
clocks step together, all members follow, but not at the same moment. In between, the messages of
some seem to be late by the whole step; they are not (`is_over`).
"""

from __future__ import annotations

import math

from kvctl_node.ports import Instant

STEP_S = 10.0
"""So long after a step of the own clock other members may go by another time."""


class ClusterClock:
    """Translates readings of the own clock into the cluster's."""

    def __init__(self, *, skew_ms: int) -> None:
        """`skew_ms`: how far apart clocks may be without harm."""
        self._skew_ms = skew_ms
        self._tolerance_ms = max(1, skew_ms // 2)
        self._offsets_ms: dict[str, int] = {}
        self._sent: dict[str, tuple[int, float]] = {}
        """Peer → (sequence, monotonic seconds) of the last ping."""
        self._difference_ms = math.nan
        """Own wall clock minus monotonic clock, at the last reading."""
        self._step_ms, self._step_s = 0, -math.inf
        """How far the own clock stepped last, either way, and when."""
        self.correction_ms = 0
        """What is added to the own clock."""
        self.wall_ms = 0
        """The last reading of the own clock, uncorrected, as peers are told."""

    def read(self, now: Instant) -> Instant:
        """A reading of the own clock, as the cluster's. HOT PATH."""
        difference_ms = now.wall_ms - now.monotonic_s * 1000
        stepped_ms = self._difference_ms - difference_ms
        if abs(stepped_ms) > self._tolerance_ms:
            self.correction_ms += round(stepped_ms)
            self._step_ms, self._step_s = abs(round(stepped_ms)), now.monotonic_s
        self._difference_ms, self.wall_ms = difference_ms, now.wall_ms
        if self.correction_ms:
            return Instant(now.monotonic_s, now.wall_ms + self.correction_ms)
        return now

    def is_over(self, deadline_ms: int, now: Instant) -> bool:
        """Whether a deadline that another node set is over by that node's time, too: its clock may
        be behind, or only one of the two may have followed a step. HOT PATH."""
        late_ms = now.wall_ms - deadline_ms
        if late_ms <= self._skew_ms:
            return False
        step_ms = self._step_ms
        is_across_step = step_ms // 2 < late_ms <= step_ms
        return not (is_across_step and now.monotonic_s - self._step_s < STEP_S)

    def on_ping(self, peer: str, sequence: int, now: Instant) -> None:
        """A ping is being sent."""
        self._sent[peer] = (sequence, now.monotonic_s)

    def on_answer(self, peer: str, sequence: int, their_wall_ms: int, now: Instant) -> bool:
        """A ping was answered; True if the correction changed by it."""
        sent = self._sent.get(peer)
        if sent is None or sent[0] != sequence:
            return False
        half_trip_ms = (now.monotonic_s - sent[1]) * 500
        if half_trip_ms > self._tolerance_ms and peer in self._offsets_ms:
            return False  # the one known is better than that
        self._offsets_ms[peer] = round(their_wall_ms - (self.wall_ms - half_trip_ms))
        return self._follow()

    def keep_only(self, peers: tuple[str, ...]) -> None:
        """Forget members that left."""
        for gone in self._offsets_ms.keys() - set(peers):
            del self._offsets_ms[gone]

    def _follow(self) -> bool:
        offsets_ms = sorted([0, *self._offsets_ms.values()])
        median_ms = offsets_ms[len(offsets_ms) // 2]
        if abs(median_ms) <= self._tolerance_ms:
            median_ms = 0
        if abs(median_ms - self.correction_ms) <= (self._tolerance_ms if median_ms else 0):
            return False
        self.correction_ms = median_ms
        return True
