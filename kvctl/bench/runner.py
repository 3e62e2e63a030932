"""A benchmark run: several clients, one clock, one report.

Each client is a closed loop: it keeps a fixed number of requests in flight, and submits the next
one when one is answered. So a latency includes the wait behind the client's other requests. Every
answer is verified (`workload`). A wrong answer counts as an error, not as an operation.

`in_flight` is per client; the report's `in_flight` is the sum over all clients. If it is not given,
the clients share what one batch would have. The first second, or a tenth of the time if that is
less, is warm-up and not counted.

The keys that a run wrote are removed after it; `remove_keys` also finds those of runs cut short.
"""

from __future__ import annotations

from collections.abc import Sequence
from random import SystemRandom
from typing import Any

from msgspec.structs import replace

from kvctl.bench.baseline import Yardstick, await_quiet, measure_echo
from kvctl.bench.histogram import LatencyHistogram
from kvctl.bench.worker import WorkerOrder, measure_together
from kvctl.bench.workload import KEY_PREFIX, Measurement, WorkloadClient, WorkloadOptions
from kvctl.client.client import Client
from kvctl.schemas.reports import BenchDocument
from kvctl_node.errors import StoreError
from kvctl_node.runtime.fd_limits import allow_open_files


def remove_keys(client: Client, run: int | None = None) -> int:
    """Delete the keys of a run, None: of all; returns how many. Raises the first failure."""
    prefix = KEY_PREFIX if run is None else f"{KEY_PREFIX}{run:x}/"
    keys = [result.key for result in client.scan(prefix, keys_only=True)]
    with client.batch() as batch:
        deletes = [batch.delete(key) for key in keys]
    for one in deletes:
        one.answered()
    return len(keys)


_FILES_PER_CLIENT = 6
"""Pipes to and from a client's process, and files that are open while it starts."""
_FILES = 64
WARM_UP_S_MAX = 1.0
WARM_UP_SHARE = 0.1
ECHO_S_MAX = 1.0
ECHO_SHARE = 0.25
"""The echo is measured four times, which together take no longer than the run."""


class BenchReport(BenchDocument, kw_only=True):
    """What a run measured, and what people should know besides."""

    error_samples: tuple[str, ...] = ()
    """The first few errors."""
    interrupted: bool = False
    """Whether it was ended early."""
    removed: int = 0
    """Keys removed at the end."""
    failure: StoreError | None = None
    """What went wrong after the measurement, so that keys are left."""

    def to_json(self) -> dict[str, Any]:
        """The object that `kvctl bench -o json` prints."""
        return {name: getattr(self, name) for name in BenchDocument.__struct_fields__}


def run_bench(
    order: WorkerOrder, *, clients: int = 1, yardstick: bool = False, keep: bool = False
) -> BenchReport:
    """Measure a running store for the seconds of the options, plus warm-up and preloading.

    `clients`: processes (a single one runs in this process); `yardstick`: measure a bare echo
    before and after, while the cluster is idle, and take the mean: a machine's speed drifts. The
    keys are deleted at the end, unless `keep`, or it was interrupted.

    Raises `InvalidRequestError` on options that cannot be, what a client raises when the cluster
    cannot be reached, and `KvctlError` when a process fails.
    """
    allow_open_files(_FILES + _FILES_PER_CLIENT * clients, f"this benchmark ({clients} clients)")
    with order.connect() as client:
        options = _completed(order.options, client.usual_in_flight // clients)
        options.validate()
        order = replace(order, options=options)
        client.describe()  # fails here if the cluster cannot be reached
        echo = _echo(client, order) if yardstick else None
        measurements = _measure(client, order, clients)
        report = sum_up(options, measurements)
        if report.interrupted:
            return report
        try:
            if echo is not None:
                echo = echo.mean_with(_echo(client, order))
                report.echo_per_s = round(echo.echo_per_s, 1)
                report.echo_ms = round(echo.echo_ms, 4)
            if not keep:
                report.removed = remove_keys(client, options.run)
        except StoreError as error:
            report.failure = error
        return report


def _completed(options: WorkloadOptions, share: int) -> WorkloadOptions:
    """With what is chosen for each run. `share`: a client's part of the usual batch."""
    return replace(
        options,
        in_flight=options.in_flight or max(1, min(share, options.keys // 2)),
        warm_up_s=min(WARM_UP_S_MAX, options.seconds * WARM_UP_SHARE),
        run=SystemRandom().getrandbits(32),
    )


def _echo(client: Client, order: WorkerOrder) -> Yardstick:
    if not order.target:
        await_quiet(client)
    return measure_echo(min(ECHO_S_MAX, order.options.seconds * ECHO_SHARE))


def _measure(client: Client, order: WorkerOrder, clients: int) -> list[Measurement]:
    """Carry out the order: here if one client is enough, else by as many processes."""
    if clients == 1:
        alone = WorkloadClient(client, order.options, 1)
        alone.preload()
        return [alone.run()]
    numbers = range(1, clients + 1)
    return measure_together([replace(order, number=number) for number in numbers])


def sum_up(options: WorkloadOptions, measurements: Sequence[Measurement]) -> BenchReport:
    """What all clients of a run have measured, as one report."""
    histogram = LatencyHistogram()
    for measured in measurements:
        histogram.update(measured.histogram)
    ops = sum(measured.ops for measured in measurements)
    seconds = max(measured.seconds for measured in measurements)
    samples = [sample for measured in measurements for sample in measured.samples]
    return BenchReport(
        workload=options.workload,
        ops=ops,
        errors=sum(measured.errors for measured in measurements),
        seconds=round(seconds, 3),
        ops_per_s=round(ops / seconds, 1) if seconds else 0.0,
        p50_ms=_milliseconds(histogram, 50),
        p95_ms=_milliseconds(histogram, 95),
        p99_ms=_milliseconds(histogram, 99),
        in_flight=options.in_flight * len(measurements),
        clients=len(measurements),
        echo_per_s=None,
        echo_ms=None,
        error_samples=tuple(samples[:5]),
        interrupted=any(measured.interrupted for measured in measurements),
    )


def _milliseconds(histogram: LatencyHistogram, percent: float) -> float | None:
    latency_s = histogram.percentile_s(percent)
    return None if latency_s is None else round(latency_s * 1000, 4)
