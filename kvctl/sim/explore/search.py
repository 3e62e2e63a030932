"""The `simulate` decorator, which repeats a test under random schedules and shrinks a failure."""

from __future__ import annotations

import random
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from importlib.util import find_spec
from itertools import zip_longest
from typing import Any

from msgspec.structs import replace

from kvctl.check.shrink import minimize
from kvctl.client.async_client import simulated_connect_async
from kvctl.client.client import simulated_connect
from kvctl.cluster.argument_types import with_checked_arguments
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.errors import SimulationError
from kvctl.sim.explore.clocks import simulated_clocks
from kvctl.sim.explore.network_guard import NetworkPolicy, guard_network, reject_network_only
from kvctl.sim.explore.patches import simulated_stdlib
from kvctl.sim.explore.run import Limits, Run, current_actor
from kvctl.sim.explore.runners import failing_subtests, is_failure, output_marker, wrap_test
from kvctl.sim.explore.schedule import (
    Fault,
    Kind,
    RandomSchedule,
    Schedule,
    format_time,
    parse_kinds,
    parse_schedule,
)
from kvctl.sim.explore.simulation import Simulation, complete
from kvctl.sim.explore.timeline import is_application, render
from kvctl.sim.explore.traced_async_client import TracedAsyncClient
from kvctl.sim.hosts import WALL_START_MS
from kvctl.text.plural import pluralize
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError

__tracebackhide__ = True

overrides: ContextVar[Mapping[str, int]] = ContextVar("overrides")
"""The values of `runs` and `seed` from pytest's command line."""
_REDIS_FAULTS = (Kind.LOST_REQUEST, Kind.LOST_REPLY, Kind.APP_PAUSE, Kind.APP_CRASH)
"""The faults that the client of a single Redis server can suffer."""
ServeRedis = Callable[[Run], AbstractContextManager[object]]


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
    redis: bool = False,
    network: NetworkPolicy | None = None,
    runs: int = 200,
    seed: int = 0,
    replay: str | None = None,
    timeout_s: float | None = None,
    steps_max: int = 10_000,
    stall_s: float = 10.0,
) -> Callable[..., Any]:
    """Decorate a test so that it runs many times on a simulated cluster, under random faults.

    The test receives a `Simulation` as its parameter `sim`, or else as its first one. If a run
    fails, the test raises that run's exception with a timeline (see `kvctl help simulate`).
    `nodes`, `replicas`, `r`, `w`, `mode` and `linearizable` are as in `Cluster`.

    Args:
        test: The test, if the decorator is used without parentheses.
        faults: The kinds of fault to inject, out of `"lost-request"`, `"lost-reply"`,
            `"node-crash"`, `"partition"`, `"app-pause"` and `"app-crash"`. The default is all.
        redis: Connect redis-py to the simulated cluster. By default, all keys are then
            linearizable, nodes do not fail, and `network` is `"deny"` (see `kvctl help redis`).
        network: What to do about real network I/O: `"deny"` it, `"allow"` it, or by default,
            `"warn"` once, and fail if the test makes no simulated request.
        runs: The number of runs.
        seed: The seed from which all runs are derived.
        replay: A run to execute before the search, from the last line of a report.
        timeout_s: The limit on a run's simulated time, not counting injected pauses. By default,
            it is 600, and time in which the cluster is idle does not count either.
        steps_max: The limit on the requests and sleeps of one function.
        stall_s: The limit on the real time between two requests or sleeps.

    Raises:
        `InvalidRequestError`: An argument is invalid.
        `ConfigError`: The cluster's settings are invalid.
    """
    limits = Limits(timeout_s, steps_max, stall_s)
    _check_range(runs=runs, **limits._asdict())
    prefixes = [linearizable] if isinstance(linearizable, str) else linearizable
    prefixes = [""] if redis and not prefixes else prefixes
    config = _cluster_config(UpOptions(nodes, replicas, r, w, mode, linearizable=prefixes))
    kinds = parse_kinds(_REDIS_FAULTS if redis and faults is None else faults)
    pinned = None if replay is None else parse_schedule(replay, config.names)

    def search(test: Callable[[Simulation], object]) -> None:
        if current_actor.get() is not None:
            raise SimulationError("a simulated test cannot call another one")
        with (
            _simulated_redis(kinds) if redis else nullcontext() as serve_redis,
            simulated_stdlib(),
            guard_network(network or ("deny" if redis else "warn")),
            failing_subtests(),
            simulated_clocks() as reset_clocks,
            output_marker() as mark_output,
        ):
            budget = {"runs": runs, "seed": seed, **overrides.get({})}
            searcher = Search(test, config, limits, reset_clocks, mark_output, serve_redis)
            searcher.explore(kinds, pinned, **budget)

    return partial(wrap_test, search=search) if test is None else wrap_test(test, search)


