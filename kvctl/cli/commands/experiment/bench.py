"""`kvctl bench`: measure a cluster, verify every answer, and compare with a bare echo."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from msgspec import Struct
from msgspec.structs import asdict

from kvctl.cli.commands.data.records.moving import connect
from kvctl.cli.invocation import Invocation, command
from kvctl.cli.options import At, ReadQuorum, Target, WriteQuorum
from kvctl.cli.parameters import Between, Seconds
from kvctl.errors import ExitCode
from kvctl.experiments.bench.bench import BenchReport, remove_keys, run_bench
from kvctl.experiments.bench.worker import WorkerOrder
from kvctl.experiments.bench.workload import WorkloadOptions
from kvctl.output.terminal.output import Table
from kvctl_node.errors import InvalidRequestError


class Measured(Struct, frozen=True):
    """What is measured, and how long."""

    workload: Annotated[Literal["put", "get", "mixed"], "What to do."] = "put"
    put_kind: Annotated[
        Literal["overwrite", "blind"], "--put", "Puts supersede what is there, or join it."
    ] = "overwrite"
    in_flight: Annotated[
        int, "D", "Requests each client has under way (default: 256 in all).", Between(1, 4096)
    ] = 0
    seconds: Annotated[Seconds, "--time", "How long to measure."] = Seconds(10)
    value_bytes: Annotated[int, "--value-size", "B", "Bytes of each value.", Between(0)] = 100
    keys: Annotated[int, "K", "How many different keys.", Between(1)] = 10_000


@command("bench", goes_on=True)
def bench(
    run: Invocation,
    *,
    what: Measured,
    clients: Annotated[int, "C", "Client processes.", Between(1, 256)] = 1,
    yardstick: Annotated[bool, "Also measure a bare echo between two processes here."] = False,
    keep: Annotated[bool, "Leave the keys in the store (default: delete them)."] = False,
    cleanup: Annotated[bool, "Measure nothing; delete the keys of all earlier runs."] = False,
    target: Target = "",
    r: ReadQuorum = None,
    w: WriteQuorum = None,
    at: At,
) -> ExitCode:
    """Measure throughput and latency, verifying every read.

    A closed loop: each client keeps so many requests under way. Every answer is checked; one that
    is wrong or older than what was acknowledged counts as an error, and the exit code is 1. Ctrl-C
    ends it early, with what was measured so far.

    Examples:
      kvctl bench                                    puts for ten seconds
      kvctl bench --workload get --time 5s
      kvctl bench --clients 2 --in-flight 128 --yardstick -o json
      kvctl bench --cleanup                          only remove what earlier ones left
      kvctl bench --target redis://localhost:6379    another store under the same load
    """
    if not target and (r, w) != (None, None):
        raise InvalidRequestError(
            "-r and -w are for --target.", hint="`kvctl config set r=2` changes a cluster."
        )
    if cleanup:
        with connect(run, target, at) as client:
            removed = remove_keys(client)
        run.out.done({"removed": removed}, Table((">REMOVED",), [(str(removed),)]))
        return ExitCode.DONE
    options, cluster = WorkloadOptions(**asdict(what)), "" if target else run.open_cluster()[0].name
    order = WorkerOrder(options, cluster, target, run.request_timeout_s, at.dc, at.level, r, w)
    return _tell(run, run_bench(order, clients=clients, yardstick=yardstick, keep=keep))


def _tell(run: Invocation, report: BenchReport) -> ExitCode:
    """Print the figures, and then raise what has ended the run early."""
    figures = report.to_json()
    rows = [(name, _figure(value)) for name, value in figures.items() if value is not None]
    run.out.result(figures, Table(("FIGURE", ">VALUE"), rows))
    for sample in report.error_samples:
        run.out.warn(sample)
    if report.interrupted:
        run.out.note("interrupted: its keys are still there; kvctl bench --cleanup deletes them.")
        raise KeyboardInterrupt
    if report.failure is not None:
        run.out.note("its keys are still there; kvctl bench --cleanup deletes them.")
        raise report.failure
    if report.removed:
        run.out.told(f"its {report.removed:,} keys are deleted.")
    return ExitCode.NO if report.errors else ExitCode.DONE


def _figure(value: Any) -> str:
    if isinstance(value, float):
        return f"{value:,.0f}" if value >= 1000 else f"{value:.3g}"
    return f"{value:,}" if isinstance(value, int) else str(value)
