"""The exact count of the responses that a node sends to its clients.

The node that responds to the client counts the attempt, so a forwarded request is counted once, by
the forwarder. Responses are collected during a turn and counted after its commit, when they are
about to be sent, so that their latency includes the disk. A batch is counted in one step.

Failed attempts are also logged, as `requests_failed` events. The first failure after a quiet period
is logged before its client gets the response, and later ones are summed up once per second. The
latest of those sums are also kept for the node's snapshot.
"""

import math
from bisect import bisect_left
from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field
from typing import Final

from kvctl_node.errors import FailureKind
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientScan,
    ClientUpdate,
    Failed,
    FailureCause,
)
from kvctl_node.protocol.events import RequestsFailed
from kvctl_node.protocol.request_counts import (
    LATENCY_BOUNDS_S,
    RECENT_S,
    RecentFailures,
    RequestCounts,
)

REPORT_INTERVAL_S: Final = 1.0
"""Minimum time between two `requests_failed` events."""
_FAILURE_KINDS: Final = (FailureKind.UNAVAILABLE, FailureKind.OVERLOADED, FailureKind.INDETERMINATE)
"""The kinds that count as failures. Any other kind is the correct response to its request."""
_CAUSE_NAMES: Final[dict[int, str]] = {
    FailureCause.SCAN_WITHOUT_QUORUM: "no quorum",
    FailureCause.SCAN_INCOMPLETE: "incomplete scan",
    FailureCause.NO_QUORUM: "no quorum",
    FailureCause.REPLICA_TIMEOUT: "replica timeout",
    FailureCause.DEADLINE_EXCEEDED: "deadline exceeded",
    FailureCause.DISK_FULL: "disk full",
    FailureCause.CONTENTION: "contention",
    FailureCause.CLOCK_SKEW: "clock skew",
    FailureCause.NOT_SERVING: "node not serving",
}


def counted_operation(request: ClientGet | ClientPut | ClientScan) -> str:
    """Return the operation that a request counts as, or "" if it is not counted. HOT PATH.

    A health check reads the empty key or sets `lists`, as do the follow-up reads of a scan. A
    search for conflicts is not counted either, because the dashboard runs one in the background.
    """
    if type(request) is ClientGet:
        return "" if request.lists or not request.key else "get"
    if type(request) is ClientScan:
        return "" if request.conflicts_only else "scan"
    if type(request) is ClientUpdate:
        return "update"
    return "del" if request.value is None else "put"


def _is_redirect(failed: Failed) -> bool:
    """Return whether a response only tells the client how to resend its request."""
    is_for_another_node = failed.redirect or failed.kind == FailureKind.NOT_OWNER
    is_for_this_node = failed.busy or failed.cause == FailureCause.STALE_TTL
    return is_for_another_node or is_for_this_node or failed.size_bytes > 0 or bool(failed.relay)


@dataclass(slots=True)
class _OperationCounts:
    """The mutable form of `RequestCounts`."""

    rejected: int = 0
    unknown: int = 0
    latency_buckets: list[int] = field(default_factory=lambda: [0] * (len(LATENCY_BOUNDS_S) + 1))
    latency_sum_s: float = 0.0


@dataclass(slots=True)
class _FailureReport:
    """The failed attempts that the next event will report."""

    first_ms: int
    last_ms: int = 0
    last_s: float = 0.0
    """The monotonic time of the last failure."""
    unknown: int = 0
    causes: Counter[str] = field(default_factory=Counter)
    messages: dict[str, str] = field(default_factory=dict)
    """The latest error message for each cause."""


