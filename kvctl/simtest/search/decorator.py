"""The `simulate` decorator, which repeats a test under many schedules and judges its failures."""

from __future__ import annotations

import math
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Literal

from msgspec.structs import replace

from kvctl.client.async_client import simulated_connect_async
from kvctl.client.client import simulated_connect
from kvctl.cluster.argument_types import with_checked_arguments
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.errors import SimulationError
from kvctl.simtest.adapters.asgi import simulated_asgi
from kvctl.simtest.adapters.traced_async_client import TracedAsyncClient
from kvctl.simtest.faults.kinds import NODE_FAULTS, Kind, check_server_faults, parse_kinds
from kvctl.simtest.faults.random_schedule import RandomSchedule, SearchPlan
from kvctl.simtest.faults.schedule import Schedule, parse_schedule
from kvctl.simtest.faults.step_log import StepLog
from kvctl.simtest.notes import publish_coverage, publish_note
from kvctl.simtest.redis.earlier_threads import EarlierThreads
from kvctl.simtest.redis.server_choice import ServeRedis, fakeredis_problem, simulated_redis
from kvctl.simtest.runs.execution import execute
from kvctl.simtest.runs.run import ClusterNeededError, Limits, Run, actor_of, current_actor
from kvctl.simtest.runtime.clocks import simulated_clocks
from kvctl.simtest.runtime.delegation import context_sender
from kvctl.simtest.runtime.finalizers import finalize_garbage, manual_collections
from kvctl.simtest.runtime.locks import await_real_threads
from kvctl.simtest.runtime.network_guard import NetworkPolicy, guard_network, reject_network_only
from kvctl.simtest.runtime.patches import simulated_stdlib
from kvctl.simtest.runtime.process_ids import simulated_process_ids
from kvctl.simtest.runtime.signals import simulated_signals
from kvctl.simtest.runtime.threads import simulated_threads
from kvctl.simtest.search.excuses import describe, has_crashed, has_outage
from kvctl.simtest.search.replay_check import (
    WarmUps,
    describe_changed_id,
    difference,
    keyless_requests,
)
from kvctl.simtest.search.report import report
from kvctl.simtest.search.runners import failing_subtests, is_failure, output_marker, wrap_test
from kvctl.simtest.search.shrinking import reruns, shrink, symptom
from kvctl.simtest.search.simulation import Simulation, complete
from kvctl.simtest.search.systematic import SystematicSearch
from kvctl.simtest.search.vacuous_pass import Evidence
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError

__tracebackhide__ = True

overrides: ContextVar[Mapping[str, int]] = ContextVar("overrides")
"""The values of `runs` and `seed` from pytest's command line."""
WARM_UPS_MAX = 3
_NO_PAUSES_HINT = 'to disable pauses, list the `faults` without "app-pause"'
_PID_HINT = "hint: the functions share `os.getpid()`; if they must not, pass `separate_pids=True`"
_CLEANUP_NOTE = (
    "\n  The search stopped here, because that run left state behind; reset it at the start of the "
    "test."
)
_SILENCING_HINT = "\n  To accept it and silence this note, pass notes=False"


