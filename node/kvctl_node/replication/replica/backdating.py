"""Detection of writes that are dated before a GC watermark.

After the cluster clock is set back, a new write looks like one that was deleted and reaped. Every
member takes part in each GC round, so it knows a bound on all watermarks (`gc_marks`). If it stores
a new write while its clock is behind that bound, it durably marks all timestamps up to the bound as
untrusted. The stale-disk check never drops a record with such a timestamp.
"""

from collections.abc import Sequence

from kvctl_node.causality.dvvset import StoredObject
from kvctl_node.config import TimingConfig
from kvctl_node.replication.replica.gc_marks import GcMarkStore


class BackdatingCheck:
    """The detector of writes that are made while the cluster clock is behind a watermark."""

    def __init__(self, marks: GcMarkStore, timing: TimingConfig) -> None:
        self._marks, self._timing = marks, timing
        self.watermark_ms = 0
        """The highest GC watermark while the clock is behind it, and otherwise 0."""
        self._now_ms = 0

    def on_tick(self, now_ms: int) -> None:
        """Compare the cluster time with the watermarks."""
        self.watermark_ms = self._marks.read().future_watermark_ms(now_ms, self._timing)
        self._now_ms = now_ms

    def on_store(self, objects: Sequence[StoredObject]) -> None:
        """Distrust the watermark if an object was written at the current time, which is behind it.

        Writes with other timestamps show only that this node has not corrected its clock yet.
        """
        window_ms = self._timing.message_lifetime_s * 1000 + self._timing.gossip_interval_ms
        if any(
            abs(stamp_ms - self._now_ms) <= window_ms
            for stored in objects
            for _, _, stamp_ms in (*stored.context.vector, *stored.context.detached)
        ):
            self._marks.distrust_timestamps(self.watermark_ms)
