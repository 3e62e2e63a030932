"""The deadlines of exchanges in slow motion (see `replication.slow_motion`).

A recovery can take several exchanges, which must not take the full duration each. Exchanges with
the same trigger therefore share a window. A rebuild or bootstrap streams from one replica after
another, and gives each the part of the window that matches its part of the ranges. The time for
which a background exchange is postponed counts toward its window, because hints or streaming are
doing the same recovery meanwhile.
"""

from collections import defaultdict

from kvctl_node.replication.anti_entropy.progress import ExchangeProgress, StreamingMeter
from kvctl_node.replication.slow_motion import (
    POSTPONEMENT_MAX_S,
    RecoveryWindow,
    SlowMotion,
    Throttle,
)


class ExchangePacing:
    """The slow-motion state that all exchanges of a node share."""

    def __init__(self, slow_motion: SlowMotion, meter: StreamingMeter) -> None:
        self._slow_motion = slow_motion
        self._meter = meter
        self._windows: defaultdict[str, RecoveryWindow] = defaultdict(RecoveryWindow)

    @property
    def is_on(self) -> bool:
        """Whether the node is in slow motion."""
        return self._slow_motion.is_on

    def postpones_background(self, due_s: float, now_s: float) -> bool:
        """Return whether a background exchange that is due must let another recovery go first."""
        if not self.is_on or now_s >= due_s + POSTPONEMENT_MAX_S:
            return False
        if not self._slow_motion.is_cluster_recovering:
            return False
        self.keep_open("background", now_s)
        return True

    def keep_open(self, trigger: str, now_s: float) -> None:
        """Note that the recovery with this trigger is still in progress."""
        self._windows[trigger].time_left_s(now_s)

    def new_throttle(
        self, trigger: str, progress: ExchangeProgress, now_s: float, *, is_streaming: bool
    ) -> Throttle:
        """Return the throttle for the rest of an exchange."""
        window = self._windows[trigger]
        duration_s = window.time_left_s(now_s)
        if is_streaming:
            partitions = progress.partitions
            duration_s *= self._meter.share_of(partitions, progress.passed(partitions))
        return Throttle(now_s, now_s + duration_s, started_s=window.started_s)
