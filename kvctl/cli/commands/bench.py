"""`kvctl bench`: measure a cluster's performance, verifying every response."""

from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Annotated, Any, Literal

from msgspec import Struct
from msgspec.structs import asdict, replace

from kvctl.bench.cleanup import parse_run_id, remove_keys
from kvctl.bench.comparison import Comparison, run_comparison
from kvctl.bench.interval_table import HEADER, format_interval, interval_remarks
from kvctl.bench.older_keys import OlderKeys, predict_older_keys
from kvctl.bench.publisher import LoadPublisher
from kvctl.bench.runner import BenchReport, LocalStore, SimulatedStore, run_bench
from kvctl.bench.worker import WorkerConfig
from kvctl.bench.workload import KEY_PREFIX, WorkloadOptions
from kvctl.cli.context import Invocation
from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.options import DcOptions, ReadQuorum, Target, WriteQuorum
from kvctl.cli.parameters import Between, Seconds
from kvctl.cli.registration import command, load_commands, prechecks, validates
from kvctl.cli.render.quorum_comparison import print_comparison
from kvctl.cli.target_client import connect
from kvctl.client.client import fetch_description
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.cluster.processes.foreground import interrupt_on_termination
from kvctl.engine.base import STATUS_TIMEOUT_S
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode
from kvctl.health.availability import format_share
from kvctl.health.status_report import assess_status
from kvctl.schemas.reports import BenchInterval, ComparisonDocument
from kvctl.terminal.output import Output, OutputFormat, Table
from kvctl.terminal.progress import Progress
from kvctl.text.node_names import summarize_list
from kvctl.text.plural import pluralize
from kvctl.text.store_url import EXTERNAL_TIMEOUT_S
from kvctl_node.advice import Advice
from kvctl_node.config.data_centers import majority, quorum_size
from kvctl_node.errors import InvalidRequestError

_RATE_SHARE_MIN = 0.9
"""The share of `--rate` below which a run warns that it fell behind."""
_COMPARE_PARAMETERS = ("compare", "seconds", "dc", *GlobalOptions.__struct_fields__)
"""The parameters that apply to --compare, which chooses its own workload and quorums."""


class BenchOptions(Struct, frozen=True):
    """Options that define the benchmark's workload and duration."""

    workload: Annotated[
        Literal["put", "get", "mixed", "incr"],
        "Request mix: `put` sends only writes, `get` sends only reads, `mixed` alternates "
        "between them, and `incr` increments counters.",
    ] = "put"
    put_kind: Annotated[
        Literal["overwrite", "blind"],
        "--put",
        "Type of write: `overwrite` updates existing keys, and `blind` writes new keys without a "
        "causal context.",
    ] = "overwrite"
    in_flight: Annotated[
        int,
        "D",
        "Concurrent requests per client (default: 256 across all clients).",
        Between(1, 4096),
    ] = 0
    seconds: Annotated[Seconds, "--time", "Duration of the measurement."] = Seconds(10)
    value_bytes: Annotated[int, "--value-size", "B", "Value size in bytes.", Between(0)] = 100
    keys: Annotated[
        int, "K", "Number of distinct keys per client, which are written first.", Between(1)
    ] = 10_000
    rate: Annotated[
        int,
        "OPS",
        "Requests per second across all clients (default: unlimited).",
        Between(1, 10_000_000),
    ] = 0
    verify: Annotated[bool, "Also read every key back at the end, and report lost writes."] = False
    interval_s: Annotated[
        Seconds | None, "--interval", "Time between progress rows (default: only a summary)."
    ] = None


class _IntervalPrinter:
    """A printer of each interval as it ends. With `-o json`, the summary lists them instead."""

    def __init__(self, out: Output) -> None:
        self._out = out
        self._needs_header = out.format is OutputFormat.TABLE

    def __call__(self, interval: BenchInterval) -> None:
        if self._needs_header:
            self._out.line(HEADER)
            self._needs_header = False
        if self._out.format is not OutputFormat.JSON:
            is_plain = self._out.format is OutputFormat.PLAIN
            self._out.item(interval, format_interval(interval, plain=is_plain))
            if is_plain:  # Scripts rely on the rows, so the remarks go to standard error.
                for remark in interval_remarks(interval):
                    self._out.note(remark)


