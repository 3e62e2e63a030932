"""Progress estimates for one exchange, and for a rebuild or bootstrap that takes several.

Hashes reveal which partitions differ, but not by how many keys. An exchange works through them in
ascending order, and keys are spread evenly by their hash, so the partitions that it has passed are
a fair sample of the rest. A partition that finishes ahead of a lower one is left out of the sample,
because small partitions finish first.

The estimates need nothing from the peer, and never affect what is repaired.
"""

from bisect import bisect_left
from collections import Counter, deque
from collections.abc import Collection, Iterable, Sequence

from msgspec.structs import replace

from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.ports import Instant
from kvctl_node.protocol.status import StreamingStatus
from kvctl_node.replication.replica.authority import DataLoss
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.topology.active_ring import ActiveRing

RATE_WINDOW_S = 5.0
RATE_SPAN_MIN_S = 0.2
"""Keys arrive in batches, so a shorter span gives no meaningful rate."""
_EMPTY_DISK = (RebuildReason.NEW_DISK, RebuildReason.WIPED)


class Speedometer:
    """The duration of some work, and its rate over the last `RATE_WINDOW_S`."""

    def __init__(self) -> None:
        self.started_ms = 0
        self.elapsed_ms = 0
        self._started_s: float | None = None
        self._samples: deque[tuple[float, int]] = deque()

    def record(self, now: Instant, done: int) -> None:
        """Note how much work is done. The time before work starts or resumes does not count."""
        if self._started_s is None:
            self._started_s, self.started_ms = now.monotonic_s, now.wall_ms
        self.elapsed_ms = round((now.monotonic_s - self._started_s) * 1000)
        samples = self._samples
        samples.append((now.monotonic_s, done))
        while len(samples) > 1 and (
            samples[1][0] < now.monotonic_s - RATE_WINDOW_S or samples[1][1] <= samples[0][1]
        ):
            samples.popleft()

    @property
    def per_s(self) -> int:
        """The work done per second, or 0 if it has stalled or only just begun."""
        if not self._samples:
            return 0
        (first_s, first), (last_s, last) = self._samples[0], self._samples[-1]
        span_s = last_s - first_s
        return max(0, round((last - first) / span_s)) if span_s >= RATE_SPAN_MIN_S else 0


class ExchangeProgress:
    """How far an exchange has worked through its partitions."""

    def __init__(self, partitions: tuple[int, ...]) -> None:
        self.partitions = partitions
        self.keys_handled = 0
        """The number of listed keys that have been repaired, counted or found equal after all."""
        self._differing: Sequence[int] | None = None
        """The partitions whose hashes differ, in order, or None until they are known."""
        self._unlisted = set(partitions)
        self._unrepaired: set[int] = set()
        """The partitions with listed keys that are waiting to be repaired."""
        self._found: Counter[int] = Counter()

    def on_hashes_compared(self, differing: Sequence[int]) -> None:
        """Record the partitions whose keys must be listed, in ascending order."""
        self._differing, self._unlisted = differing, set(differing)

    def on_keys_found(self, partitions: Iterable[int]) -> None:
        """Count one differing key in each of these partitions."""
        self._found.update(partitions)

    def on_listed(self, unlisted: Iterable[int]) -> None:
        """Record that only these partitions still have keys to list."""
        self._unlisted = set(unlisted)

    def on_waiting(self, partitions: Iterable[int]) -> None:
        """Record that only these partitions have listed keys that are waiting to be repaired."""
        self._unrepaired = set(partitions)

    @property
    def partitions_left(self) -> int:
        """The number of partitions that still have keys to list or to repair."""
        return len(self._unlisted | self._unrepaired)

    def passed(self, partitions: Sequence[int]) -> Sequence[int]:
        """Return those of the sorted `partitions` that come before the first unfinished one."""
        return _before_first(partitions, self._unlisted | self._unrepaired)

    def estimate_keys_left(self, keys_done: int) -> int | None:
        """Estimate how much `keys_done` will still grow, or return None if it is too early."""
        expected = self._estimate_keys_found()
        if expected is None:
            return None
        # Concurrent exchanges and hints repair some of the keys first.
        share = keys_done / self.keys_handled if self.keys_handled else 1.0
        return round((expected - self.keys_handled) * share)

    def estimate_backlog(self) -> int:
        """Estimate how many keys remain to be handled, even before a partition is fully listed."""
        expected = self._estimate_keys_found()
        if expected is None:
            expected = self._found.total() * len(self._differing or ()) / max(1, len(self._found))
        return round(expected - self.keys_handled)

    def _estimate_keys_found(self) -> float | None:
        if self._differing is None:
            return None
        expected: float = self._found.total()
        if self._unlisted:
            sample = _before_first(self._differing, self._unlisted)
            if not sample:
                return None
            average = sum(self._found[partition] for partition in sample) / len(sample)
            listed = sum(self._found[partition] for partition in self._unlisted)
            expected += max(0.0, average * len(self._unlisted) - listed)
        return expected


