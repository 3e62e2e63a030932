"""The counts and latency histograms of client requests, as part of a node's snapshot.

A node counts attempts: a request that a client retries on three nodes is counted three times.
"""

from collections.abc import Iterable
from itertools import zip_longest
from typing import Final

import msgspec

OPERATIONS: Final = ("get", "put", "del", "update", "scan")
"""The counted operations. An update changes a counter or a set, and a scan is one page."""
LATENCY_BOUNDS_S: Final[tuple[float, ...]] = (
    *(step * 10**power / 1e6 for power in range(1, 6) for step in (10, 15, 20, 30, 50, 70)),
    10.0,
)
"""The inclusive upper bounds of the latency buckets, from 0.1 ms. One more bucket has no bound.

Snapshots and recordings refer to the buckets by position, so the bounds must never change.
"""
RECENT_S: Final = 30
"""The period that `RecentFailures` covers, give or take a second."""


class RecentFailures(msgspec.Struct, frozen=True):
    """The attempts that a node has rejected, or left with an unknown outcome, within `RECENT_S`."""

    causes: dict[str, int]
    """Number of attempts for each cause, such as `replica timeout`."""
    latest_ms_ago: int


class RequestCounts(msgspec.Struct, frozen=True, kw_only=True):
    """The client requests that a node has answered, by outcome."""

    ok: int = 0
    """Number of requests served, including absent keys, failed conditions and invalid requests."""
    rejected: int = 0
    """Number of attempts that were not applied, because of an outage or overload."""
    unknown: int = 0
    """Number of write attempts with an indeterminate outcome."""
    latency_buckets: tuple[int, ...] = ()
    """Number of `ok` requests in each latency bucket. Trailing empty buckets may be omitted."""
    latency_sum_s: float = 0.0
    """Total latency of the `ok` requests."""

    @classmethod
    def total(cls, parts: Iterable[RequestCounts]) -> RequestCounts:
        """Return the sum of the counts of several operations, nodes or intervals."""
        total = cls()
        for part in parts:
            total = total._add(part, sign=1)
        return total

    def since(self, earlier: RequestCounts) -> RequestCounts:
        """Return the increase since an earlier reading from the same node process."""
        return self._add(earlier, sign=-1)

    def _add(self, other: RequestCounts, *, sign: int) -> RequestCounts:
        buckets = zip_longest(self.latency_buckets, other.latency_buckets, fillvalue=0)
        return RequestCounts(
            ok=self.ok + sign * other.ok,
            rejected=self.rejected + sign * other.rejected,
            unknown=self.unknown + sign * other.unknown,
            latency_buckets=tuple(own + sign * added for own, added in buckets),
            latency_sum_s=self.latency_sum_s + sign * other.latency_sum_s,
        )

    def latency_quantile_s(self, quantile: float) -> float | None:
        """Estimate a latency quantile such as 0.99, or return None if no request was served.

        Like Prometheus's `histogram_quantile`, this interpolates within a bucket, and never
        returns more than the highest bound.
        """
        if not self.ok:
            return None
        rank, lower_s = quantile * self.ok, 0.0
        for upper_s, count in zip(LATENCY_BOUNDS_S, self.latency_buckets, strict=False):
            if count and rank <= count:
                return lower_s + (upper_s - lower_s) * rank / count
            rank, lower_s = rank - count, upper_s
        return LATENCY_BOUNDS_S[-1]
