"""JSON documents for `kvctl bench`, `check` and `demo`."""

from typing import Literal

from kvctl.schemas.base import Document
from kvctl.schemas.faults import QuorumOutlook


class BenchInterval(Document, kw_only=True):
    """The requests that completed during one interval of `kvctl bench --interval`."""

    elapsed_s: float
    """Seconds from the start of the measurement to the end of the interval."""
    seconds: float
    """Duration of the interval in seconds."""
    ops: int
    """Number of successful operations."""
    reads: int
    """Number of successful reads."""
    writes: int
    """Number of successful writes."""
    ops_per_s: float
    """Successful operations per second."""
    errors: int
    """The sum of `rejected`, `indeterminate` and `wrong`."""
    rejected: int
    """Number of requests that failed and had no effect."""
    indeterminate: int
    """Number of requests whose outcome is unknown."""
    wrong: int
    """Number of responses that were incorrect, or staler than the quorums permit."""
    p50_ms: float | None
    """Latency percentile in milliseconds, or null if no operation succeeded."""
    p99_ms: float | None
    """Latency percentile in milliseconds, or null if no operation succeeded."""
    max_ms: float | None
    """The highest latency in milliseconds, or null if no operation succeeded."""
    stale: int = 0
    """Number of successful operations that missed an acknowledged write, as the quorums permit."""
    waiting: int = 0
    """Number of requests in flight at the end of the interval. With `--rate`, it includes those
    that were due but not yet sent."""
    oldest_waiting_ms: float | None = None
    """Age of the oldest of those requests in milliseconds, or null if there was none."""


class BenchDocument(Document, kw_only=True):
    """The output of `kvctl bench`."""

    workload: str
    ops: int
    """Number of successful operations during the measurement."""
    errors: int
    """The sum of `rejected`, `indeterminate` and `wrong`, all of which include the warm-up."""
    rejected: int = 0
    """Number of requests that failed and had no effect."""
    indeterminate: int = 0
    """Number of requests whose outcome is unknown."""
    wrong: int = 0
    """Number of responses that were incorrect, or staler than the quorums permit."""
    stale: int = 0
    """Number of successful operations that missed an acknowledged write, as the quorums permit."""
    missed: int | None = None
    """Number of scheduled requests that were never sent, or that Ctrl-C abandoned. Null without
    `--rate`."""
    lost: int | None = None
    """Number of keys whose last acknowledged write is on no replica. Null without `--verify`, or
    if the run was interrupted before it found a loss."""
    unchecked: int | None = None
    """Number of keys whose last acknowledged write was neither found nor shown to be lost. Null
    without `--verify`."""
    older_keys_unreadable: float | None = None
    """Predicted share of the keys written before a fault that could not be read when the run began,
    from 0 to 1. The run's own keys are newer, so its errors omit them. Null if there were none."""
    seconds: float
    """Duration of the measurement in seconds. With `--rate`, it lasts until the last successful
    response."""
    ops_per_s: float
    """Successful operations per second."""
    p50_ms: float | None
    """Latency percentile in milliseconds, or null if no operation succeeded."""
    p95_ms: float | None
    """Latency percentile in milliseconds, or null if no operation succeeded."""
    p99_ms: float | None
    """Latency percentile in milliseconds, or null if no operation succeeded."""
    p999_ms: float | None = None
    """The 99.9th percentile of the latency in milliseconds, or null if no operation succeeded."""
    max_ms: float | None = None
    """The highest latency of a successful operation in milliseconds, or null if there was none.
    Like the percentiles, it is accurate to 1%."""
    write_gap_ms: int | None = None
    """The longest time in which no client's write succeeded, in milliseconds. Null if the workload
    only reads, or if nothing was measured."""
    in_flight: int
    """Maximum number of requests in flight, summed over all clients."""
    clients: int
    """Number of client processes."""
    echo_per_s: float | None
    """Round trips per second of the TCP echo baseline. Null without `--yardstick`."""
    echo_ms: float | None
    """Median round-trip time of the TCP echo baseline. Null without `--yardstick`."""
    cleanup_error: str | None = None
    """Why the run may have left keys in the store, although it was neither interrupted nor told to
    keep them. Otherwise null."""
    intervals: list[BenchInterval] | None = None
    """The figures of each interval. Null without `--interval`, and with `-o jsonl`, which prints
    them before this summary."""


class ComparedRequests(Document, kw_only=True):
    """The gets or the puts with one quorum setting."""

    requests: int
    """Number of requests that succeeded or failed."""
    succeeded: float | None
    """Share that succeeded, from 0 to 1, or null if there were none."""
    p50_ms: float | None
    """Latency percentile in milliseconds, or null if no request succeeded."""
    p99_ms: float | None
    """Latency percentile in milliseconds, or null if no request succeeded."""


class ComparedQuorum(Document, kw_only=True):
    """The measurements with one quorum setting."""

    predicted: QuorumOutlook
    """The setting, and a dry run's prediction for the keys written before the active faults."""
    get: ComparedRequests
    put: ComparedRequests
    probes: int
    """Number of successful reads through another primary replica, right after a put."""
    stale: float | None
    """Share of those reads that missed the put, from 0 to 1, or null if there were none."""
    wrong: int
    """Number of responses that were incorrect, or staler than the setting permits."""


class ComparisonDocument(Document, kw_only=True):
    """The output of `kvctl bench --compare`."""

    quorums: tuple[ComparedQuorum, ...]
    """The cluster's settings, followed by the alternatives. `-o jsonl` prints only these."""
    caveats: tuple[str, ...]
    """The reasons why the predictions are only upper bounds."""
    cleanup_error: str | None
    """Why a run that was not interrupted may have left keys in the store. Otherwise null."""


class FaultHits(Document):
    """The number of messages or processes affected by all injected faults of one kind."""

    kind: str
    hits: int


class ViolationDocument(Document):
    """A violation of a guarantee."""

    guarantee: str
    key: str | None
    """The key that was affected. Null if the violation is not specific to one key, or if the
    history has no keys."""
    what: str
    """Description of the violation."""
    operations: list[int]
    """The operations involved, each identified by the `index` of its `invoke` line in the
    history."""


class JudgementDocument(Document, kw_only=True):
    """The result of checking one guarantee."""

    name: str
    promised: bool
    """Whether the store is expected to provide this guarantee. If false, violations do not affect
    the overall verdict."""
    result: Literal["valid", "invalid", "unknown"]
    """`invalid` if a violation was found, `unknown` if the check was incomplete or had no
    operations to check, and `valid` otherwise."""
    looked_at: int
    """Number of operations checked."""
    violations: int
    example: str | None
    """Description of the first violation, or null if there were none."""
    gave_up: str | None
    """Reason that the check is incomplete, or null if it ran to completion."""


class VerdictDocument(Document, kw_only=True):
    """The output of `kvctl check`."""

    verdict: Literal["valid", "invalid", "unknown"]
    """Overall result for the guarantees that the store is expected to provide."""
    why: str
    operations: dict[str, int]
    """Number of operations by outcome: `ok` (succeeded), `fail` (had no effect) and `info`
    (indeterminate)."""
    faults: list[FaultHits]
    violations: list[ViolationDocument]
    """Violations of the guarantees that the store is expected to provide."""
    guarantees: list[JudgementDocument]
    unchecked: list[str]
    """Demanded guarantees that do not apply to a recorded history. Empty if it is valid."""


class DemoDocument(Document):
    """A demo that `kvctl demo` can run."""

    name: str
    summary: str


class DemosDocument(Document):
    """The output of `kvctl demo` without a demo name."""

    demos: list[DemoDocument]