class RequestMeter:
    """The counts of one node process, by operation and outcome."""

    def __init__(self, outbox: Outbox) -> None:
        self.has_work = False
        """Whether `end_turn` has responses to count or failures to report."""
        self._outbox = outbox
        self._counts: defaultdict[str, _OperationCounts] = defaultdict(_OperationCounts)
        self._served: list[tuple[str, float, int]] = []
        self._failed: list[tuple[str, Failed]] = []
        self._report: _FailureReport | None = None
        self._recent: deque[_FailureReport] = deque(maxlen=round(RECENT_S / REPORT_INTERVAL_S) + 2)
        """The latest reports, including `_report`."""
        self.next_report_s = -math.inf
        """Earliest monotonic time at which failures are reported again."""

    def on_served(self, operation: str, received_s: float, count: int = 1) -> None:
        """Note the responses to `count` requests that arrived at `received_s`. HOT PATH."""
        if count:
            self._served.append((operation, received_s, count))
            self.has_work = True

    def on_failed(self, operation: str, received_s: float, failed: Failed) -> None:
        """Note a `Failed` response, which may be a failure, a redirect or a served request."""
        if _is_redirect(failed):
            return
        if failed.kind in _FAILURE_KINDS:
            self._failed.append((operation, failed))
            self.has_work = True
        else:
            self.on_served(operation, received_s)

    def end_turn(self, committed_s: float, wall_ms: int) -> None:
        """Count the responses of a turn, and report failures if that is due. HOT PATH.

        `committed_s` is the monotonic time after the commit, and `wall_ms` is the timestamp of the
        turn's events.
        """
        for operation, received_s, count in self._served:
            counts, latency_s = self._counts[operation], committed_s - received_s
            counts.latency_buckets[bisect_left(LATENCY_BOUNDS_S, latency_s)] += count
            counts.latency_sum_s += latency_s * count
        self._served.clear()
        if self._failed:
            self._count_failures(committed_s, wall_ms)
        if self._report is not None and committed_s >= self.next_report_s:
            self.next_report_s = committed_s + REPORT_INTERVAL_S
            self.report_failures()
        self.has_work = self._report is not None

    def _count_failures(self, committed_s: float, wall_ms: int) -> None:
        if self._report is None:
            self._report = _FailureReport(first_ms=wall_ms)
            self._recent.append(self._report)
        report = self._report
        report.last_ms, report.last_s = wall_ms, committed_s
        for operation, failed in self._failed:
            if failed.kind == FailureKind.INDETERMINATE:
                self._counts[operation].unknown += 1
                report.unknown += 1
            else:
                self._counts[operation].rejected += 1
            cause = _CAUSE_NAMES.get(failed.cause) or FailureKind(failed.kind).name.lower()
            report.causes[cause] += 1
            report.messages[cause] = failed.message
        self._failed.clear()

    def report_failures(self) -> None:
        """Record an event for the failures since the last one, if there are any."""
        report, self._report = self._report, None
        if report is None:
            return
        [(cause, _)] = report.causes.most_common(1)
        count = report.causes.total()
        self._outbox.record(
            RequestsFailed(
                count=count,
                rejected=count - report.unknown,
                unknown=report.unknown,
                first_ms=report.first_ms,
                last_ms=report.last_ms,
                cause=cause,
                causes=dict(report.causes),
                message=report.messages[cause],
            )
        )

    def recent_failures(self, now_s: float) -> RecentFailures | None:
        """Return the failures of the last `RECENT_S`, or None if there were none."""
        reports = [report for report in self._recent if now_s - report.last_s < RECENT_S]
        if not reports:
            return None
        causes = sum((report.causes for report in reports), Counter[str]())
        return RecentFailures(dict(causes), round((now_s - reports[-1].last_s) * 1000))

    def snapshot(self) -> dict[str, RequestCounts]:
        """Return the counts of each operation that has any."""
        return {
            operation: RequestCounts(
                ok=sum(counts.latency_buckets),
                rejected=counts.rejected,
                unknown=counts.unknown,
                latency_buckets=tuple(counts.latency_buckets),
                latency_sum_s=counts.latency_sum_s,
            )
            for operation, counts in self._counts.items()
        }
