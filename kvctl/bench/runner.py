"""The benchmark runner, which drives the clients and aggregates their measurements.

Without a rate, each client is a closed loop: it keeps a fixed number of requests in flight, and
submits a new request for each response. Latency therefore includes time queued behind the client's
other requests.

Every response is verified (see `workload`), and a wrong one counts as an error instead of an
operation.

The `in_flight` option is per client, whereas the report's `in_flight` is the total. By default, the
clients share the in-flight limit of a single batch. A warm-up of one second, or a tenth of the
duration if that is shorter, is not counted.

A run deletes its keys when it ends (see `cleanup`).
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any, Protocol, runtime_checkable

from msgspec.structs import replace

from kvctl.bench.cleanup import new_run_id, remove_keys
from kvctl.bench.control import serving_parent
from kvctl.bench.echo_baseline import Baseline, measure_echo, wait_for_compaction
from kvctl.bench.histogram import LatencyHistogram
from kvctl.bench.meter import ERROR_SAMPLES, Measurement
from kvctl.bench.progress import RunningBench, reporting_intervals
from kvctl.bench.publisher import LoadPublisher
from kvctl.bench.read_back import BenchClient
from kvctl.bench.run_lock import marked_as_running
from kvctl.bench.worker import WorkerConfig, run_workers
from kvctl.bench.workload import WorkloadClient, WorkloadOptions
from kvctl.bench.write_times import longest_gap_ms
from kvctl.client import Client
from kvctl.schemas.reports import BenchDocument, BenchInterval
from kvctl_node.errors import StoreError
from kvctl_node.runtime.fd_limits import ensure_fd_limit

_FILES_PER_CLIENT = 6
"""File descriptors for a worker's pipes and sockets, including those open only while it starts."""
_FILES = 64
WARM_UP_S_MAX = 1.0
WARM_UP_SHARE = 0.1
ECHO_S_MAX = 1.0
ECHO_SHARE = 0.25
"""The share of the run time for each of the four echo measurements."""


class BenchReport(BenchDocument, kw_only=True):
    """The results of a benchmark, with details that the JSON document omits."""

    run_id: int = 0
    """The ID in the names of the run's keys."""
    sending_s: float = 0.0
    """With a rate, the time taken to send the requests, without the wait for the last responses."""
    error_samples: tuple[str, ...] = ()
    """The first few errors."""
    interrupted: bool = False
    """Whether the run was interrupted."""
    lost_example: str = ""
    """One of the lost keys."""
    unreadable: int = 0
    """The number of unchecked keys for which no read succeeded."""
    unchecked_reason: str = ""
    removed: int = 0
    """The number of keys deleted after the run."""

    def to_json(self) -> dict[str, Any]:
        """Return the object that `kvctl bench -o json` prints."""
        return {name: getattr(self, name) for name in BenchDocument.__struct_fields__}


@runtime_checkable
class SimulatedStore(Protocol):
    """An engine that runs a benchmark itself, because no client process can connect to it."""

    def bench(
        self, worker: WorkerConfig, *, clients: int, baseline: bool, keep: bool
    ) -> BenchReport:
        """Run the benchmark in simulated time. The arguments are those of `run_bench`."""


@runtime_checkable
class LocalStore(Protocol):
    """An engine that runs an external store, which a benchmark uses as it does a `--target`."""

    def bench_config(self, config: WorkerConfig) -> WorkerConfig:
        """Return `config` with the store's URL and the cluster's defaults."""


def run_bench(
    config: WorkerConfig,
    *,
    clients: int = 1,
    baseline: bool = False,
    keep: bool = False,
    on_interval: Callable[[BenchInterval], None] | None = None,
    publisher: LoadPublisher | None = None,
) -> BenchReport:
    """Benchmark a running store for the configured duration, after preloading and warm-up.

    `clients` is the number of client processes; a single client runs in this process. With
    `baseline`, a bare echo is measured on the idle cluster before and after the run and averaged,
    because a host's speed drifts. The keys are deleted afterward unless `keep` is set or the run
    was interrupted. If the options have an interval, a thread calls `on_interval` after each one.
    An open `publisher` follows the measurement.

    Raise `InvalidRequestError` if an option is invalid, and `KvctlError` if a subprocess fails.
    Client errors propagate if the cluster is unreachable.
    """
    ensure_fd_limit(_FILES + _FILES_PER_CLIENT * clients, f"this benchmark ({clients} clients)")
    with config.connect() as client, ExitStack() as stack:
        options = _resolve_options(config.options, client.usual_in_flight, clients)
        options.validate()
        config = replace(config, options=options)
        client.describe()  # Fail early if the cluster is unreachable.
        stack.enter_context(marked_as_running(options.run))
        echo = _measure_baseline(client, config) if baseline else None
        report = _measure(client, config, clients, on_interval, publisher)
        if report.interrupted:
            return report
        try:
            if echo is not None:
                echo = echo.mean_with(_measure_baseline(client, config))
                report.echo_per_s = round(echo.echo_per_s, 1)
                report.echo_ms = round(echo.echo_ms, 4)
            if not keep:
                report.removed = remove_keys(
                    client, options.run, written=count_keys(options, clients)
                )
        except StoreError as error:
            report.cleanup_error = error.message
        except KeyboardInterrupt:
            report.interrupted = True
        return report