@command("bench", needs=Capability.BENCH, unless="target", ignore_broken_pipe=True)
def bench(
    run: Invocation,
    *,
    what: BenchOptions,
    compare: Annotated[
        bool,
        "Measure availability, latency and stale reads with the usual R, W and modes, side by "
        "side, under a light load. Combines only with --time and --dc.",
    ] = False,
    clients: Annotated[int, "C", "Number of client processes.", Between(1, 256)] = 1,
    yardstick: Annotated[
        bool, "Also measure plain TCP round trips between two local processes, as a baseline."
    ] = False,
    keep: Annotated[
        bool, "Keep the benchmark keys instead of deleting them after the run."
    ] = False,
    cleanup: Annotated[
        bool,
        "Delete the keys left by earlier benchmarks, then exit. Only the running benchmarks of "
        "this KVCTL_HOME are recognized and spared; any other loses its keys.",
    ] = False,
    run_id: Annotated[
        str | None, "ID", "Limit --cleanup to the run whose keys start with `bench/ID/`."
    ] = None,
    target: Target = "",
    r: ReadQuorum = None,
    w: WriteQuorum = None,
    at: DcOptions,
) -> ExitCode:
    """Measure throughput and latency, verifying every read.

    The keys start with `bench/`, and are deleted afterward. Each error is `rejected` (the request
    had no effect), `indeterminate` (its outcome is unknown) or `wrong` (the value is incorrect, or
    staler than the quorums permit). After any error, the exit code is 1. Ctrl-C stops the run
    early, and prints the results so far.

    See `kvctl help benchmarks` for the quorums, --compare, the schedule, --verify and the cleanup.

    Examples:
      kvctl bench                                    write for 10 seconds
      kvctl bench --workload get --time 5s
      kvctl bench --compare                          see what each R and W costs
      kvctl bench --rate 500 --time 1m               apply a steady load
      kvctl bench --rate 300 --interval 1s           watch the effect of a fault
      kvctl bench --clients 2 --in-flight 128 --yardstick -o json
      kvctl bench --cleanup                          delete earlier runs' keys
      kvctl bench --target redis://localhost:6379    run the same load on Redis
    """
    local_store = run.engine if not target and isinstance(run.engine, LocalStore) else None
    if cleanup:
        _clean_up(run, target, at, None if run_id is None else parse_run_id(run_id))
        return ExitCode.DONE
    options, cluster = WorkloadOptions(**asdict(what)), "" if target else run.engine.name
    default_timeout_s = EXTERNAL_TIMEOUT_S if target or local_store else run.request_timeout_s
    timeout_s = run.options.timeout or default_timeout_s
    order = WorkerConfig(options, cluster, target, timeout_s, at.dc, at.level, r, w)
    if compare:
        return _compare(run, order)
    if local_store is not None:
        order = _for_local_store(run, local_store, order)
    elif cluster and (r, w) != (None, None):
        order = _with_request_quorums(run, order, at)
    older_keys = None if target or local_store else predict_older_keys(run.engine, order)
    if cluster and isinstance(run.engine, SimulatedStore):
        report = run.engine.bench(order, clients=clients, baseline=yardstick, keep=keep)
        return _print_report(run, report, what.rate, older_keys)
    may_be_stale = not (target or local_store) and _lacks_overlap(run, order.options)
    _announce_preload(run, options, clients)
    with interrupt_on_termination():
        report = _measure(run, order, clients=clients, baseline=yardstick, keep=keep)
        return _print_report(run, report, what.rate, older_keys, may_be_stale=may_be_stale)


def _measure(
    run: Invocation, order: WorkerConfig, *, clients: int, baseline: bool, keep: bool
) -> BenchReport:
    """Run the benchmark, printing each interval and publishing it for the dashboard."""
    with _publishing(run, order.target) as publisher:
        report = run_bench(
            order,
            clients=clients,
            baseline=baseline,
            keep=keep,
            on_interval=_IntervalPrinter(run.out),
            publisher=publisher,
        )
    if publisher is not None and publisher.problem:
        run.out.warn(f"the dashboard lacks some of this run's figures: {publisher.problem}")
    return report


@validates(bench)
def _validate(run: Invocation, compare: bool, cleanup: bool, run_id: str | None) -> None:
    for param in load_commands(__name__)["bench"].parameters if compare else ():
        if run.raw_values(param.name) and param.name not in _COMPARE_PARAMETERS:
            raise InvalidRequestError(
                f"--compare cannot be used with {param}",
                hint="omit one of them; --compare chooses its own workload and quorums",
            )
    if run_id is not None and not cleanup:
        raise InvalidRequestError("--run-id requires --cleanup", hint="add --cleanup")


@prechecks(bench)
def _precheck(what: BenchOptions, cleanup: bool, run_id: str | None) -> None:
    if run_id is not None:
        parse_run_id(run_id)
    if not cleanup:  # The default for --in-flight depends on the store, but is never too large.
        replace(WorkloadOptions(**asdict(what)), in_flight=what.in_flight or 1).validate()


