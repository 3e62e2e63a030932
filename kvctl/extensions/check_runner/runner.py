"""The top level of a check: open the target, run a trial and compute the verdict."""

import logging
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.processes.temporary_home import TemporaryHome
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from kvctl.engine.up_options import UpOptions
from kvctl.errors import (
    ClusterNotFoundError,
    NodeStartError,
    OutputError,
    UndecidedError,
    WaitTimeoutError,
)
from kvctl.extensions.check.analyze import parse_guarantee, run_checkers
from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.check.history.history import History
from kvctl.extensions.check.history.recorder import HistoryRecorder
from kvctl.extensions.check.verdict import Result, Verdict, build_verdict
from kvctl.extensions.check_runner.artifacts import RunDirectory
from kvctl.extensions.check_runner.options import Plan
from kvctl.extensions.check_runner.run_phases import Trial, TrialProgress, select_workload
from kvctl.extensions.check_runner.workloads import get_workload
from kvctl.extensions.targets.native import KvctlTarget
from kvctl.extensions.targets.registry import open_target
from kvctl.extensions.targets.target import RequestOptions, Target, TargetSource
from kvctl.paths import home_directory
from kvctl.schemas.history import HistoryLine
from kvctl.text.store_url import parse_url
from kvctl_node.errors import InvalidRequestError

log = logging.getLogger(__name__)

REQUEST_TIMEOUT_S = 2.5
"""A timeout that gets past a paused server quickly but exceeds most servers' internal timeouts."""
STORE_TIMEOUTS_S = {"redis": 1.0, "etcd": 2.0}
"""Shorter timeouts for the stores that allow them."""
START_TIMEOUT_S = 120.0
"""The time limit for starting a cluster, generous because other tests may load the host."""
OnProgress = Callable[[TrialProgress, Callable[[], int]], None]
"""A callback that receives a run's progress and a function that counts the violations so far."""


class CheckedRun(NamedTuple):
    """The result of a check."""

    plan: Plan
    history: History
    verdict: Verdict
    directory: RunDirectory | None
    """The directory for the run's files, or None if the run is valid and none were requested."""
    is_recorded: bool
    """Whether the directory already contains the complete history."""

    def write_history(self) -> None:
        """Write the history unless the recorder already has. Raise `OutputError` on failure."""
        if self.directory is not None and not self.is_recorded:
            if not self.directory.path.exists():
                self.directory.create(self.plan)
            self.directory.write_history(self.history)


@contextmanager
def checked_run(
    plan: Plan,
    *,
    cluster: str | None = None,
    home: Path | None = None,
    out: Path | None = None,
    on_progress: OnProgress = lambda progress, violations: None,
    should_stop_load: Callable[[], bool] = lambda: False,
    on_warning: Callable[[str], None] = log.warning,
) -> Iterator[CheckedRun]:
    """Run `plan` against the named cluster, the plan's target URL, or a temporary cluster.

    An existing cluster or store is cleaned up when the block ends, so report the result inside it.

    `home` is the kvctl home directory and has the same default as in `kvctl.connect`.
    `should_stop_load` can end the workload early (see `Trial.run`). `on_warning` receives a message
    if the run's keys cannot be deleted from an existing cluster or store afterward.

    The files go to `out`. Without `out`, a directory under `checks` in the kvctl home is chosen
    only if the verdict is not valid. The caller writes any files that were not written during the
    run, so that a full disk cannot prevent a verdict.

    Raise `UndecidedError` if the temporary cluster fails to start, `InvalidRequestError` if the
    plan is invalid, and `OutputError` if `out` is not writable. Errors from the target propagate.
    """
    model = get_workload(plan.workload).model
    required = _demanded_guarantees(plan, model)
    always = frozenset({Guarantee.LINEARIZABILITY} if plan.linearizable else ())
    if plan.target:
        parse_url(plan.target)  # Never save an invalid URL, in which a password could be anywhere.
    directory = None if out is None else RunDirectory(out)
    if directory is not None:
        directory.create(plan)
    is_temporary = cluster is None and not plan.target
    with ExitStack() as cleanup:
        target = cleanup.enter_context(_open_target(plan, cluster, home))
        # Reject the plan before creating the history, which would keep a new run out of `out`.
        select_workload(plan, target)
        with closing(_open_recorder(directory)) as recorder:
            monitor = ViolationMonitor(recorder, model, required or target.guarantees)
            trial = Trial(plan, target, recorder)
            if not is_temporary:
                cleanup.callback(trial.clean_up, on_warning)
            trial.run(lambda progress: on_progress(progress, monitor.poll), should_stop_load)
        # The run may have found a guarantee untestable.
        offered = always if required else always | target.guarantees
        if is_temporary:
            cleanup.close()  # The nodes would take CPU time from the checkers.
        history = History(recorder.lines)
        verdict = build_verdict(
            history, run_checkers(history, model), demanded=required, offered=offered
        )
        is_recorded = directory is not None and recorder.failure is None
        if directory is None and verdict.result is not Result.VALID:
            directory = _new_directory(plan)
        yield CheckedRun(plan, history, verdict, directory, is_recorded)


