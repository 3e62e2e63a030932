"""The search, which repeats a test under many schedules until a run fails."""

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from typing import NoReturn

from kvctl.client.async_client import simulated_connect_async
from kvctl.client.client import simulated_connect
from kvctl.extensions.simulate.adapters.traced_async_client import TracedAsyncClient
from kvctl.extensions.simulate.faults.kinds import Kind, supported_kinds
from kvctl.extensions.simulate.faults.random_schedule import RandomSchedule, SearchPlan
from kvctl.extensions.simulate.faults.schedule import Schedule
from kvctl.extensions.simulate.faults.step_log import StepLog
from kvctl.extensions.simulate.notes import Coverage, publish_coverage, publish_note
from kvctl.extensions.simulate.redis.earlier_threads import EarlierThreads
from kvctl.extensions.simulate.redis.server_choice import ServeRedis
from kvctl.extensions.simulate.redis.setup_writes import setup_keys
from kvctl.extensions.simulate.runs.execution import execute
from kvctl.extensions.simulate.runs.run import ClusterNeededError, Limits, Run, actor_of
from kvctl.extensions.simulate.runtime.delegation import context_sender
from kvctl.extensions.simulate.runtime.finalizers import finalize_garbage
from kvctl.extensions.simulate.runtime.locks import await_real_threads
from kvctl.extensions.simulate.search.missing_setup import check_setup
from kvctl.extensions.simulate.search.replay_check import (
    WarmUps,
    describe_changed_id,
    difference,
    keyless_requests,
)
from kvctl.extensions.simulate.search.report import report
from kvctl.extensions.simulate.search.runners import is_failure
from kvctl.extensions.simulate.search.shrinking import shrink
from kvctl.extensions.simulate.search.simulation import Simulation, complete
from kvctl.extensions.simulate.search.systematic import SystematicSearch
from kvctl.extensions.simulate.search.vacuous_pass import Evidence
from kvctl_node.config import ClusterConfig

__tracebackhide__ = True

WARM_UPS_MAX = 3
_PID_HINT = "hint: the functions share `os.getpid()`; if they must not, pass `separate_pids=True`"
_SILENCING_HINT = "\n  To accept it and silence this note, pass notes=False"
_UNTRIED_EXPIRY = "pauses that outlast keys other than leases"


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
    pause_s_max: float | None
    _notes: dict[str, str] = field(default_factory=dict, init=False)
    """The limits of the simulation that the runs have met, by topic."""
    _setup_keys: dict[bytes, str] = field(default_factory=setup_keys, init=False)
    _warm_ups: WarmUps = field(default_factory=WarmUps, init=False)
    _cold_failure: BaseException | None = field(default=None, init=False)
    """A failure during a warm-up. It cannot be replayed, so any other failure is preferred."""
    _evidence: Evidence = field(default_factory=Evidence, init=False)

    @contextmanager
    def publishing_notes(self, test_name: str) -> Iterator[None]:
        """Publish the notes when the search ends, unless it starts again on a cluster."""
        try:
            yield
        except ClusterNeededError:
            self._notes.clear()
            raise
        finally:
            for note in self._notes.values():
                publish_note(test_name, note + _SILENCING_HINT)

    def explore(
        self, kinds: Sequence[Kind], pinned: Schedule | None, *, runs: int, seed: int
    ) -> None:
        """Execute the runs, and raise the exception of the first one that fails."""
        if pinned is not None:
            self._replay(pinned)
        nodes = self.config.names if self.config else ()
        plan = SearchPlan(seed, kinds, nodes, self.pause_s_max or math.inf)
        baseline, log = self._try_random(plan, 1, runs)
        for number in range(2, runs + 1):
            self._try_random(plan, number, runs)
        coverage = self._search_systematically(plan, runs, baseline, log)
        if self._cold_failure:
            raise self._cold_failure
        self._warm_ups.check()
        busy_threads = self.earlier_threads.finish()
        has_redis = self.serve_redis is not None
        self._evidence.check_outcomes(runs, has_redis=has_redis)
        if kinds:
            self._evidence.check_faults(kinds, busy_threads)
            coverage += self._evidence.describe_fault_exempt_requests()
        supported = supported_kinds(len(nodes), has_redis=has_redis)
        untried = [str(kind) for kind in supported if kind not in self._evidence.injected]
        if self.pause_s_max is None and Kind.APP_PAUSE not in untried:
            untried.append(_UNTRIED_EXPIRY)
        publish_coverage(Coverage(coverage, untried))

    def _try_random(self, plan: SearchPlan, number: int, runs: int) -> tuple[Schedule, StepLog]:
        """Execute one random run, and return its schedule and steps. The first has no faults."""
        schedule = RandomSchedule(plan, number)
        run = self._try(schedule, f"{number} of {runs}", always_replays=number == 1)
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
            search.record(schedule, self._try(schedule, label).step_log)
        return search.describe_coverage()

    def _try(self, schedule: Schedule, number: str, *, always_replays: bool = False) -> Run:
        """Execute one schedule. Return the run if it passes, and otherwise raise its exception."""
        run = first = self._execute(schedule)
        if run.failure or always_replays:
            run = self._check_replay(run)
        if run.failure:
            self._fail(shrink(run, self._execute), number)
        if first.failure:
            self._cold_failure = report(first, f"Run {number}", in_full=False)
        self._evidence.record_outcomes(run)
        return run

    def _fail(self, run: Run, number: str) -> NoReturn:
        needs_separate_pids = self._passes_with_separate_pids(run)
        self.mark_output(number)
        self._check_replay(run)
        error = report(run, f"Run {number}", in_full=False)
        if needs_separate_pids:
            error.add_note(_PID_HINT)
        raise error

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
            self.config,
            self.limits,
            schedule,
            spares_keys=self.pause_s_max is None,
            has_separate_pids=separate_pids,
        )
        self.earlier_threads.run = run
        self._run_test(run)
        self.earlier_threads.check()
        if run.failure and isinstance(run.failure.error, ClusterNeededError):
            raise run.failure.error
        if run.failure and not is_failure(run.failure.error):
            raise run.failure.error
        check_setup(run, self._setup_keys)
        self._evidence.record_steps(run)
        self._warm_ups.observe(run)
        self._notes = run.notes | self._notes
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

    def _check_replay(self, run: Run) -> Run:
        """Return the run, or its replay after a warm-up. Raise if they differ otherwise."""
        for _ in range(WARM_UPS_MAX + 1):
            again = self._execute(run.schedule.with_faults(run.schedule.faults))
            if (error := difference(run, again)) is None:
                if note := describe_changed_id(run, again):
                    self._notes.setdefault("ids", note)
                return run
            if not self._warm_ups.accept(run, again):
                break
            run = again
        assert error is not None
        raise error
