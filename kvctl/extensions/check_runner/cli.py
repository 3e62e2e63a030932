"""`kvctl check`: test whether a store upholds its consistency guarantees.

The exit code is the verdict: 0 for valid, 1 for invalid and 7 for unknown. The first Ctrl-C stops
the workload and still produces a verdict. A second Ctrl-C aborts the check, as do SIGTERM and
SIGHUP. An aborted check heals its faults and deletes its keys. The verdict is printed and saved
before the keys are deleted, so that interrupting the cleanup cannot lose it.
"""

import signal
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from operator import itemgetter
from pathlib import Path
from random import SystemRandom
from shlex import quote
from types import FrameType
from typing import Annotated, Any

from msgspec import Struct
from msgspec.structs import asdict

from kvctl.cli.context import Invocation
from kvctl.cli.options import (
    Level,
    Mode,
    ReadQuorum,
    Target,
    WriteQuorum,
    check_directory_path,
    check_mutually_exclusive,
    complete_from,
)
from kvctl.cli.parameters import Between, Names, Seconds
from kvctl.cli.parsing import group_parameters
from kvctl.cli.registration import command, prechecks, validates
from kvctl.cluster.processes.foreground import interrupt_on_termination
from kvctl.engine.capabilities import Capability
from kvctl.errors import ExitCode
from kvctl.extensions.check import History, Result, Verdict
from kvctl.extensions.check import check as check_history
from kvctl.extensions.check.guarantees import GUARANTEES, Guarantee
from kvctl.extensions.check.history.formats import read_content
from kvctl.extensions.check.verdict import (
    build_verdict,
    fault_errors,
    result_labels,
    summary_lines,
    tolerated_note,
    unknown_reasons,
)
from kvctl.extensions.check_runner.artifacts import RunDirectory
from kvctl.extensions.check_runner.options import DEFAULT_NODES, Plan, default_workload
from kvctl.extensions.check_runner.run_phases import TrialProgress
from kvctl.extensions.check_runner.runner import checked_run
from kvctl.extensions.check_runner.workloads import WORKLOADS, get_workload
from kvctl.extensions.targets.fault_schedule import FAULT_CHOICES, FaultKind, parse_fault_kinds
from kvctl.extensions.targets.target import EVENTUAL_GUARANTEES
from kvctl.terminal.output import Columns, OutputFormat, Table
from kvctl.terminal.progress import Progress
from kvctl.terminal.streams import open_stdin
from kvctl.text.install_hints import extra_hint
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError

PROGRESS_INTERVAL_S = 2.0
"""The time between progress updates. Counting violations takes CPU time from the clients."""
EXIT_CODES = {
    Result.VALID: ExitCode.DONE,
    Result.INVALID: ExitCode.NO,
    Result.UNKNOWN: ExitCode.UNDECIDED,
}
STDIN = Path("-")
DEFAULT_FAULTS = ("kill", "partition")
"""Default faults for a temporary cluster. An existing store gets faults only on request."""


class NewRunOptions(Struct, frozen=True):
    """Options that apply only to a new run. A recorded run uses its saved settings."""

    faults: Annotated[
        Names,
        "LIST",
        "Faults to inject: kill, pause, restart, partition, link, clock, disk, topology, or none "
        "(default: kill,partition on a temporary cluster, or every kind with --linearizable; none "
        "with -c or --target).",
        complete_from(FAULT_CHOICES),
    ] = ()
    linearizable: Annotated[
        bool,
        "Test linearizable keys and require linearizability. With -c, the cluster must have a "
        "linearizable prefix.",
    ] = False
    nodes: Annotated[
        int, "-n", "--nodes", "Number of nodes in the temporary cluster.", Between(1, 64)
    ] = DEFAULT_NODES
    mode: Annotated[
        Mode | None,
        "Quorum mode: `sloppy` counts fallback nodes toward W, and toward R if they have the key, "
        "while `strict` counts only primary replicas.",
    ] = None
    r: ReadQuorum = None
    w: WriteQuorum = None
    clients: Annotated[int, "C", "Number of concurrent clients.", Between(1, 256)] = 8
    rate_hz: Annotated[
        float, "--rate", "HZ", "Maximum operations per second across all clients.", Between(0)
    ] = 0.0
    own_keys: Annotated[bool, "Give each client its own key."] = False
    seconds: Annotated[Seconds, "--time", "Duration of the workload."] = Seconds(60)
    seed: Annotated[int | None, "S", "Random seed for the workload and the fault schedule."] = None
    target: Target = ""
    level: Annotated[
        Level | None,
        "Consistency level to use instead of -r and -w when the store is Cassandra: `local` for "
        "LOCAL_QUORUM, `quorum` for QUORUM, or `each` for EACH_QUORUM.",
    ] = None


