"""The line above the load chart, which says whether requests are failing, or when they did."""

from __future__ import annotations

from typing import NamedTuple

from rich.text import Text

from kvctl.dashboard.model.throughput_history import FailurePeriod, failure_periods, samples_in
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import ALARM, BAD, DIM
from kvctl.dashboard.widgets.time_axis import format_time_of_day
from kvctl.text.plural import pluralize

ONGOING_MS = 1500
"""Failures are ongoing if the latest report of one is at most this old."""


class _Failures(NamedTuple):
    """The failures that the nodes, or the clients of the background traffic, have counted."""

    periods: list[FailurePeriod]
    noun: str
    prefix: str = ""

    def describe(self, period: FailurePeriod) -> str:
        return f"{self.prefix}{pluralize(period.failed, self.noun)} failed"


def load_headline(context: RenderContext) -> Text:
    """Describe the failures that are ongoing, or else the worst period of them in the chart."""
    view, window = context.view, context.load_window
    if view.is_complete and len(view.silent) == len(view.nodes):
        return _alarm("DOWN", "no node is responding")
    histories = [node.load for node in view.nodes.values()]
    busy = [sample for sample in samples_in(histories, window) if not sample.is_idle]
    is_estimate = any(sample.is_estimate for sample in busy)
    sources = (
        _Failures(failure_periods(histories, window), "attempt", "~" if is_estimate else ""),
        _Failures(failure_periods([view.traffic_errors], window), "background request"),
    )
    periods = [(source, period) for source in sources for period in source.periods]
    for source, period in periods:
        if window.end_ms - period.ended_ms <= ONGOING_MS:
            return _alarm("FAILING", f"{source.describe(period)} in the last {_length(period)}")
    if periods:
        return _describe_past(*max(periods, key=lambda pair: pair[1].failed))
    if is_estimate:
        return Text("no failed attempts in the sample", DIM)
    return Text(f"the nodes have reported no {'failed attempts' if busy else 'requests'}", DIM)


def _alarm(badge: str, text: str) -> Text:
    return Text.assemble((f" {badge} ", ALARM), " ", (text, f"bold {BAD}"))


def _describe_past(source: _Failures, worst: FailurePeriod) -> Text:
    others = sum(period.failed for period in source.periods) - worst.failed
    return Text.assemble(
        (f"{source.describe(worst)} within {_length(worst)}", f"bold {BAD}"),
        f" from {format_time_of_day(worst.began_ms)}",
        (f", and {source.prefix}{others:,} at other times" if others else "", DIM),
    )


def _length(period: FailurePeriod) -> str:
    return f"{max(1, round((period.ended_ms - period.began_ms) / 1000))}s"