def _demanded_guarantees(plan: Plan, model: str) -> frozenset[Guarantee]:
    """Parse the plan's demands. Raise `InvalidRequestError` if the run could not check one."""
    demanded = [parse_guarantee(name) for name in plan.demand]
    checkable = [finding.guarantee for finding in run_checkers(History([]), model)]
    for guarantee in demanded:
        if guarantee not in checkable:
            raise InvalidRequestError(
                f"the {plan.workload} workload cannot check {guarantee}",
                hint=f"demand only guarantees that it checks: {', '.join(checkable)}",
            )
    return frozenset(demanded)


@contextmanager
def _open_target(plan: Plan, cluster: str | None, home: Path | None) -> Iterator[Target]:
    options = RequestOptions(plan.r, plan.w, plan.level, timeout_s=REQUEST_TIMEOUT_S)
    if cluster is not None:
        with _open_cluster(plan, cluster, home, options) as running:
            yield running
        return
    if plan.target:
        timeout_s = STORE_TIMEOUTS_S.get(parse_url(plan.target).scheme, REQUEST_TIMEOUT_S)
        with closing(open_target(plan.target, options._replace(timeout_s=timeout_s))) as target:
            if target.connect_errors:  # The final reads need every server.
                raise target.connect_errors[0]
            target.require_monitoring()
            target.create_schema()
            yield target
        return
    with _temporary_cluster(plan) as engine:
        yield KvctlTarget(engine, is_temporary=True)


@contextmanager
def _temporary_cluster(plan: Plan) -> Iterator[BuiltinEngine]:
    home = TemporaryHome()
    engine = BuiltinEngine(EngineOptions("local", START_TIMEOUT_S, home=home.path))
    options = UpOptions(
        nodes=plan.nodes,
        r=plan.r,
        w=plan.w,
        mode=plan.mode,
        linearizable=("",) if plan.linearizable else (),
        ephemeral=True,
    )
    try:
        _start(engine, options)
        yield engine
    finally:
        try:
            with suppress(ClusterNotFoundError):  # never created
                engine.down(purge=True, grace_s=0.0)
        finally:
            home.remove()


def _start(engine: BuiltinEngine, options: UpOptions) -> None:
    try:
        engine.up(options)
    except (NodeStartError, WaitTimeoutError) as error:
        raise UndecidedError(
            f"the cluster failed to start, so nothing was checked: {error.message}",
            hint=error.advice,
        ) from error


@contextmanager
def _open_cluster(
    plan: Plan, cluster: str, home: Path | None, options: RequestOptions
) -> Iterator[Target]:
    with closing(open_engine(EngineOptions(cluster, home=home))) as engine:
        if isinstance(engine, BuiltinEngine):
            engine.reject_other_releases()  # The run could not undo its faults.
            running = KvctlTarget(engine, linearizable=plan.linearizable)
            running.check_health()
            yield running
        elif isinstance(engine, TargetSource):
            with closing(engine.check_target(options)) as target:
                target.create_schema()
                yield target
        else:
            raise engine.unsupported("consistency checks")


def _open_recorder(directory: RunDirectory | None) -> HistoryRecorder:
    if directory is None:
        return HistoryRecorder()
    try:
        return HistoryRecorder(directory.history_path)
    except OSError as error:
        raise OutputError(f"cannot write {directory.history_path}: {error.strerror}") from error


def _new_directory(plan: Plan) -> RunDirectory:
    """Choose an unused directory for the files of a run whose verdict is not valid."""
    checks = home_directory() / "checks"
    names = (f"{plan.workload}-{plan.seed}-{number}" for number in count(1))
    return RunDirectory(next(checks / name for name in names if not (checks / name).exists()))


LIVE_GUARANTEES = frozenset(
    {
        Guarantee.REFUSALS,
        Guarantee.RECENCY,
        Guarantee.READ_YOUR_WRITES,
        Guarantee.MONOTONIC_READS,
        Guarantee.SIBLINGS,
    }
)
"""The guarantees that can be checked mid-run, without final reads or a long search."""


class ViolationMonitor:
    """A running count of the violations of required guarantees.

    The monitor checks only `LIVE_GUARANTEES`, and only the keys used since the previous poll.
    Clients keep moving to new keys, so polling does not get slower during a run.
    """

    def __init__(
        self, recorder: HistoryRecorder, model: str, promised: Collection[Guarantee]
    ) -> None:
        self._recorder = recorder
        self._model = model
        self._promised = LIVE_GUARANTEES.intersection(promised)
        self._seen = 0
        self._by_key: dict[str | None, list[HistoryLine]] = {}
        self._violations: dict[str | None, int] = {}

    def poll(self) -> int:
        """Check the newly recorded lines, and return the number of violations so far."""
        new_lines = self._recorder.lines[self._seen :]
        self._seen += len(new_lines)
        for line in new_lines:
            if line.key is not None:
                self._by_key.setdefault(line.key, []).append(line)
        for key in {line.key for line in new_lines} - {None}:
            findings = run_checkers(History(self._by_key[key]), self._model, states_max=0)
            self._violations[key] = sum(
                finding.violated for finding in findings if finding.guarantee in self._promised
            )
        return sum(self._violations.values())
