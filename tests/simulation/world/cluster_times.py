"""A record of each node's cluster clock readings.

The readings bound the time that a node used when it decided whether a value had expired.
"""

from __future__ import annotations

from collections import defaultdict
from itertools import takewhile

from kvctl_node.membership.cluster_clock import ClusterClock


class ClusterTimes:
    """The cluster-clock readings of every turn of every node."""

    def __init__(self) -> None:
        self._readings: dict[str, list[tuple[float, int]]] = defaultdict(list)
        self._correction_ms: dict[str, int] = {}

    def on_turn(self, name: str, clock: ClusterClock, now_s: float) -> None:
        """Record a node's clock for one turn.

        The turn may have changed the clock's correction after reading the clock.
        """
        corrections_ms = {self._correction_ms.get(name, 0), clock.correction_ms}
        self._readings[name] += [(now_s, clock.wall_ms + by_ms) for by_ms in corrections_ms]
        self._correction_ms[name] = clock.correction_ms

    def bounds_ms(self, name: str, since_s: float) -> tuple[int, int]:
        """Return the node's lowest and highest reading since `since_s`."""
        recent = takewhile(lambda reading: reading[0] >= since_s, reversed(self._readings[name]))
        times_ms = [time_ms for _, time_ms in recent]
        return min(times_ms), max(times_ms)