def _compare(run: Invocation, config: WorkerConfig) -> ExitCode:
    """Measure the rows of a dry run. Only a wrong response is an error."""
    if isinstance(run.engine, LocalStore | SimulatedStore):
        raise run.engine.unsupported("comparing quorums", "--compare")
    replace(config.options, in_flight=1).validate()
    with run.connect_builtin(DcOptions(dc=config.dc)) as client:
        ring = PartitionedRing.from_description(run.engine.config, fetch_description(client))
        if client.is_linearizable(KEY_PREFIX):
            raise InvalidRequestError(
                "the benchmark's keys are linearizable, so R and W do not apply to them",
                hint="omit --compare, or use a cluster in which they are not",
            )
    status = run.engine.status(timeout_s=STATUS_TIMEOUT_S)
    assessment = assess_status(status, run.engine.config, ring.active)
    assert assessment.model is not None, "the ring is known"
    with interrupt_on_termination():
        with Progress("", total=config.options.seconds, enabled=not run.out.quiet) as progress:
            show = partial(progress.show, "comparing quorums")
            result = run_comparison(config, assessment.model, show)
        document = ComparisonDocument(
            quorums=result.quorums, caveats=assessment.caveats, cleanup_error=result.cleanup_error
        )
        print_comparison(run.out, document)
        if wrong := sum(row.wrong for row in result.quorums):
            responses = pluralize(wrong, "response was", "responses were")
            run.out.warn(f"{responses} incorrect, or staler than the quorums permit")
        _report_cleanup(run, result)
    return ExitCode.NO if wrong else ExitCode.DONE


def _publishing(run: Invocation, target: str) -> AbstractContextManager[LoadPublisher | None]:
    """Return a publisher for the built-in engine, which is the only one with a load chart."""
    if target or isinstance(run.engine, LocalStore | SimulatedStore):
        return nullcontext()
    return LoadPublisher(run.builtin().directory.client_load_path, "bench")


def _print_report(
    run: Invocation,
    report: BenchReport,
    rate: int,
    older_keys: OlderKeys | None,
    *,
    may_be_stale: bool = False,
) -> ExitCode:
    report.older_keys_unreadable = older_keys.unreadable if older_keys else None
    _print_summary(run, report)
    if older_keys:
        _warn_about_older_keys(run, older_keys)
    if may_be_stale:
        run.out.note_if_table(
            Advice(
                "R + W <= N permits stale reads, but a client that reads its own writes rarely "
                "sees one; run {} to measure them",
                ("bench", "--compare"),
            )
        )
    _warn_about_data(run, report)
    _warn_about_rate(run, report, rate)
    return _conclude(run, report)


def _print_summary(run: Invocation, report: BenchReport) -> None:
    document = report.to_json()
    totals = document | {"intervals": None}
    metrics = totals | {"cleanup_error": None}  # A warning has the message.
    cells = {
        name: _format_metric(run, value) for name, value in metrics.items() if value is not None
    }
    if report.older_keys_unreadable and run.out.format is OutputFormat.TABLE:
        cells["older_keys_unreadable"] = format_share(report.older_keys_unreadable)
    if report.intervals and run.out.format is OutputFormat.TABLE:
        run.out.line("")
    run.out.result(document, Table(("METRIC", ">VALUE"), list(cells.items())), items=[totals])


def _clean_up(run: Invocation, target: str, at: DcOptions, run_id: int | None) -> None:
    def warn(runs: list[str]) -> None:
        prefixes = summarize_list([f"{KEY_PREFIX}{name}/" for name in runs])
        run.out.warn(f"kept the keys under {prefixes}, which a running benchmark is using")

    with connect(run, target, at) as client, _publishing(run, target):
        removed = remove_keys(client, run_id, check_values=True, on_running=warn)
    if run.out.format is OutputFormat.TABLE and run.out.is_terminal:
        run.out.note(_cleanup_message(removed))
    else:
        run.out.action_result({"removed": removed}, Table((">REMOVED",), [(str(removed),)]))


def _for_local_store(run: Invocation, store: LocalStore, config: WorkerConfig) -> WorkerConfig:
    """Return `config` with the address and defaults of a store that kvctl runs."""
    config = store.bench_config(config)
    run.out.note("local nodes are tuned to start quickly, so the results do not predict production")
    return config


