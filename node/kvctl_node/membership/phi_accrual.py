"""The phi accrual suspicion level, which is displayed but not used for failure detection.

Phi measures how unlikely the current silence is, given the heartbeat intervals so far. A silence
with phi = 1 has a probability of 1 in 10, and one with phi = 8 has a probability of 1 in 10^8. As
in Apache Cassandra, intervals are assumed to be exponentially distributed, so phi = elapsed / mean
* log10(e) (Hayashibara et al., "The phi Accrual Failure Detector", SRDS 2004).

The failure detector uses a fixed window instead. A fixed window is easy to state and to test, and
it does not grow when an overloaded host delays every node.
"""

import math

EWMA_WEIGHT = 0.1
"""The weight of the latest interval in the moving average, which spans about 20 intervals."""


class PhiAccrual:
    """The phi estimator for one member. Times are in monotonic seconds."""

    def __init__(self, expected_s: float) -> None:
        self._mean_s = expected_s
        self._last_s: float | None = None

    def on_heartbeat(self, now_s: float) -> None:
        """Update the mean interval with a newer heartbeat."""
        if self._last_s is not None and now_s > self._last_s:
            self._mean_s += EWMA_WEIGHT * (now_s - self._last_s - self._mean_s)
        self._last_s = now_s

    def on_local_pause(self, now_s: float) -> None:
        """Restart the current interval, so that a stall of this node is not counted."""
        self._last_s = now_s

    def phi(self, now_s: float) -> float:
        """Return the suspicion level, or 0 before the first heartbeat."""
        if self._last_s is None:
            return 0.0
        return (now_s - self._last_s) / max(self._mean_s, 1e-6) * math.log10(math.e)
