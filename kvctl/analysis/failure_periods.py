"""The periods in which requests failed, from the nodes' `requests_failed` events."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import msgspec
from msgspec.structs import asdict, replace

from kvctl.text.durations import format_duration
from kvctl.text.escaping import escape_unprintable
from kvctl.text.plural import pluralize
from kvctl_node.protocol.events import NodeEvent

FAILURE_KIND = "requests_failed"
PERIOD_GAP_MAX_MS = 3000
"""The longest pause between the failures of one period. Requests that time out fail in bursts."""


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

    def adjoins(self, other: Failures) -> bool:
        """Return whether both belong to the same period."""
        gap_ms = max(other.first_ms - self.last_ms, self.first_ms - other.last_ms)
        return gap_ms <= PERIOD_GAP_MAX_MS

    def __add__(self, other: Failures) -> Failures:
        return Failures(
            min(self.first_ms, other.first_ms),
            max(self.last_ms, other.last_ms),
            self.rejected + other.rejected,
            self.unknown + other.unknown,
            dict(Counter(self.causes) + Counter(other.causes)),
        )

    def describe(self) -> str:
        """Return a sentence such as `90 attempts failed in 3s: no quorum  (90 rejected)`."""
        summary = f"{pluralize(self.count, 'attempt')} failed"
        if self.last_ms > self.first_ms:
            summary += f" in {format_duration((self.last_ms - self.first_ms) / 1000)}"
        causes = ", ".join(cause for cause, _ in Counter(self.causes).most_common())
        counts = {"rejected": self.rejected, "unknown": self.unknown}
        outcomes = ", ".join(f"{count:,} {name}" for name, count in counts.items() if count)
        return escape_unprintable(f"{summary}: {causes}  ({outcomes})")


def read_failures(event: NodeEvent) -> Failures | None:
    """Return the failures that an event reports, or None if it is not a valid report."""
    if event.kind != FAILURE_KIND:
        return None
    try:
        return msgspec.convert(event.fields, Failures)
    except msgspec.ValidationError:
        return None


def failure_periods(events: Iterable[NodeEvent]) -> list[tuple[Failures, list[NodeEvent]]]:
    """Return each period's total over all nodes, with its events, in time order."""
    reports = [(failures, event) for event in events if (failures := read_failures(event))]
    periods: list[tuple[Failures, list[NodeEvent]]] = []
    for failures, event in sorted(reports, key=lambda report: report[0].first_ms):
        if periods and periods[-1][0].adjoins(failures):
            total, group = periods[-1]
            group.append(event)
            periods[-1] = total + failures, group
        else:
            periods.append((failures, [event]))
    return periods


def merge_reports(earlier: NodeEvent, later: NodeEvent) -> NodeEvent | None:
    """Return `earlier` with the failures of `later` added, or None if their periods differ."""
    first, second = read_failures(earlier), read_failures(later)
    if first is None or second is None or not first.adjoins(second):
        return None
    total = first + second
    return replace(earlier, fields={**earlier.fields, **asdict(total), "count": total.count})
