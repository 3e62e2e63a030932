"""The pace of a peer or a disk: how its response time compares with the replica timeout.

    PACE      BEGINS AT  ENDS BELOW  MEANING
    prompt                           Two round trips fit in the timeout, as Paxos, an update of a
                                     counter and a forwarded request need.
    late      40%        30%         One round trip fits, but two may not.
    too late  95%        85%         The response to a request would come after its timeout.

The gap between the two thresholds of a pace keeps a borderline peer from changing at every probe.

A commit blocks its node, so a write can wait for another write's commit and then for its own. A
disk's response time is therefore twice the duration of a commit.
"""

import math
from collections import deque
from collections.abc import Iterable
from enum import IntEnum
from typing import Final

SAMPLES: Final = 3
"""The number of samples in a round trip's median, so that one outlier has no effect."""
COMMITS_PER_WRITE: Final = 2
"""The most commits that a write waits for."""
QUEUED_COMMITS_MAX: Final = 4
"""The most commits that a probe's round trip is taken to include."""
FAST_SHARE: Final = 0.2
"""The share of the timeout below which a response time is clearly not late."""
BURST_S: Final = 0.1
"""Responses that arrive within this time of each other were probably waiting in the same queue."""


class Pace(IntEnum):
    """How promptly a peer or a disk responds, from best to worst."""

    PROMPT = 0
    LATE = 1
    TOO_LATE = 2

    @property
    def label(self) -> str:
        """The name of the pace in events and snapshots."""
        return self.name.lower().replace("_", " ")


LATE_LABELS: Final = frozenset((Pace.LATE.label, Pace.TOO_LATE.label))
_THRESHOLDS: Final = ((Pace.TOO_LATE, 0.95, 0.85), (Pace.LATE, 0.4, 0.3))
"""Each pace, with the shares of the timeout at which it begins and below which it ends."""


def next_pace(current: Pace, response_s: float, timeout_s: float) -> Pace:
    """Return the pace that follows `current`, given the latest response time."""
    for pace, begins, ends in _THRESHOLDS:
        if response_s >= timeout_s * (ends if current >= pace else begins):
            return pace
    return Pace.PROMPT


def disk_pace(
    commit_ms: float,
    timeout_ms: float,
    *,
    current: Pace = Pace.PROMPT,
    late_round_trips_ms: Iterable[float] = (),
) -> Pace:
    """Return the pace of a disk whose commits take `commit_ms`. The disk is *slow* unless prompt.

    A disk is slow if its commits make the node late by themselves, or if they can explain one of
    the late round trips to or from the node. `current` is the disk's previous pace, if known.
    """
    pace = next_pace(current, COMMITS_PER_WRITE * commit_ms, timeout_ms)
    explains_lateness = any(ms < QUEUED_COMMITS_MAX * commit_ms for ms in late_round_trips_ms)
    return max(pace, Pace.LATE) if explains_lateness else pace


class RoundTrips:
    """The round trips of the latest probes of one peer. Times are in monotonic seconds."""

    def __init__(self) -> None:
        self._samples: deque[float] = deque(maxlen=SAMPLES)
        self._sequence = 0
        self._sampled_s = -math.inf

    @property
    def median_s(self) -> float | None:
        """The median round trip, which is the shorter of two samples, and None for fewer."""
        count = len(self._samples)
        return sorted(self._samples)[(count - 1) // 2] if count > 1 else None

    def add(self, sequence: int, round_trip_s: float, now_s: float) -> bool:
        """Record a probe's round trip. Return False if a newer probe has already been answered.

        After a pause of either node, many probes are answered at once. Only the newest of such a
        burst counts, because a single pause says nothing about the next response.
        """
        if sequence <= self._sequence:
            return False
        if now_s - self._sampled_s < min(BURST_S, round_trip_s / 2):
            self._samples.pop()
        else:
            self._sampled_s = now_s
        self._samples.append(round_trip_s)
        self._sequence = sequence
        return True
