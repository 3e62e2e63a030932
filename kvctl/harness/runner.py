"""A whole check: a target, a trial, a verdict, and its files."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path
from typing import NamedTuple

from kvctl.check.analyze import check, guarantee_named
from kvctl.check.guarantees import Guarantee
from kvctl.check.history.history import History
from kvctl.check.history.operation import HistoryLine
from kvctl.check.history.recorder import Recorder
from kvctl.check.verdict import Result, Verdict
from kvctl.cluster.manager import ClusterManager
from kvctl.errors import NodeStartError, OutputError, UndecidedError, WaitTimeoutError
from kvctl.harness.artifacts import RunDirectory
from kvctl.harness.options import Plan
from kvctl.harness.phases import Moment, Trial
from kvctl.harness.workloads import workload_named
from kvctl.paths import home_directory
from kvctl.stores.native import KvctlCluster
from kvctl.stores.registry import target_at
from kvctl.stores.target import Asked, Target

log = logging.getLogger(__name__)

REQUEST_TIMEOUT_S = 2.5
"""Short, so that a client does not wait long for a paused server, and longer than most servers
themselves wait for others."""
START_S = 120.0
"""Time limit for starting a cluster; the machine may be busy with other tests."""
OnMoment = Callable[[Moment, Callable[[], int]], None]
"""Called with the progress of a run, and with a function that counts the violations so far."""


class CheckedRun(NamedTuple):
    """The result of a check."""

    plan: Plan
    history: History
    verdict: Verdict
    directory: RunDirectory | None
    """The directory of its files; None if the verdict is valid and no files were requested."""
    is_recorded: bool
    """Whether the directory already has the whole history."""

    def keep_history(self) -> None:
        """Write the history, unless that was done during the run. Raises `OutputError`."""
        if self.directory is not None and not self.is_recorded:
            if not self.directory.path.exists():
                self.directory.make(self.plan)
            self.directory.keep_history(self.history)


def run_check(
    plan: Plan,
    *,
    cluster: str | None = None,
    home: Path | None = None,
    out: Path | None = None,
    on_moment: OnMoment = lambda moment, violations: None,
    is_load_over: Callable[[], bool] = lambda: False,
    on_warning: Callable[[str], None] = log.warning,
) -> CheckedRun:
    """Test a running cluster, the target of the plan's URL, or a new cluster.

    `cluster`: its name; `home`: the home of kvctl, by default as for `kvctl.connect`;
    `is_load_over`: can end the load early, see `Trial.run`; `on_warning`: receives a message if
    the run's keys cannot be deleted from an existing cluster or store afterward.

    The files go to `out`. Without it they are kept only if the verdict is not valid, in `checks` in
    kvctl's home. The caller writes the files that were not written during the run, so that a full
    disk does not prevent a verdict. Raises `UndecidedError` if the new cluster does not start,
    `InvalidRequestError`, `OutputError`, and the errors of the target.
    """
    model = workload_named(plan.workload).model
    demanded = frozenset(guarantee_named(name) for name in plan.demand)
    directory = None if out is None else RunDirectory(out)
    if directory is not None:
        directory.make(plan)
    with _opened(plan, cluster, home) as target:
        with closing(_recorder(directory)) as recorder:
            watch = Watch(recorder, model, demanded or target.promised)
            trial = Trial(plan, target, recorder)
            try:
                trial.run(lambda moment: on_moment(moment, watch.look), is_load_over)
            finally:
                if cluster is not None or plan.target:
                    trial.delete_keys(on_warning)
        promised = demanded or target.promised  # the run may have shown one to be untestable
    history = History(recorder.lines)
    verdict = check(history, model, promised=promised)
    is_recorded = directory is not None and recorder.failure is None
    if directory is None and verdict.result is not Result.VALID:
        directory = _new_directory(plan)
    return CheckedRun(plan, history, verdict, directory, is_recorded)


@contextmanager
def _opened(plan: Plan, cluster: str | None, home: Path | None) -> Iterator[Target]:
    if cluster is not None:
        running = KvctlCluster(ClusterManager(name=cluster, home=home))
        running.check_answers()
        yield running
        return
    if plan.target:
        asked = Asked(plan.r, plan.w, plan.level, timeout_s=REQUEST_TIMEOUT_S)
        with closing(target_at(plan.target, asked)) as target:
            target.define()
            yield target
        return
    own = ClusterManager(nodes=plan.nodes, r=plan.r, w=plan.w, mode=plan.mode, timeout_s=START_S)
    try:
        own.start_all()
    except (NodeStartError, WaitTimeoutError) as error:
        raise UndecidedError(
            f"the cluster failed to start, so nothing was checked: {error.message}", hint=error.hint
        ) from error
    try:
        yield KvctlCluster(own)
    finally:
        own.remove()


def _recorder(directory: RunDirectory | None) -> Recorder:
    if directory is None:
        return Recorder()
    try:
        return Recorder(directory.history_path)
    except OSError as error:
        raise OutputError(f"cannot write {directory.history_path}: {error.strerror}") from error


def _new_directory(plan: Plan) -> RunDirectory:
    """A directory for a run that is not valid: its files are kept without a request."""
    checks = home_directory() / "checks"
    names = (f"{plan.workload}-{plan.seed}-{number}" for number in count(1))
    return RunDirectory(next(checks / name for name in names if not (checks / name).exists()))


AT_ANY_TIME = frozenset(
    {
        Guarantee.REFUSALS,
        Guarantee.RECENCY,
        Guarantee.READ_YOUR_WRITES,
        Guarantee.MONOTONIC_READS,
        Guarantee.SIBLINGS,
    }
)
"""Guarantees that need neither the final reads nor a long search."""


class Watch:
    """Counts the violations of promised guarantees during a run.

    It checks only guarantees that can be judged at any moment, and only keys that were used since
    the last check. Clients keep changing to new keys, so a check does not get slower during a run.
    """

    def __init__(self, recorder: Recorder, model: str, promised: Collection[Guarantee]) -> None:
        self._recorder = recorder
        self._model = model
        self._promised = AT_ANY_TIME.intersection(promised)
        self._seen = 0
        self._by_key: dict[str | None, list[HistoryLine]] = {}
        self._violations: dict[str | None, int] = {}

    def look(self) -> int:
        """The number of violations so far."""
        fresh = self._recorder.lines[self._seen :]
        self._seen += len(fresh)
        for line in fresh:
            if line.key is not None:
                self._by_key.setdefault(line.key, []).append(line)
        for key in {line.key for line in fresh} - {None}:
            verdict = check(
                History(self._by_key[key]), self._model, promised=self._promised, states_max=0
            )
            self._violations[key] = sum(
                finding.violated
                for finding in verdict.findings
                if finding.guarantee in self._promised
            )
        return sum(self._violations.values())