@command("check", ignore_broken_pipe=True)
def check(
    run: Invocation,
    workload: Annotated[
        str | None,
        "[WORKLOAD]",
        "Workload to run: register, recreate, siblings, set, cart, counter, append, cas, "
        "crdt-counter or crdt-set (default: register, or cas with --linearizable).",
        complete_from(WORKLOADS),
    ] = None,
    *,
    new: NewRunOptions,
    demand: Annotated[
        Names,
        "LIST",
        "Guarantees that must hold for the check to pass (default: all that the store offers).",
        complete_from(GUARANTEES),
    ] = (),
    out: Annotated[
        Path | None, "DIR", "Directory for the history, verdict and HTML report."
    ] = None,
    edn: Annotated[bool, "Also write the history as EDN for Jepsen's tools."] = False,
    replay: Annotated[
        Path | None, "DIR", "Repeat the run saved in DIR with the same seed and options."
    ] = None,
    analyse: Annotated[
        Path | None, "DIR", "Recheck the history saved in DIR without running a workload."
    ] = None,
    import_: Annotated[
        Path | None, "JSON or EDN history file to check, or - for standard input."
    ] = None,
) -> ExitCode:
    """Test a store's consistency guarantees under injected faults.

    Runs concurrent clients while injecting faults, records every operation, and checks the history
    against the guarantees that the store offers. The test runs on a temporary cluster unless you
    pass -c or --target. The exit code is 0 if all required guarantees held, 1 if one was violated,
    and 7 if the run was inconclusive. Press Ctrl-C to stop the workload early and get a verdict.

    Examples:
      kvctl check                                        node kills and partitions
      kvctl check set --faults kill,pause,link --time 5m --out run1
      kvctl check --linearizable                         test compare-and-set
      kvctl check register --mode strict --faults none   check for stale reads
      kvctl check --target etcd://localhost:2379         run the same test on etcd
      kvctl check --target cassandra://localhost -r 1 -w 1
      kvctl check --replay run1                          rerun with the same seed
      kvctl check --analyse run1                         recheck a saved history
      kvctl check append --import history.edn --out r2   check a Jepsen history
    """
    if out is not None:
        check_directory_path(out, "pass a directory to --out; kvctl creates it if necessary")
    for recorded in filter(None, (replay, analyse)):
        check_directory_path(recorded, Advice("pass a directory created by {}", ("check", "--out")))
    if any((replay, analyse, import_)):
        _reject_changes(run, is_redefined=bool(replay and (workload or demand)))
    if analyse is not None or import_ is not None:
        return _check_recorded(run, analyse, import_, workload, demand, out, edn=edn)
    plan = RunDirectory(replay).read_plan() if replay else _build_plan(run, new, workload, demand)
    return _run(run, plan, out, edn=edn)


@validates(check)
def _validate(
    replay: Path | None, analyse: Path | None, import_: Path | None, out: Path | None, edn: bool
) -> None:
    check_mutually_exclusive(replay=replay, analyse=analyse, import_=import_)
    if edn and out is None and analyse is None:
        raise InvalidRequestError("--edn requires --out DIR")


@prechecks(check)
def _precheck(
    run: Invocation,
    workload: str | None,
    new: NewRunOptions,
    demand: Names,
    replay: Path | None,
    analyse: Path | None,
    import_: Path | None,
) -> None:
    if any((replay, analyse, import_)):
        _reject_changes(run, is_redefined=bool(replay and (workload or demand)))
    else:
        _build_plan(run, new, workload, demand)


def _reject_changes(run: Invocation, *, is_redefined: bool) -> None:
    """Raise `InvalidRequestError` if the options would change a recorded run."""
    has_new_options = any(run.raw_values(option.name) for option in group_parameters(NewRunOptions))
    if has_new_options or is_redefined:
        raise InvalidRequestError(
            "cannot change the workload, faults or other settings of a recorded run",
            hint="remove the extra options, or start a new run without --replay, --analyse "
            "or --import",
        )


