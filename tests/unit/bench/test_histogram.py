"""Tests for histogram percentiles, compared with exact percentiles of the raw samples."""

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.bench.histogram import LATENCY_S_MIN, LatencyHistogram
from kvctl.bench.runner import aggregate
from kvctl.bench.workload import Measurement, WorkloadOptions

SAMPLES = st.lists(st.floats(min_value=LATENCY_S_MIN, max_value=1e6), min_size=1, max_size=200)


@given(SAMPLES, SAMPLES, st.floats(min_value=0.001, max_value=100))
def test_merged_percentile_is_within_one_percent_of_the_exact_value(
    one: list[float], other: list[float], percent: float
) -> None:
    merged = LatencyHistogram()
    for samples in (one, other):
        histogram = LatencyHistogram()
        for sample in samples:
            histogram.record(sample)
        merged.update(dict(histogram))
    samples = sorted(one + other)
    exact = samples[math.ceil(len(samples) * percent / 100) - 1]
    assert merged.percentile_s(percent) == pytest.approx(exact, rel=0.01)


def test_empty_histogram_has_no_percentile_and_zero_latency_is_clamped() -> None:
    histogram = LatencyHistogram()
    assert histogram.percentile_s(99) is None
    histogram.record(0.0)
    assert histogram.percentile_s(99) == pytest.approx(LATENCY_S_MIN, rel=0.01)


def test_report_shows_a_tail_that_p99_hides() -> None:
    histogram = LatencyHistogram()
    for latency_s in [0.001] * 1995 + [0.5] * 4 + [2.0]:
        histogram.record(latency_s)
    report = aggregate(WorkloadOptions(), [Measurement(histogram=histogram)])
    tail = report.p99_ms, report.p999_ms, report.max_ms
    assert tail == pytest.approx((1, 500, 2000), rel=0.01)