def count_keys(options: WorkloadOptions, clients: int) -> int | None:
    """Return the number of keys that a run has written, or None if its puts create new ones."""
    if options.put_kind == "blind" and options.workload != "get":
        return None
    markers = 1 if options.workload == "incr" else 0
    return clients * (options.keys + markers)


def _resolve_options(
    options: WorkloadOptions, usual_in_flight: int, clients: int
) -> WorkloadOptions:
    """Return one client's options. The clients share the rate and the default in-flight limit."""
    share = usual_in_flight // clients
    return replace(
        options,
        in_flight=options.in_flight or max(1, min(share, options.keys // 2)),
        rate=options.rate / clients,
        warm_up_s=min(WARM_UP_S_MAX, options.seconds * WARM_UP_SHARE),
        run=new_run_id(),
    )


def _measure_baseline(client: BenchClient, config: WorkerConfig) -> Baseline:
    if isinstance(client, Client):
        wait_for_compaction(client)
    return measure_echo(min(ECHO_S_MAX, config.options.seconds * ECHO_SHARE))


def _measure(
    client: BenchClient,
    config: WorkerConfig,
    clients: int,
    on_interval: Callable[[BenchInterval], None] | None,
    publisher: LoadPublisher | None,
) -> BenchReport:
    """Run the workload, in this process for a single client, or else in one process per client."""
    options = config.options
    intervals: list[BenchInterval] = []

    def add_interval(interval: BenchInterval) -> None:
        intervals.append(interval)
        if on_interval is not None:
            on_interval(interval)

    @contextmanager
    def observe(bench: RunningBench) -> Iterator[None]:
        with serving_parent(bench, options.run), ExitStack() as stack:
            if publisher is not None:
                stack.enter_context(publisher.following(bench.snapshot))
            if options.interval_s:
                stack.enter_context(reporting_intervals(bench, options.interval_s, add_interval))
            yield

    if clients == 1:
        workload = WorkloadClient(client, options, 1)
        with observe(workload.meter):
            workload.preload()
            measurements = [workload.run()]
    else:
        configs = [replace(config, number=number) for number in range(1, clients + 1)]
        measurements = run_workers(configs, observe)
    report = aggregate(options, measurements)
    report.intervals = intervals if options.interval_s else None
    return report


def aggregate(options: WorkloadOptions, measurements: Sequence[Measurement]) -> BenchReport:
    """Combine the measurements of all clients into one report."""
    histogram = LatencyHistogram.merged(part.histogram for part in measurements)
    ops = sum(measurement.ops for measurement in measurements)
    seconds = max(measurement.seconds for measurement in measurements)
    samples = [sample for measurement in measurements for sample in measurement.samples]
    lost = sum(part.lost for part in measurements)
    is_loss_known = lost > 0 or all(part.was_read_back for part in measurements)
    write_times = [part.write_times for part in measurements if part.write_times is not None]
    has_writes = options.workload != "get" and seconds > 0
    return BenchReport(
        workload=options.workload,
        ops=ops,
        errors=sum(measurement.errors for measurement in measurements),
        rejected=sum(part.rejected for part in measurements),
        indeterminate=sum(part.indeterminate for part in measurements),
        wrong=sum(part.wrong for part in measurements),
        stale=sum(part.stale for part in measurements),
        missed=sum(part.missed for part in measurements) if options.rate else None,
        lost=lost if is_loss_known else None,
        unchecked=sum(part.unchecked for part in measurements) if options.verify else None,
        seconds=round(seconds, 3),
        ops_per_s=round(ops / seconds, 1) if seconds else 0.0,
        p50_ms=histogram.percentile_ms(50),
        p95_ms=histogram.percentile_ms(95),
        p99_ms=histogram.percentile_ms(99),
        p999_ms=histogram.percentile_ms(99.9),
        max_ms=histogram.percentile_ms(100),
        write_gap_ms=longest_gap_ms(write_times, seconds) if has_writes else None,
        in_flight=options.in_flight * len(measurements),
        clients=len(measurements),
        echo_per_s=None,
        echo_ms=None,
        run_id=options.run,
        sending_s=max(part.sending_s for part in measurements),
        error_samples=tuple(dict.fromkeys(samples))[:ERROR_SAMPLES],
        lost_example=max(part.lost_example for part in measurements),
        unreadable=sum(part.unreadable for part in measurements),
        unchecked_reason=max(part.unchecked_reason for part in measurements),
        interrupted=any(measurement.interrupted for measurement in measurements),
    )