def _build_plan(
    run: Invocation, new: NewRunOptions, workload: str | None, demand: tuple[str, ...]
) -> Plan:
    """Build the plan for a new run. Raises `InvalidRequestError` if the options conflict."""
    cluster, target = run.options.cluster, new.target
    if cluster is not None and target:
        raise InvalidRequestError("-c and --target cannot be used together")
    is_temporary = cluster is None and not target
    if not is_temporary and (run.raw_values("nodes") or new.mode):
        raise InvalidRequestError("--nodes and --mode cannot be used with -c or --target")
    # An engine without cluster-wide quorum settings takes them with each request.
    is_per_request = cluster is not None and Capability.BUILTIN not in run.engine.capabilities
    if cluster is not None and not is_per_request and (new.r, new.w) != (None, None):
        raise InvalidRequestError(
            "-r and -w cannot be used with -c",
            hint=Advice(
                "to change the quorums of a running cluster, use {}", ("config", "set", "r=2")
            ),
        )
    if not (target or is_per_request) and new.level is not None:
        raise InvalidRequestError("--level requires --target")
    if workload:
        get_workload(workload)  # Never announce an unknown name. It may be a URL with a password.
    default_faults = tuple(FaultKind) if new.linearizable else DEFAULT_FAULTS
    resolved: dict[str, Any] = {
        "workload": workload or default_workload(linearizable=new.linearizable),
        "seed": SystemRandom().getrandbits(32) if new.seed is None else new.seed,
        "faults": parse_fault_kinds(new.faults or (default_faults if is_temporary else ())),
    }
    return Plan(**asdict(new) | resolved, demand=demand)


def _run(run: Invocation, plan: Plan, out: Path | None, *, edn: bool) -> ExitCode:
    run.out.note(str(plan))
    progress = Progress("check", total=plan.seconds, enabled=not run.out.quiet)

    def on_progress(snapshot: TrialProgress, count_violations: Callable[[], int]) -> None:
        if progress.is_due(PROGRESS_INTERVAL_S):
            progress.show(
                f"{snapshot.phase}, {snapshot.remaining_s:.0f} s left | "
                f"{snapshot.operations:,} operations | "
                f"{snapshot.describe_faults()} | "
                f"violations: {count_violations()}",
                plan.seconds - snapshot.remaining_s,
            )

    with interrupt_on_termination(), GracefulInterrupt() as interrupt, ExitStack() as cleanup:
        with progress:
            is_temporary = run.options.cluster is None and not plan.target
            progress.show("starting a cluster" if is_temporary else "connecting", 0)
            running = checked_run(
                plan,
                cluster=run.options.cluster,
                out=out,
                on_progress=on_progress,
                should_stop_load=interrupt.should_stop,
                on_warning=run.out.warn,
            )
            checked = cleanup.enter_context(running)
        # Print the verdict before saving, so that a full disk or an interrupt cannot lose it.
        code = show_verdict(run, checked.history, checked.verdict)
        if checked.directory is not None:
            checked.write_history()
            path = quote(str(checked.directory.path))
            on_cluster = f" -c {run.options.cluster}" if run.options.cluster else ""
            commands = (f"kvctl check --replay {path}{on_cluster}", plan.command + on_cluster)
            directory, history = checked.directory, checked.history
            save_report(run, directory, history, checked.verdict, str(plan), commands)
            if edn:
                directory.write_edn(history)
    return code


class GracefulInterrupt:
    """A context manager that turns the first Ctrl-C into a request to stop the workload.

    `KeyboardInterrupt` is still raised for a second Ctrl-C, or if the workload has not started yet.
    """

    def __init__(self) -> None:
        self._has_started = False
        self._was_interrupted = False
        # If the parent process set SIGINT to be ignored, keep ignoring it.
        self._handles_sigint = signal.getsignal(signal.SIGINT) is signal.default_int_handler

    def __enter__(self) -> GracefulInterrupt:
        if self._handles_sigint:
            signal.signal(signal.SIGINT, self._on_interrupt)
        return self

    def __exit__(self, *exception: object) -> None:
        if self._handles_sigint:
            signal.signal(signal.SIGINT, signal.default_int_handler)

    def should_stop(self) -> bool:
        """Return True after Ctrl-C. The first call marks the start of the workload."""
        self._has_started = True
        return self._was_interrupted

    def _on_interrupt(self, number: int, frame: FrameType | None) -> None:
        if self._was_interrupted or not self._has_started:
            raise KeyboardInterrupt
        self._was_interrupted = True


