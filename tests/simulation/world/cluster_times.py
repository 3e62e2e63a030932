"""A record of each node's cluster clock readings.

The readings bound the time that a node used when it decided whether a value had expired. While
only one host has had a wrong clock, they must also stay close to the true time (invariant 28).
"""

from bisect import bisect_left
from collections import defaultdict
from itertools import islice, takewhile

from kvctl_node.membership.cluster_clock import ClusterClock
from kvctl_node.membership.service import MembershipService
from tests.simulation.world.violation import Violation

ERROR_MS_MAX = 5_000
"""The longest round trip, pauses included, which bounds the error of a clock measurement."""


class ClusterTimes:
    """The cluster-clock readings of every turn of every node."""

    def __init__(self) -> None:
        self._readings: dict[str, list[tuple[float, int]]] = defaultdict(list)
        self._correction_ms: dict[str, int] = {}
        self._wrong: set[str] = set()
        """The hosts whose own clocks have ever been off by more than the skew bound."""

    def check_turn(
        self, name: str, membership: MembershipService, true_ms: int, skew_ms: int
    ) -> None:
        """Check that a node uses the true time, unless several clocks have been wrong.

        The node with the wrong clock is exempt while it reaches no peer or rejects requests.
        """
        clock = membership.clock
        if abs(clock.wall_ms - true_ms) > skew_ms:
            self._wrong.add(name)
        is_exempt = name in self._wrong and (clock.is_disputed or not membership.liveness.reachable)
        error_ms = clock.wall_ms + clock.correction_ms - true_ms
        if len(self._wrong) <= 1 and not is_exempt and abs(error_ms) > ERROR_MS_MAX:
            raise Violation(28, b"", f"the cluster time of {name} is off by {error_ms} ms")

    def on_turn(self, name: str, clock: ClusterClock, now_s: float) -> None:
        """Record a node's clock for one turn.

        The turn may have changed the clock's correction after reading the clock.
        """
        corrections_ms = {self._correction_ms.get(name, 0), clock.correction_ms}
        self._readings[name] += [(now_s, clock.wall_ms + by_ms) for by_ms in corrections_ms]
        self._correction_ms[name] = clock.correction_ms

    def first_reached_s(self, time_ms: int, since_s: float) -> float | None:
        """Return when any node first read at least `time_ms` since `since_s`, or None."""
        times_s = []
        for readings in self._readings.values():
            recent = readings[bisect_left(readings, (since_s,)) :]
            times_s += islice((at_s for at_s, read_ms in recent if read_ms >= time_ms), 1)
        return min(times_s, default=None)

    def was_set_back_past(self, time_ms: int, at_s: float) -> bool:
        """Return whether several wrong clocks made a node read `time_ms` well before `at_s`."""
        reached_s = self.first_reached_s(time_ms, 0.0)
        return len(self._wrong) > 1 and reached_s is not None and reached_s < at_s - 1

    def bounds_ms(self, name: str, since_s: float) -> tuple[int, int]:
        """Return the node's lowest and highest reading since `since_s`."""
        recent = takewhile(lambda reading: reading[0] >= since_s, reversed(self._readings[name]))
        times_ms = [time_ms for _, time_ms in recent]
        return min(times_ms), max(times_ms)
