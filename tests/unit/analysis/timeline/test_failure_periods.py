"""Tests for how periods relate to each other and to a node's pause."""

from __future__ import annotations

import pytest

from kvctl.analysis.timeline.failure_periods import BACKLOG_MS, PAUSE_MS_MIN, Span, follows_pause
from tests.unit.analysis.cluster_view.scripted_cluster import event


@pytest.mark.parametrize(("excess_ms", "covers"), [(1000, True), (1001, False)])
def test_a_period_covers_another_that_exceeds_it_by_at_most_a_second(
    excess_ms: int, covers: bool
) -> None:
    period = Span(10_000, 20_000)
    assert period.covers(Span(10_000 - excess_ms, 20_000)) == covers
    assert period.covers(Span(10_000, 20_000 + excess_ms)) == covers


@pytest.mark.parametrize(
    ("span", "stalled_ms", "is_backlog"),
    [
        (Span(9000, 10_000), PAUSE_MS_MIN, True),
        (Span(10_000, 10_000 + BACKLOG_MS), PAUSE_MS_MIN, True),
        (Span(10_000, 10_001 + BACKLOG_MS), PAUSE_MS_MIN, False),
        (Span(9000, 9999), PAUSE_MS_MIN, False),
        (Span(5000, 11_000), PAUSE_MS_MIN, False),
        (Span(10_000, 11_000), PAUSE_MS_MIN - 1, False),
    ],
)
def test_a_backlog_is_confined_to_the_end_of_a_long_pause(
    span: Span, stalled_ms: int, is_backlog: bool
) -> None:
    resumed = event("n1", 1, "was_stalled", at_ms=10_000, stalled_ms=stalled_ms)
    assert follows_pause(span, [resumed]) == is_backlog
