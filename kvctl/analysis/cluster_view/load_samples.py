"""Each node's load history, derived from the request counters in consecutive responses.

The counters are cumulative, so a missed poll loses nothing. A node that exits takes with it the
counts since its last response. Old recordings have no such counters, so their load is estimated
from a sample of the operations.
"""

from bisect import bisect_left
from collections.abc import Iterable

from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import NodeResponse, ProcessStatus
from kvctl.analysis.cluster_view.snapshot import LOAD_MAX, LoadSample, NodeView
from kvctl_node.protocol.request_counts import LATENCY_BOUNDS_S, RequestCounts

RESUMED_INTERVAL_MS = 1000
"""The interval to which the first counts after a pause are attributed."""


def extend_load(node: NodeView, response: NodeResponse) -> tuple[LoadSample, ...]:
    """Return the node's load history, extended to the time of its new `response`."""
    has_counters = response.snapshot.requests is not None
    sample = _exact_sample(node, response) if has_counters else _estimated_sample(node, response)
    if sample is None:
        return node.load
    if node.load:
        last = node.load[-1]
        if last.is_idle and sample.is_idle and last.at_ms == sample.began_ms:
            return (*node.load[:-1], replace(sample, began_ms=last.began_ms))
    return (*node.load[-(LOAD_MAX - 1) :], sample)


def _exact_sample(node: NodeView, response: NodeResponse) -> LoadSample | None:
    """Return the requests since the previous response, or None if their interval is unknown."""
    now, before = response.snapshot, node.snapshot
    if not node.responded_ms and node.process not in (ProcessStatus.DEAD, ProcessStatus.STOPPED):
        return None
    counts, began_ms = _total_counts(response), node.responded_ms
    if (now.generation, now.nonce) != (before.generation, before.nonce):
        began_ms = response.at_ms - max(1, round(now.uptime_s * 1000))
    else:
        counts = counts.since(_total_counts(node.answer))
        if node.process is ProcessStatus.PAUSED:
            began_ms = response.at_ms - RESUMED_INTERVAL_MS
    return LoadSample(max(began_ms, node.responded_ms), response.at_ms, counts)


def _total_counts(response: NodeResponse) -> RequestCounts:
    return RequestCounts.total((response.snapshot.requests or {}).values())


def _estimated_sample(node: NodeView, response: NodeResponse) -> LoadSample | None:
    """Estimate the requests from an old recording, which has only a sample from each poll.

    The sample overrepresents failures. The other requests are therefore taken to have succeeded,
    unless the entire sample failed.
    """
    if not node.answers:
        return None
    has_restarted = response.answered < node.answer.answered
    answered = response.answered - (0 if has_restarted else node.answer.answered)
    unsampled = max(0, answered - len(response.operations))
    counts = count_outcomes((row.outcome, row.took_ms) for row in response.operations)
    if counts.ok or not response.operations:
        counts = replace(counts, ok=counts.ok + unsampled)
    elif counts.rejected >= counts.unknown:
        counts = replace(counts, rejected=counts.rejected + unsampled)
    else:
        counts = replace(counts, unknown=counts.unknown + unsampled)
    return LoadSample(node.responded_ms, response.at_ms, counts, is_estimate=True)


def count_outcomes(requests: Iterable[tuple[str, float]]) -> RequestCounts:
    """Count requests, each given as an `OperationRow.outcome` and a latency in milliseconds."""
    rejected = unknown = 0
    buckets, sum_s = [0] * (len(LATENCY_BOUNDS_S) + 1), 0.0
    for outcome, took_ms in requests:
        if outcome in ("unavailable", "overloaded"):
            rejected += 1
        elif outcome == "indeterminate":
            unknown += 1
        else:
            buckets[bisect_left(LATENCY_BOUNDS_S, took_ms / 1000)] += 1
            sum_s += took_ms / 1000
    return RequestCounts(
        ok=sum(buckets),
        rejected=rejected,
        unknown=unknown,
        latency_buckets=tuple(buckets),
        latency_sum_s=sum_s,
    )
