"""The history of each run of `kvctl bench` or of the background traffic, built from its rows.

Old samples are merged rather than dropped, which keeps the totals of a long outage exact.
"""

from collections.abc import Iterable, Mapping
from itertools import pairwise

from msgspec.structs import replace

from kvctl.analysis.cluster_view.snapshot import LOAD_MAX, ClientRun, LoadSample
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.processes.client_load import ClientLoad
from kvctl_node.protocol.request_counts import RequestCounts

RUNS_MAX = 100
_MERGEABLE = LOAD_MAX // 5
"""The number of samples at the start of a full history that are too old to be charted."""
_SETUP_SPANS_MAX = 8


def extend_runs(runs: Mapping[str, ClientRun], row: ClientLoad) -> Mapping[str, ClientRun]:
    """Return the runs with `row` added, or `runs` itself if the row is outdated."""
    run = runs.get(row.run) or ClientRun(row.source)
    if row.at_ms <= run.reported_ms:
        return runs
    run = _extend_run(run, row)
    extended = {**runs, row.run: replace(run, samples=_within_limit(run.samples))}
    if len(extended) > RUNS_MAX:
        del extended[min(extended, key=lambda name: extended[name].reported_ms)]
    return extended


def read_runs(rows: Iterable[ClientLoad]) -> list[ClientRun]:
    """Return the runs that `rows` describe, with no limit on their number or their samples."""
    runs: dict[str, ClientRun] = {}
    for row in rows:
        run = runs.get(row.run) or ClientRun(row.source)
        if row.at_ms > run.reported_ms:
            runs[row.run] = _extend_run(run, row)
    return list(runs.values())


def _extend_run(run: ClientRun, row: ClientLoad) -> ClientRun:
    began_ms = row.at_ms - row.duration_ms
    if row.is_workload:
        sample = LoadSample(
            began_ms,
            row.at_ms,
            RequestCounts(ok=row.ok, rejected=row.rejected, unknown=row.unknown),
            wrong=row.wrong,
            p50_ms=row.p50_ms,
            p99_ms=row.p99_ms,
            oldest_waiting_ms=round(row.oldest_waiting_ms or 0),
            reads=row.reads,
            writes=row.writes,
            stale=row.stale,
        )
        run = replace(run, samples=(*run.samples, sample))
    elif run.is_in_setup:
        run = replace(run, setup=(*run.setup[:-1], Span(run.setup[-1].began_ms, row.at_ms)))
    else:
        run = replace(run, setup=(*run.setup[1 - _SETUP_SPANS_MAX :], Span(began_ms, row.at_ms)))
    return replace(run, reported_ms=row.at_ms, has_ended=row.is_last)


def _within_limit(samples: tuple[LoadSample, ...]) -> tuple[LoadSample, ...]:
    """Make room by merging two old samples that are alike, or else by dropping the oldest."""
    if len(samples) <= LOAD_MAX:
        return samples
    for index, (first, second) in enumerate(pairwise(samples[:_MERGEABLE])):
        if first.at_ms == second.began_ms and _condition(first) == _condition(second):
            merged = LoadSample.total(Span(first.began_ms, second.at_ms), (first, second))
            if first.is_disrupted:
                merged = replace(merged, oldest_waiting_ms=second.oldest_waiting_ms)
            return (*samples[:index], merged, *samples[index + 2 :])
    return samples[1:]


def _condition(sample: LoadSample) -> tuple[bool, ...]:
    """Return whether requests were disrupted, and whether any read and any write succeeded."""
    return sample.is_disrupted, *(bool(item and item.ok) for item in (sample.reads, sample.writes))
