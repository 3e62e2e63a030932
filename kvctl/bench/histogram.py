"""A latency histogram with bounded memory and an error of at most 1%.

Bucket i holds the values from e^(i/100) seconds up to the start of the next bucket. A percentile is
therefore accurate to 1% at any scale, and ten million samples take as much memory as a thousand.
The histograms of several clients are added bucket by bucket, which gives the true percentiles of
all samples; averaging percentiles would not.

The hdrhistogram package does the same, but its `record_value` is slower than `record`, and the
benchmark client pays that cost on every request.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from math import exp, floor, log

LATENCY_S_MIN = 1e-6
"""The value recorded for a latency of zero."""
BUCKETS_PER_E = 100


class LatencyHistogram(Counter[int]):
    """The number of samples in each bucket."""

    @classmethod
    def merged(cls, histograms: Iterable[Mapping[int, int]]) -> LatencyHistogram:
        """Return a histogram of the samples of all `histograms`."""
        total = cls()
        for histogram in histograms:
            total.update(histogram)
        return total

    def record(self, latency_s: float, count: int = 1) -> None:
        """Add `count` samples. HOT PATH."""
        self[floor(log(latency_s or LATENCY_S_MIN) * BUCKETS_PER_E)] += count

    def percentile_s(self, percent: float) -> float | None:
        """Return the given percentile in seconds, to within 1%, or None if there are no samples."""
        rank = self.total() * percent / 100
        seen = 0
        for bucket in sorted(self):
            seen += self[bucket]
            if seen >= rank:
                return exp((bucket + 0.5) / BUCKETS_PER_E)
        return None

    def percentile_ms(self, percent: float) -> float | None:
        """Return `percentile_s` in milliseconds, rounded for a report."""
        latency_s = self.percentile_s(percent)
        return None if latency_s is None else round(latency_s * 1000, 4)