# ------------------------------------------------------------------ recorded histories


def _check_recorded(
    run: Invocation,
    run_path: Path | None,
    file: Path | None,
    workload: str | None,
    demand: tuple[str, ...],
    out: Path | None,
    *,
    edn: bool,
) -> ExitCode:
    """Check the history of the saved run at `run_path`, or an imported history in `file`.

    By default, a saved run is checked against its original workload and guarantees, and its verdict
    and report files are rewritten. With `demand`, those files are left unchanged.
    """
    directory: RunDirectory | None = None
    required: Sequence[str] = demand
    if run_path is not None:
        directory = RunDirectory(run_path)
        plan, file = directory.read_plan(), directory.history_path
        workload, required = workload or plan.workload, demand or _required_by(plan, directory)
        title, commands = str(plan), [f"kvctl check --replay {quote(str(run_path))}", plan.command]
    else:
        assert file is not None
        workload = workload or default_workload(linearizable=False)
        source = "standard input" if file == STDIN else file.name
        title = f"{workload} workload, imported from {source}"
        # The report's command must work later, when the piped input is gone.
        saved = RunDirectory(out).history_path if file == STDIN and out is not None else file
        demanded = f" --demand {','.join(demand)}" if demand else ""
        commands = [f"kvctl check {workload} --import {quote(str(saved))}{demanded}"]
    history = _read_history(file)
    verdict = check_history(history, get_workload(workload).model, promised=required or None)
    if run_path is not None and not required:
        # The run was aborted before it saved its store's guarantees. Plain keys in kvctl may offer
        # only those of every store.
        offered = EVENTUAL_GUARANTEES
        if plan.target or plan.linearizable:
            offered |= verdict.promised
        verdict = build_verdict(history, verdict.findings, offered=offered)
    code = show_verdict(run, history, verdict)
    if out is not None:
        directory = RunDirectory(out)
        directory.create(None)
        directory.write_history(history)
    if directory is not None and (out is not None or not demand):
        save_report(run, directory, history, verdict, title, commands)
    if directory is not None and edn:
        directory.write_edn(history)
    return code


def _required_by(plan: Plan, directory: RunDirectory) -> Sequence[str]:
    """Return the guarantees that a saved run required, or none if they are unknown."""
    if not plan.demand:
        return directory.read_required_guarantees()
    return (*plan.demand, Guarantee.LINEARIZABILITY) if plan.linearizable else plan.demand


def _read_history(file: Path) -> History:
    if file != STDIN:
        return History.read(file)
    stream = open_stdin(
        "cannot read the history: standard input is a terminal",
        "pipe a history into the command, or pass a file to --import",
    )
    return History.parse(read_content(stream))


def show_verdict(run: Invocation, history: History, verdict: Verdict) -> ExitCode:
    """Print the verdict and return the matching exit code."""
    document = verdict.to_json()
    is_table = run.out.format is OutputFormat.TABLE
    labels = result_labels(verdict)
    columns: Columns = {
        "GUARANTEE": itemgetter("name"),
        "REQUIRED": lambda row: "yes" if row["promised"] else "no",
        "RESULT": lambda row: labels[row["name"]] if is_table else row["result"],
        ">CHECKED": lambda row: run.out.format_count(row["looked_at"]),
        ">VIOLATIONS": lambda row: run.out.format_count(row["violations"]),
    }
    run.out.result(document, Table.from_items(document["guarantees"], columns))
    if note := tolerated_note(verdict):
        run.out.note_if_table(f"note: {note}")
    for reason in unknown_reasons(verdict):
        run.out.note(f"note: {reason}")
    for line in summary_lines(verdict):
        run.out.note(line)
    for warning in fault_errors(history):
        run.out.warn(warning)
    return EXIT_CODES[verdict.result]


def save_report(
    run: Invocation,
    directory: RunDirectory,
    history: History,
    verdict: Verdict,
    title: str,
    commands: Sequence[str],
) -> None:
    """Save the verdict and, if its dependencies are installed, the HTML report."""
    if directory.write_verdict(history, verdict, title=title, commands=commands):
        run.out.note(f"wrote the report to {directory.report_path}")
    else:
        run.out.note(
            f"saved the history in {directory.path}; {extra_hint('report')} to enable HTML reports"
        )
