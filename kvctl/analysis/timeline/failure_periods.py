"""The grouping of reports into periods, and the periods of the nodes' `requests_failed` events."""

from collections import Counter
from collections.abc import Callable, Iterable
from functools import reduce
from operator import add
from typing import NamedTuple

import msgspec
from msgspec.structs import asdict, replace

from kvctl.text.durations import format_duration
from kvctl.text.escaping import escape_unprintable
from kvctl_node.protocol.events import NodeEvent, RequestsFailed, types_by_kind

(FAILURE_KIND,) = types_by_kind([RequestsFailed])
PERIOD_GAP_MAX_MS = 3000
"""The longest pause between the failures of one period. Requests that time out fail in bursts."""

ONGOING = 2**62
"""The `ended_ms` of a span that has not ended."""


class Span(NamedTuple):
    """The time from `began_ms` to `ended_ms`."""

    began_ms: int
    ended_ms: int

    @property
    def duration_ms(self) -> int:
        return self.ended_ms - self.began_ms

    def gap_ms(self, other: Span) -> int:
        """Return the time between the two spans, which is negative if they overlap."""
        return max(other.began_ms - self.ended_ms, self.began_ms - other.ended_ms)

    def within(self, other: Span) -> Span:
        """Return the part of this span that lies in `other`, whose duration is 0 if none does."""
        began_ms = max(self.began_ms, other.began_ms)
        return Span(began_ms, max(began_ms, min(self.ended_ms, other.ended_ms)))

    @property
    def length(self) -> str:
        """The duration as text, in whole seconds and at least one."""
        return format_duration(max(1, round(self.duration_ms / 1000)))

    def is_open(self, now_ms: int) -> bool:
        """Return whether a failure at `now_ms` would still belong to this period."""
        return now_ms - self.ended_ms < PERIOD_GAP_MAX_MS

    def adjoins(self, other: Span) -> bool:
        """Return whether both belong to the same period."""
        return self.gap_ms(other) <= PERIOD_GAP_MAX_MS


def covered_ms(spans: Iterable[Span]) -> int:
    """Return the time that at least one of the spans covers."""
    total_ms = until_ms = 0
    for began_ms, ended_ms in sorted(spans):
        total_ms += max(0, ended_ms - max(began_ms, until_ms))
        until_ms = max(until_ms, ended_ms)
    return total_ms


def group_periods[Report](
    reports: Iterable[Report], span_of: Callable[[Report], Span]
) -> list[tuple[Span, list[Report]]]:
    """Group the reports whose spans adjoin. Return each period with its reports, in time order."""
    periods: list[tuple[Span, list[Report]]] = []
    for report in sorted(reports, key=span_of):
        span = span_of(report)
        if periods and periods[-1][0].adjoins(span):
            period, group = periods[-1]
            group.append(report)
            periods[-1] = Span(period.began_ms, max(period.ended_ms, span.ended_ms)), group
        else:
            periods.append((span, [report]))
    return periods


class Failures(msgspec.Struct, frozen=True):
    """The failed attempts between two times. The fields are those of the event."""

    first_ms: int
    last_ms: int
    rejected: int
    unknown: int
    causes: dict[str, int]

    @property
    def count(self) -> int:
        return self.rejected + self.unknown

    @property
    def span(self) -> Span:
        return Span(self.first_ms, self.last_ms)

    @property
    def listed_causes(self) -> str:
        """The causes, most frequent first, in a form that is safe to print."""
        causes = Counter(self.causes).most_common()
        return escape_unprintable(", ".join(cause for cause, _ in causes))

    @property
    def outcomes(self) -> str:
        """The count of each outcome that occurred, as in `90 rejected, 2 unknown`."""
        counts = {"rejected": self.rejected, "unknown": self.unknown}
        return ", ".join(f"{count:,} {name}" for name, count in counts.items() if count)

    def __add__(self, other: Failures) -> Failures:
        return Failures(
            min(self.first_ms, other.first_ms),
            max(self.last_ms, other.last_ms),
            self.rejected + other.rejected,
            self.unknown + other.unknown,
            dict(Counter(self.causes) + Counter(other.causes)),
        )


def read_failures(event: NodeEvent) -> Failures | None:
    """Return the failures that an event reports, or None if it is not a valid report."""
    if not isinstance(event, RequestsFailed):
        return None
    return Failures(event.first_ms, event.last_ms, event.rejected, event.unknown, event.causes)


def failure_periods(events: Iterable[NodeEvent]) -> list[tuple[Failures, list[NodeEvent]]]:
    """Return each period's total over all nodes, with its events, in time order."""
    reports = [(failures, event) for event in events if (failures := read_failures(event))]
    return [
        (reduce(add, (failures for failures, _ in group)), [event for _, event in group])
        for _, group in group_periods(reports, lambda report: report[0].span)
    ]


def merge_reports(earlier: NodeEvent, later: NodeEvent) -> NodeEvent | None:
    """Return `earlier` with the failures of `later` added, or None if their periods differ."""
    first, second = read_failures(earlier), read_failures(later)
    if first is None or second is None or not first.span.adjoins(second.span):
        return None
    total = first + second
    return replace(earlier, **asdict(total), count=total.count)