@contextmanager
def _simulated_redis(kinds: Sequence[Kind]) -> Iterator[ServeRedis]:
    if find_spec("redis") is None:
        raise SimulationError("`redis=True` requires redis-py", hint="run `pip install redis`")
    from kvctl.sim.explore.redis_patches import SimulatedRedis  # noqa: PLC0415 - optional

    with SimulatedRedis(has_node_faults=not set(kinds) <= set(_REDIS_FAULTS)) as patches:
        yield patches.serve


def _check_range(**arguments: float | None) -> None:
    for name, value in arguments.items():
        if value is not None and not 0 < value <= 10**9:
            raise InvalidRequestError(f"`{name}` must be positive and at most 1e9, not {value}")


def _cluster_config(options: UpOptions) -> ClusterConfig:
    config, _ = new_config("simulated", options)
    # A cluster with few token ranges starts and repairs faster.
    return replace(config, cluster_id="simulated", partitions=2 << len(config.nodes).bit_length())


@dataclass
class Search:
    """The runs of one test."""

    test: Callable[[Simulation], object]
    config: ClusterConfig
    limits: Limits
    reset_clocks: Callable[[], None]
    mark_output: Callable[[str], None]
    serve_redis: ServeRedis | None
    _has_requests: bool = field(default=False, init=False)
    _reported_escapes: set[str] = field(default_factory=set, init=False)

    def explore(
        self, kinds: Sequence[Kind], pinned: Schedule | None, *, runs: int, seed: int
    ) -> None:
        """Execute the runs, and raise the exception of the first one that fails."""
        if pinned is not None and (run := self._execute(pinned)).failure:
            raise _report(run, "The replayed run", in_full=True)
        seeds = random.Random(f"runs {seed}")
        mean_length = 0.0
        returned: set[str] = set()
        errors: dict[str, BaseException] = {}
        times_s: list[float] = []
        for number in range(1, runs + 1):
            # The first run has no faults, and measures the test's length.
            enabled = kinds if number > 1 else ()
            schedule = RandomSchedule(
                seeds.getrandbits(32), enabled, self.config.names, mean_length, times_s
            )
            run = self._execute(schedule)
            if run.failure or number == 1:
                self._check_replay(run)
            if run.failure:
                run = self._shrink(run)
                self.mark_output(f"output of the reported run ({number} of {runs})")
                self._check_replay(run)
                raise _report(run, f"Run {number} of {runs}", in_full=False)
            if not schedule.faults:
                times_s = schedule.times_s
            mean_length += (schedule.length - mean_length) / number
            for task in (actor.task for actor in run.actors[1:] if not actor.task.crashed):
                if task.error is None:
                    returned.add(task.name)
                elif not schedule.faults:
                    errors[task.name] = task.error
        self._check_coverage(runs, returned, errors)

    def _check_coverage(
        self, runs: int, returned: set[str], errors: Mapping[str, BaseException]
    ) -> None:
        """Report a search that passed vacuously. `errors` are those of runs without faults."""
        if not returned:
            raise SimulationError(
                f"no function completed in {pluralize(runs, 'run')}, so the test checked nothing",
                hint="call `sim.run` with a function that can succeed on this cluster",
            ) from next(iter(errors.values()), None)
        if self.serve_redis and not self._has_requests:
            raise SimulationError(
                "the test sent no Redis command, so it checked nothing",
                hint="check that the test settings do not replace Redis with an in-memory backend",
            )
        for name in sorted(errors.keys() - returned):
            message = f"{name} never returned; even without faults, it raised {errors[name]!r}"
            warnings.warn(message, RuntimeWarning, stacklevel=1)

    def _execute(self, schedule: Schedule) -> Run:
        self.reset_clocks()
        run = Run(self.config, self.limits, schedule)

        def test() -> None:
            sim = Simulation(run)
            simulated_connect.set(sim.client)
            simulated_connect_async.set(partial(TracedAsyncClient, run))
            complete(run.actors[0], self.test(sim))

        with self.serve_redis(run) if self.serve_redis else nullcontext():
            run.execute(test)
        if run.failure and not is_failure(run.failure.error):
            raise run.failure.error
        self._report_escapes(run)
        return run

    def _report_escapes(self, run: Run) -> None:
        """Warn outside the run, where the application cannot catch a warning that is an error."""
        self._has_requests |= run.has_requests
        if not self._has_requests:
            reject_network_only(run)
        for kind, (message, hint, line) in run.escapes.items():
            if kind not in self._reported_escapes:
                self._reported_escapes.add(kind)
                warnings.warn_explicit(f"{message}\nhint: {hint}", RuntimeWarning, *line)

    def _check_replay(self, run: Run) -> None:
        """Raise `SimulationError` unless a second execution has the same timeline."""
        again = self._execute(run.schedule.with_faults(run.schedule.faults))
        for events in zip_longest(run.events, again.events):
            if events[0] == events[1]:
                continue
            failure = run.failure or again.failure
            if failure and isinstance(failure.error, SimulationError):
                raise failure.error
            first, second = (
                render([event], in_full=True)[0] if event else "  the test ends" for event in events
            )
            raise SimulationError(
                f"the test behaved differently on replay\n  first: {first}\n  replay:{second}",
                hint="create all state inside the test, because globals and fixtures outlive a "
                "run, and give any `random.Random` a seed",
            ) from (failure.error if failure else None)

    def _shrink(self, run: Run) -> Run:
        """Return a run that fails in the same way, with no unnecessary fault or start time."""
        smallest = run

        def still_fails(faults: Sequence[Fault]) -> bool:
            nonlocal smallest
            candidate = self._execute(run.schedule.with_faults(faults))
            if _symptom(candidate) == _symptom(run):
                smallest = candidate
            return smallest is candidate

        minimize(run.schedule.faults, still_fails)
        if smallest is not run:
            return self._shrink(smallest)
        if run.schedule.start_ms == WALL_START_MS:
            return run
        usual_start = self._execute(Schedule(run.schedule.seed, run.schedule.faults))
        return self._shrink(usual_start) if _symptom(usual_start) == _symptom(run) else run


def _symptom(run: Run) -> object:
    return run.failure and (type(run.failure.error), run.failure.location)


def _report(run: Run, title: str, *, in_full: bool) -> BaseException:
    """Return a run's exception, with the timeline as a note."""
    assert run.failure is not None
    error, count = run.failure.error, len(run.schedule.faults)
    is_usual_start = run.schedule.start_ms == WALL_START_MS
    start = "" if is_usual_start else f", starting at {format_time(run.started_ms)}"
    lines = [
        f"{title} failed with {pluralize(count, 'fault') if count else 'no faults'}{start}:",
        *render(run.events, in_full=in_full),
        f'To replay it in full, add to @kvctl.simulate: replay="{run.schedule}"',
    ]
    error.add_note("\n".join(lines[:-1] if in_full else lines))
    trace = error.__traceback__
    while trace and not is_application(trace.tb_frame.f_globals.get("__name__", "")):
        trace = trace.tb_next
    return error.with_traceback(trace or error.__traceback__)