@with_checked_arguments
def simulate(
    test: Callable[..., object] | None = None,
    /,
    *,
    nodes: int = 3,
    replicas: int | None = None,
    r: Quorum | None = None,
    w: Quorum | None = None,
    mode: str | None = None,
    linearizable: Sequence[str] = (),
    faults: Sequence[str] | None = None,
    redis: bool | Literal["gateway"] = False,
    network: NetworkPolicy | None = None,
    separate_pids: bool = False,
    runs: int = 200,
    seed: int = 0,
    replay: str | None = None,
    timeout_s: float | None = None,
    steps_max: int = 10_000,
    stall_s: float = 10.0,
    pause_s_max: float | None = None,
    notes: bool = True,
) -> Callable[..., Any]:
    """Decorate a test so that it runs many times on a simulated cluster, under random faults.

    The test receives a `Simulation` as its parameter `sim`, or else as its first one. If a run
    fails, the test raises that run's exception with a timeline (see `kvctl help simulate`).
    `nodes`, `replicas`, `r`, `w`, `mode` and `linearizable` are as in `Cluster`.

    Args:
        test: The test, if the decorator is used without parentheses.
        faults: The kinds of fault to inject, out of `"lost-request"`, `"lost-reply"`,
            `"node-crash"`, `"partition"`, `"app-pause"`, `"app-crash"` and, with `redis`,
            `"outage"`, `"redis-restart"` and `"redis-failover"`. The default is all but the last
            two. A failure that needs an outage is then only a note, unless a function's error
            handling crashes.
        redis: Connect redis-py to a simulated Redis server, or with `"gateway"`, to the cluster's
            Redis gateway. By default, nodes then do not fail, and `network` is `"deny"`.
        network: What to do about real network I/O: `"deny"` it, `"allow"` it, or by default,
            `"warn"` once, and fail if the test makes no simulated request.
        separate_pids: Give each function its own `os.getpid()`.
        runs: The number of random runs. Up to half as many systematic runs follow, each with one
            fault at a write.
        seed: The seed from which all runs are derived.
        replay: A run to execute before the search, from the last line of a report.
        timeout_s: The limit on a run's simulated time, not counting injected pauses. By default,
            it is 600, and time in which the cluster is idle does not count either.
        steps_max: The limit on the requests and sleeps of one function.
        stall_s: The limit on the real time between two requests or sleeps.
        pause_s_max: The limit on each pause. By default, a pause can outlast a TTL of up to 300,
            but a failure is only a note if the test relies on that key.
        notes: Report notes, such as a failure that needs an outage. The search is the same.

    Raises:
        `InvalidRequestError`: An argument is invalid.
        `ConfigError`: The cluster's settings are invalid.
    """
    limits = Limits(timeout_s, steps_max, stall_s)
    _check_range(runs=runs, pause_s_max=pause_s_max, **limits._asdict())
    prefixes = [linearizable] if isinstance(linearizable, str) else linearizable
    default_prefixes = [""] if redis else []  # The empty prefix makes every key linearizable.
    options = UpOptions(nodes, replicas, r, w, mode, linearizable=prefixes or default_prefixes)
    config = _cluster_config(options)
    kinds = parse_kinds(faults, has_redis=bool(redis))
    pinned = None if replay is None else parse_schedule(replay, config.names)
    possible = {*kinds, *(fault.kind for fault in (pinned.faults if pinned else ()))}
    has_node_faults = not possible.isdisjoint(NODE_FAULTS)
    excuses_outages = faults is None and not (pinned and has_outage(pinned))
    relied_on_s = None if pause_s_max else math.inf  # See `Expiries`.

    def search_on(test: Callable[[Simulation], object], name: str, gateway_reason: str) -> None:
        check_server_faults(possible, has_redis=bool(redis), gateway_reason=gateway_reason)
        server = partial(simulated_redis, gateway_reason, has_node_faults=has_node_faults)
        with (
            server() if redis else nullcontext() as serve_redis,
            _patched(network or ("deny" if redis else "warn"), stall_s, bool(redis)) as hooks,
        ):
            budget = {"runs": runs, "seed": seed, **overrides.get({})}
            cluster = None if redis and not gateway_reason else config
            policy = separate_pids, excuses_outages, relied_on_s
            searcher = Search(test, cluster, limits, *hooks, serve_redis, *policy)
            with searcher.publishing_notes(name, is_wanted=notes):
                searcher.explore(kinds, pause_s_max or math.inf, pinned, **budget)

    def search(test: Callable[[Simulation], object], name: str) -> None:
        if current_actor.get() is not None:
            raise SimulationError("a simulated test cannot call another one")
        try:
            return search_on(test, name, _gateway_reason(redis, prefixes, has_node_faults))
        except ClusterNeededError as needed:
            reason = needed.message
        return search_on(test, name, reason)

    return partial(wrap_test, search=search) if test is None else wrap_test(test, search)


@contextmanager
def _patched(
    network: NetworkPolicy, stall_s: float, has_redis: bool
) -> Iterator[tuple[Callable[[], None], Callable[[], None], Callable[[str], None], EarlierThreads]]:
    """Patch the process. Yield the fields of `Search` from `collect_garbage` on."""
    earlier_threads = EarlierThreads(network, stall_s)
    with (
        simulated_stdlib(),
        guard_network(network, has_redis=has_redis),
        failing_subtests(),
        simulated_clocks() as reset_clocks,
        simulated_asgi(),
        simulated_threads(),
        earlier_threads.guarding(),
        simulated_signals(),
        simulated_process_ids(),
        output_marker() as mark_output,
        manual_collections() as collect_garbage,
    ):
        yield collect_garbage, reset_clocks, mark_output, earlier_threads


def _gateway_reason(redis: bool | str, linearizable: Sequence[str], has_node_faults: bool) -> str:
    """Return why a test cannot use the complete Redis server, or "" if it can."""
    if redis == "gateway" or linearizable:
        return "the test sets " + ("`linearizable`" if linearizable else '`redis="gateway"`')
    if has_node_faults:
        return "the test has node faults"
    return fakeredis_problem() if redis else ""


def _check_range(**arguments: float | None) -> None:
    for name, value in arguments.items():
        if value is not None and not 0 < value <= 10**9:
            raise InvalidRequestError(
                f"`{name}` must be positive and at most 1e9, not {value}",
                hint=_NO_PAUSES_HINT if name == "pause_s_max" else "",
            )


def _cluster_config(options: UpOptions) -> ClusterConfig:
    config, _ = new_config("simulated", options)
    # A cluster with few token ranges starts and repairs faster.
    return replace(config, cluster_id="simulated", partitions=2 << len(config.nodes).bit_length())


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
    _id_note: str = field(default="", init=False)
    """The note that time-ordered IDs differ between a run and its replay, if they do."""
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
            self._id_note = ""
            raise
        finally:
            for note in filter(None, (*self._notes.values(), self._id_note)):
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
            self._evidence.check_faults(busy_threads)
            coverage += self._evidence.describe_unstruck()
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
                self._id_note = self._id_note or describe_changed_id(run, again)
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