def _before_first(partitions: Sequence[int], others: Collection[int]) -> Sequence[int]:
    return partitions[: bisect_left(partitions, min(others))] if others else partitions


class StreamingMeter:
    """The progress of this node's current or latest rebuild or bootstrap."""

    def __init__(self, ring: ActiveRing, replica: Replica) -> None:
        self._ring = ring
        self._authority = replica.authority
        self._tree = replica.merkle
        self._finished: StreamingStatus | None = None
        self._reset()

    def _reset(self) -> None:
        self._loss: DataLoss | None = None
        self._partitions: set[int] = set()
        """The partitions to stream, including those that have caught up. Empty when idle."""
        self._copied: set[int] = set()
        """The partitions that have been streamed from at least one authoritative replica."""
        self._speed = Speedometer()

    def on_streamed(self, partitions: Iterable[int]) -> None:
        """Record that one replica has sent everything that it has in these partitions."""
        self._copied |= self._partitions.intersection(partitions)

    def share_of(self, partitions: Iterable[int], passed: Iterable[int]) -> float:
        """Return the fraction of the ranges left to copy that are among `partitions`."""
        left = self._partitions.difference(self._copied, passed)
        return len(left.intersection(partitions)) / len(left) if left else 1.0

    def update(self, now: Instant, behind: set[int], passed: Collection[int]) -> None:
        """Take a sample.

        `behind` holds the partitions that have not caught up, and `passed` those that the running
        exchange has streamed.
        """
        if not (behind or self._partitions) or not self._authority.knows_ring:
            return
        loss = self._authority.data_loss
        if not self._partitions or (loss is not None and loss is not self._loss):
            self._reset()
            self._loss = loss
        # A canceled membership change takes its partitions away again.
        self._partitions = set(filter(self._ring.receives_writes, self._partitions | behind))
        self._copied = (self._copied & behind) | (self._partitions - behind)
        self._speed.record(now, self._count_keys_done(self._partitions, self._copied.union(passed)))
        if not behind:
            status = self.status(behind, ())
            if status is not None and status.keys_done:
                self._finished = replace(status, keys_per_s=0)
            self._reset()

    @property
    def _reason(self) -> RebuildReason | None:
        loss = self._authority.data_loss or self._loss
        return None if loss is None else loss.reason

    def _count_keys_done(self, partitions: set[int], copied: set[int]) -> int:
        """Count the keys known to be current. In a partition that began empty, all of them are."""
        if self._reason not in _EMPTY_DISK:
            partitions = partitions & (copied | self._ring.pending)
        return self._tree.count_keys(partitions)

    def status(self, behind: Collection[int], passed: Collection[int]) -> StreamingStatus | None:
        """Return the current progress, or the latest result. The arguments are as for `update`."""
        partitions, ring = self._partitions.union(behind), self._ring
        is_unplaced = self._reason is RebuildReason.NEW_DISK and not self._authority.knows_ring
        if not partitions or is_unplaced:
            return self._finished
        copied = self._copied | partitions.intersection(passed)
        keys_done, keys_total = self._count_keys_done(partitions, copied), None
        if copied:
            expected = self._tree.count_keys(copied) * len(partitions) / len(copied)
            keys_total = max(keys_done, round(expected))
        if self._reason is not None and not partitions <= ring.pending:
            kind = "rebuild"
        else:
            kind = "rebalance" if ring.map.partitions_of(ring.name) else "join"
        return StreamingStatus(
            kind=kind,
            partitions=len(partitions),
            partitions_copied=len(copied),
            partitions_left=len(behind),
            keys_done=keys_done,
            keys_total=keys_total,
            keys_per_s=self._speed.per_s,
            started_ms=self._speed.started_ms,
            elapsed_ms=self._speed.elapsed_ms,
        )
