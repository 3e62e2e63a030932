"""The search, which repeats a test under many schedules and judges its failures."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from functools import partial

from kvctl.client.async_client import simulated_connect_async
from kvctl.client.client import simulated_connect
from kvctl.extensions.simulate.adapters.traced_async_client import TracedAsyncClient
from kvctl.extensions.simulate.faults.kinds import Kind
from kvctl.extensions.simulate.faults.random_schedule import RandomSchedule, SearchPlan
from kvctl.extensions.simulate.faults.schedule import Schedule
from kvctl.extensions.simulate.faults.step_log import StepLog
from kvctl.extensions.simulate.notes import publish_coverage, publish_note
from kvctl.extensions.simulate.redis.earlier_threads import EarlierThreads
from kvctl.extensions.simulate.redis.server_choice import ServeRedis
from kvctl.extensions.simulate.redis.setup_writes import setup_keys
from kvctl.extensions.simulate.runs.execution import execute
from kvctl.extensions.simulate.runs.run import ClusterNeededError, Limits, Run, actor_of
from kvctl.extensions.simulate.runtime.delegation import context_sender
from kvctl.extensions.simulate.runtime.finalizers import finalize_garbage
from kvctl.extensions.simulate.runtime.locks import await_real_threads
from kvctl.extensions.simulate.runtime.network_guard import reject_network_only
from kvctl.extensions.simulate.search.excuses import describe, has_crashed, has_outage
from kvctl.extensions.simulate.search.missing_setup import describe_missing_setup
from kvctl.extensions.simulate.search.replay_check import (
    WarmUps,
    describe_changed_id,
    difference,
    keyless_requests,
)
from kvctl.extensions.simulate.search.report import report
from kvctl.extensions.simulate.search.runners import is_failure
from kvctl.extensions.simulate.search.shrinking import reruns, shrink, symptom
from kvctl.extensions.simulate.search.simulation import Simulation, complete
from kvctl.extensions.simulate.search.systematic import SystematicSearch
from kvctl.extensions.simulate.search.vacuous_pass import Evidence
from kvctl_node.config import ClusterConfig

__tracebackhide__ = True

WARM_UPS_MAX = 3
_PID_HINT = "hint: the functions share `os.getpid()`; if they must not, pass `separate_pids=True`"
_CLEANUP_NOTE = (
    "\n  The search stopped here, because that run left state behind; reset it at the start of the "
    "test."
)
_SILENCING_HINT = "\n  To accept it and silence this note, pass notes=False"


class _SearchStopped(Exception):
    """A run has left state behind that would break the later runs."""


@dataclass
class Search:
    """The runs of one test."""

    test: Callable[[Simulation], object]
    config: ClusterConfig | None
    limits: Limits
    collect_garbage: Callable[[], None]
    reset_clocks: Callable[[], None]
    mark_output: Callable[[str], None]
    earlier_threads: EarlierThreads
    serve_redis: ServeRedis | None
    has_separate_pids: bool
    excuses_outages: bool
    relied_on_s: float | None
    """The earliest expiry of a key that the test is known to rely on, as in `Expiries`."""
    _notes: dict[tuple[object, bool], str] = field(default_factory=dict, init=False)
    """The excused failures, by their symptom and whether they need an expiry."""
    _caveats: dict[str, str] = field(default_factory=dict, init=False)
    """The notes that are not about a failure, by topic."""
    _setup_keys: dict[bytes, str] = field(default_factory=setup_keys, init=False)
    _warm_ups: WarmUps = field(default_factory=WarmUps, init=False)
    _cold_failure: BaseException | None = field(default=None, init=False)
    """A failure during a warm-up. It cannot be replayed, so any other failure is preferred."""
    _last_passed: Schedule | None = field(default=None, init=False)
    _evidence: Evidence = field(default_factory=Evidence, init=False)
    _reported_escapes: set[str] = field(default_factory=set, init=False)

    @contextmanager
    def publishing_notes(self, test_name: str, *, is_wanted: bool) -> Iterator[None]:
        """Publish the notes when the search ends, unless it starts again on a cluster.

        A note that says that the search stopped early is published even if notes are not wanted.
        """
        try:
            yield
        except ClusterNeededError:
            self._notes.clear()
            self._caveats.clear()
            raise
        finally:
            for note in (*self._notes.values(), *self._caveats.values()):
                if note.endswith(_CLEANUP_NOTE):
                    publish_note(test_name, note)
                elif is_wanted:
                    publish_note(test_name, note + _SILENCING_HINT)

    def explore(
        self,
        kinds: Sequence[Kind],
        pause_s_max: float,
        pinned: Schedule | None,
        *,
        runs: int,
        seed: int,
    ) -> None:
        """Execute the runs, and raise the exception of the first one that fails."""
        if pinned is not None:
            self._replay(pinned)
        plan = SearchPlan(seed, kinds, self.config.names if self.config else (), pause_s_max)
        try:
            baseline, log = self._try_random(plan, 1, runs)
            for number in range(2, runs + 1):
                self._try_random(plan, number, runs)
            coverage = self._search_systematically(plan, runs, baseline, log)
        except _SearchStopped:
            coverage = "the search stopped early; see its note"
        if self._cold_failure:
            raise self._cold_failure
        self._warm_ups.check()
        busy_threads = self.earlier_threads.finish()
        self._evidence.check(runs, has_redis=self.serve_redis is not None)
        if kinds:
            if note := self._evidence.check_faults(busy_threads):
                self._caveats["requests"] = note
            coverage += self._evidence.describe_fault_exempt_requests()
        publish_coverage(coverage)

    def _try_random(self, plan: SearchPlan, number: int, runs: int) -> tuple[Schedule, StepLog]:
        """Execute one random run, and return its schedule and steps. The first has no faults."""
        schedule = RandomSchedule(plan, number)
        run = self._try(schedule, plan, f"{number} of {runs}", always_replays=number == 1)
        if not run.failure:
            plan.learn(schedule, number)
        if number == 1:
            for actor in run.actors:
                plan.steps[actor.process.number] += actor.steps
        return run.schedule, run.step_log

    def _search_systematically(
        self, plan: SearchPlan, runs: int, baseline: Schedule, log: StepLog
    ) -> str:
        """Try single faults at the writes of a run without faults. Return what was covered."""
        search = SystematicSearch(baseline, log, plan.kinds, runs)
        for number, schedule in enumerate(search.schedules, 1):
            label = f"{number} of {len(search.schedules)} in the systematic search"
            search.record(schedule, self._try(schedule, plan, label).step_log)
        return search.describe_coverage()

    def _try(
        self, schedule: Schedule, plan: SearchPlan, number: str, *, always_replays: bool = False
    ) -> Run:
        """Execute one schedule. Raise the exception of a failure, unless it is only a note."""
        run = first = self._execute(schedule)
        if run.failure and self._may_excuse_outage(run) and self._has_skipped_cleanup():
            self._note(run, plan, number, has_expiry=False)
            self._notes[symptom(run), False] += _CLEANUP_NOTE
            raise _SearchStopped
        if run.failure or always_replays:
            run = self._check_replay(run)
        if run.failure:
            self._judge(run, plan, number)
            return run
        self._last_passed = run.schedule
        if first.failure and self._may_excuse_outage(first):
            self._note(first, plan, number, has_expiry=False)
        elif first.failure:
            self._cold_failure = report(first, f"Run {number}", in_full=False)
        self._evidence.record_outcomes(run)
        return run

    def _has_skipped_cleanup(self) -> bool:
        """Return whether a failed run has left state behind that would break the later runs.

        To find out, repeat the last run that passed.
        """
        passed = self._last_passed
        if passed is None:
            return False
        return self._execute(passed.with_faults(passed.faults)).failure is not None

    def _judge(self, run: Run, plan: SearchPlan, number: str) -> None:
        """Shrink a failed run, and raise its exception unless the failure is only a note."""
        if self._may_excuse_outage(run):
            faults = [fault for fault in run.schedule.faults if fault.kind is not Kind.OUTAGE]
            attempts = reruns(run, faults, self._execute)
            if without_outages := next((rerun for rerun in attempts if rerun.failure), None):
                run = without_outages
            elif (symptom(run), False) in self._notes:
                return  # This failure already has a note, so it need not be shrunk again.
        run = shrink(run, self._execute)
        has_expiry = self._spare_relied_on_key(run)
        if has_expiry or self._may_excuse_outage(run):
            self._note(run, plan, number, has_expiry=has_expiry)
            return
        # Withdraw any earlier note about this failure, which turns out not to need an outage.
        self._notes.pop((symptom(run), False), None)
        needs_separate_pids = self._passes_with_separate_pids(run)
        self.mark_output(number)
        self._check_replay(run)
        error = report(run, f"Run {number}", in_full=False)
        if needs_separate_pids:
            error.add_note(_PID_HINT)
        raise error

    def _may_excuse_outage(self, run: Run) -> bool:
        return self.excuses_outages and has_outage(run.schedule) and not has_crashed(run)

    def _note(self, run: Run, plan: SearchPlan, number: str, *, has_expiry: bool) -> None:
        unlisted = plan.kinds if self._may_excuse_outage(run) else ()
        note = describe(run, f"Run {number}", unlisted=unlisted, has_expiry=has_expiry)
        self._notes.setdefault((symptom(run), has_expiry), note)

    def _passes_with_separate_pids(self, run: Run) -> bool:
        readers = {actor.process for actor in run.actors if actor.process.has_read_shared_pid}
        if len(readers) < 2:
            return False
        schedule = run.schedule.with_faults(run.schedule.faults)
        return self._execute(schedule, separate_pids=True).failure is None

    def _replay(self, pinned: Schedule) -> None:
        run = self._execute(pinned)
        if not run.failure and keyless_requests(run):  # The reported run followed any warm-up.
            run = self._execute(pinned)
        if run.failure:
            raise report(run, "The replayed run", in_full=True)

    def _execute(self, schedule: Schedule, *, separate_pids: bool = False) -> Run:
        self.collect_garbage()
        self.reset_clocks()
        separate_pids |= self.has_separate_pids
        run = Run(
            self.config, self.limits, schedule, self.relied_on_s, has_separate_pids=separate_pids
        )
        self.earlier_threads.run = run
        self._run_test(run)
        self.earlier_threads.check()
        if run.failure and isinstance(run.failure.error, ClusterNeededError):
            raise run.failure.error
        if run.failure and not is_failure(run.failure.error):
            raise run.failure.error
        self._report_escapes(run)
        self._warm_ups.observe(run)
        self._caveats = run.notes | self._caveats
        if note := describe_missing_setup(run, self._setup_keys):
            self._caveats.setdefault("setup", note)
        return run

    def _run_test(self, run: Run) -> None:
        sim = Simulation(run, has_redis=self.serve_redis is not None)

        def prepare_thread() -> None:
            context_sender.set(actor_of(run).task.name)
            simulated_connect.set(sim.client)
            simulated_connect_async.set(partial(TracedAsyncClient, run))

        def test() -> None:
            complete(run.actors[0], self.test(sim))
            finalize_garbage(run)

        run.prepare_thread, run.await_real_threads = prepare_thread, await_real_threads
        with self.serve_redis(run) if self.serve_redis else nullcontext():
            execute(run, test)

    def _report_escapes(self, run: Run) -> None:
        """Warn outside the run, where the application cannot catch a warning that is an error."""
        self._evidence.record_requests(run)
        if not self._evidence.has_requests:
            reject_network_only(run)
        for kind, (message, hint, line) in run.escapes.items():
            if kind not in self._reported_escapes:
                self._reported_escapes.add(kind)
                warnings.warn_explicit(f"{message}\nhint: {hint}", RuntimeWarning, *line)

    def _check_replay(self, run: Run) -> Run:
        """Return the run, or its replay after a warm-up. Raise if they differ otherwise."""
        for _ in range(WARM_UPS_MAX + 1):
            again = self._execute(run.schedule.with_faults(run.schedule.faults))
            if (error := difference(run, again)) is None:
                if note := describe_changed_id(run, again):
                    self._caveats.setdefault("ids", note)
                return run
            if not self._warm_ups.accept(run, again):
                break
            run = again
        assert error is not None
        raise error

    def _spare_relied_on_key(self, run: Run) -> bool:
        """Return whether a run failed only because the test assumes that a key does not expire.

        That is the case if the control run (see `Control`) fails too. The pauses of later runs then
        spare the key.
        """
        controls = run.expiries.controls
        if self.relied_on_s is None or not controls or run.expiries.has_outlasted_explicit_lease:
            return False
        moved = {control.pause for control in controls}
        faults = [control.earlier_pause for control in controls]
        faults += [fault for fault in run.schedule.faults if fault not in moved]
        if self._execute(run.schedule.with_faults(faults)).failure is None:
            return False
        self.relied_on_s = min(self.relied_on_s, max(control.expiry_s for control in controls))
        return True