def _with_request_quorums(run: Invocation, config: WorkerConfig, at: DcOptions) -> WorkerConfig:
    """Return `config` with its R and W as options of each request to the built-in engine.

    Raises `InvalidRequestError` if the nodes would reject those requests.
    """
    if isinstance(run.engine, SimulatedStore):
        raise run.engine.unsupported("`bench` with -r or -w")
    with run.connect_builtin(at, r=config.r, w=config.w) as client:
        n = client.describe().quorum.n
        is_linearizable = client.is_linearizable(KEY_PREFIX)
    r, w = (None if size is None else quorum_size(size, n) for size in (config.r, config.w))
    if is_linearizable and min(r or n, w or n) < majority(n):
        raise InvalidRequestError(
            f"the benchmark's keys are linearizable, so -r and -w must be at least {majority(n)}",
            hint="omit the option",
        )
    return replace(config, options=replace(config.options, r=r, w=w))


def _announce_preload(run: Invocation, options: WorkloadOptions, clients: int) -> None:
    """Note that `--rate` does not limit the preload, if there are more keys than the rate."""
    keys = options.keys * clients
    if options.preloads and 0 < options.rate < keys:
        run.out.note(
            f"preloading {keys:,} keys at full speed before --rate applies; "
            "use --keys to write fewer"
        )


def _warn_about_older_keys(run: Invocation, older_keys: OlderKeys) -> None:
    bound = "" if older_keys.is_exact else "at least "
    run.out.warn(
        "the benchmark used only keys that it wrote after the fault; gets fail for "
        f"{bound}{format_share(older_keys.unreadable)} of older keys",
        hint="to measure those failures, start the benchmark first, and then inject the fault",
    )


def _lacks_overlap(run: Invocation, options: WorkloadOptions) -> bool:
    """Return whether a read quorum can miss a write quorum of the benchmark's keys."""
    config, quorum = run.engine.config, run.engine.config.quorum
    is_linearizable = KEY_PREFIX.startswith(tuple(config.linearizable))
    return not is_linearizable and (options.r or quorum.r) + (options.w or quorum.w) <= quorum.n


def _warn_about_data(run: Invocation, report: BenchReport) -> None:
    for sample in report.error_samples:
        run.out.warn(sample)
    if report.wrong:  # Failed requests may have taken all the samples.
        run.out.warn(pluralize(report.wrong, "wrong response"))
    if report.lost:
        run.out.warn(
            f"{pluralize(report.lost, 'key')} lost, including {report.lost_example}: no replica "
            "has the last acknowledged write"
        )
    if report.unchecked:
        run.out.warn(
            f"could not check {pluralize(report.unchecked, 'key')}: {report.unchecked_reason}"
        )


def _warn_about_rate(run: Invocation, report: BenchReport, rate: int) -> None:
    if report.missed:
        run.out.warn(
            f"the percentiles omit {pluralize(report.missed, 'scheduled request')} that never "
            "completed, so they understate the latency"
        )
    # At a low rate, the measurement can end just before each client's next request is due, so allow
    # one more request per client.
    completed = report.ops + report.errors + report.clients
    if completed < _RATE_SHARE_MIN * rate * report.sending_s:
        run.out.warn(
            f"reached only {report.ops_per_s:.0f} of the {rate} requests per second",
            hint="unless the store stalled, lower --rate, or raise --in-flight or --clients",
        )


def _conclude(run: Invocation, report: BenchReport) -> ExitCode:
    """Return the exit code, which depends only on the measurement, or raise its interrupt."""
    _report_cleanup(run, report)
    if report.errors or report.lost or report.unreadable:
        return ExitCode.NO
    return ExitCode.UNDECIDED if report.unchecked else ExitCode.DONE


def _report_cleanup(run: Invocation, report: BenchReport | Comparison) -> None:
    """Say what became of the keys, and raise the interrupt that ended the run, if one did."""
    cleanup = run.suggest("bench", options=["--cleanup", "--run-id", f"{report.run_id:x}"])
    cleanup = tuple(word for word in cleanup if word != "--compare")
    if report.interrupted:
        keys_left = Advice(
            "the benchmark keys are still in the store; run {} to delete them", cleanup
        )
        run.out.note(Advice.join("interrupted", keys_left))
        raise KeyboardInterrupt
    if report.cleanup_error is not None:
        run.out.warn(
            f"benchmark keys may still be in the store: {report.cleanup_error}",
            hint=Advice("when the store has recovered, run {} to delete them", cleanup),
        )
    if report.removed:
        run.out.note_if_table(_cleanup_message(report.removed))


def _cleanup_message(keys: int) -> str:
    return f"deleted {pluralize(keys, 'benchmark key')}" if keys else "no benchmark keys to delete"


def _format_metric(run: Invocation, value: Any) -> str:
    if isinstance(value, float) and value < 100:
        return f"{value:.3g}"
    return run.out.format_count(round(value)) if isinstance(value, int | float) else str(value)
