"""Tests of the arithmetic on request counts."""

import pytest

from kvctl_node.protocol.request_counts import LATENCY_BOUNDS_S, RequestCounts


def served(*buckets: int) -> RequestCounts:
    return RequestCounts(ok=sum(buckets), latency_buckets=buckets)


def test_a_quantile_is_interpolated_within_its_bucket():
    counts = served(0, 50, 0, 50)
    assert counts.latency_quantile_s(0.25) == pytest.approx(125e-6)
    assert counts.latency_quantile_s(0.99) == pytest.approx(298e-6)


def test_a_quantile_is_capped_at_the_highest_bound():
    assert served(*[0] * len(LATENCY_BOUNDS_S), 1).latency_quantile_s(0.5) == 10


def test_an_interval_with_only_failures_has_no_latency():
    earlier = served(1, 2)
    interval = RequestCounts.total([earlier, RequestCounts(rejected=3, unknown=4)]).since(earlier)
    assert interval == RequestCounts(rejected=3, unknown=4, latency_buckets=(0, 0))
    assert interval.latency_quantile_s(0.5) is None
