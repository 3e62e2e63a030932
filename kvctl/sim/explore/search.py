"""The `simulate` decorator, which repeats a test under random schedules and shrinks a failure."""

from __future__ import annotations

import inspect
import random
import warnings
from collections.abc import Callable, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial, wraps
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
from kvctl.sim.explore.network_guard import NetworkPolicy, guard_network, reject_network_only
from kvctl.sim.explore.patches import simulated_stdlib
from kvctl.sim.explore.run import Limits, Run, current_actor
from kvctl.sim.explore.schedule import (
    Fault,
    Kind,
    RandomSchedule,
    Schedule,
    parse_kinds,
    parse_schedule,
)
from kvctl.sim.explore.simulation import Simulation, complete
from kvctl.sim.explore.timeline import is_application, render
from kvctl.sim.explore.traced_async_client import TracedAsyncClient
from kvctl.text.plural import pluralize
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError

__tracebackhide__ = True

overrides: ContextVar[Mapping[str, int]] = ContextVar("overrides")
"""The values of `runs` and `seed` from pytest's command line."""
_NOT_FAILURES = ("Skipped", "SkipTest", "XFailed", "Exit", "KeyboardInterrupt", "BdbQuit")
"""The exceptions with which a test runner or a debugger ends a test."""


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
    network: NetworkPolicy | None = None,
    runs: int = 200,
    seed: int = 0,
    replay: str | None = None,
    timeout_s: float = 600.0,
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
        network: What to do about real network I/O: `"deny"` it, `"allow"` it, or by default,
            `"warn"` once, and fail if the test makes no simulated request.
        runs: The number of runs.
        seed: The seed from which all runs are derived.
        replay: A run to execute before the search, from the last line of a report.
        timeout_s: The limit on a run's simulated time, not counting injected pauses.
        steps_max: The limit on the requests and sleeps of one function.
        stall_s: The limit on the real time between two requests or sleeps.

    Raises:
        `InvalidRequestError`: An argument is invalid.
        `ConfigError`: The cluster's settings are invalid.
    """
    limits = Limits(timeout_s, steps_max, stall_s)
    for name, value in {"runs": runs, **limits._asdict()}.items():
        if not 0 < value <= 10**9:
            raise InvalidRequestError(f"`{name}` must be positive and at most 1e9, not {value}")
    prefixes = [linearizable] if isinstance(linearizable, str) else linearizable
    options = UpOptions(nodes, replicas, r, w, mode, linearizable=prefixes)
    config, _ = new_config("simulated", options)
    # A cluster with few token ranges starts and repairs faster.
    config = replace(config, cluster_id="simulated", partitions=2 << nodes.bit_length())
    kinds = parse_kinds(faults)
    pinned = None if replay is None else parse_schedule(replay, config.names)

    def search(test: Callable[[Simulation], object]) -> None:
        if current_actor.get() is not None:
            raise SimulationError("a simulated test cannot call another one")
        with simulated_stdlib(), guard_network(network or "warn"):
            budget = {"runs": runs, "seed": seed, **overrides.get({})}
            Search(test, config, limits).explore(kinds, pinned, **budget)

    return partial(_wrap, search=search) if test is None else _wrap(test, search)


def _wrap(
    test: Callable[..., object], search: Callable[[Callable[[Simulation], object]], None]
) -> Callable[..., None]:
    """Return `test` without its `sim` parameter, so that pytest supplies only the others."""
    if not callable(test):
        raise InvalidRequestError("`simulate` takes keyword arguments, such as `nodes=3`")
    signature = inspect.signature(test)
    names = [name for name in signature.parameters if name not in ("self", "cls")]
    if not names:
        raise InvalidRequestError("a simulated test needs a parameter `sim`")
    name = "sim" if "sim" in names else names[0]
    others = [parameter for parameter in signature.parameters.values() if parameter.name != name]
    outer = signature.replace(parameters=others)

    @wraps(test)
    def wrapper(*arguments: Any, **options: Any) -> None:
        bound = signature.bind_partial()
        bound.arguments.update(outer.bind(*arguments, **options).arguments)

        def call(sim: Simulation) -> object:
            bound.arguments[name] = sim
            return test(*bound.args, **bound.kwargs)

        search(call)

    wrapper.__signature__ = outer  # type: ignore[attr-defined]
    return wrapper


@dataclass
class Search:
    """The runs of one test."""

    test: Callable[[Simulation], object]
    config: ClusterConfig
    limits: Limits
    _has_requests: bool = field(default=False, init=False)
    _reported_escapes: set[str] = field(default_factory=set, init=False)

    def explore(
        self, kinds: Sequence[Kind], pinned: Schedule | None, *, runs: int, seed: int
    ) -> None:
        """Execute the runs, and raise the exception of the first one that fails."""
        if pinned is not None and (run := self._execute(pinned)).failure:
            raise _report(run, "The replayed run", in_full=True)
        seeds = random.Random(f"runs {seed}")
        mean_length, has_completed = 0.0, False
        for number in range(1, runs + 1):
            # The first run has no faults, and measures the test's length.
            enabled = kinds if number > 1 else ()
            schedule = RandomSchedule(
                seeds.getrandbits(32), enabled, self.config.names, mean_length
            )
            run = self._execute(schedule)
            if run.failure or number == 1:
                self._check_replay(run)
            if run.failure:
                raise _report(self._shrink(run), f"Run {number} of {runs}", in_full=False)
            mean_length += (schedule.length - mean_length) / number
            tasks = [actor.task for actor in run.actors[1:]]
            has_completed |= any(task.error is None and not task.crashed for task in tasks)
        if not has_completed:
            raise SimulationError(
                f"no function completed in {pluralize(runs, 'run')}, so the test checked nothing",
                hint="call `sim.run` with a function that can succeed on this cluster",
            ) from next((task.error for task in tasks if task.error), None)

    def _execute(self, schedule: Schedule) -> Run:
        run = Run(self.config, self.limits, schedule)

        def test() -> None:
            sim = Simulation(run)
            simulated_connect.set(sim.client)
            simulated_connect_async.set(partial(TracedAsyncClient, run))
            complete(run.actors[0], self.test(sim))

        run.execute(test)
        if run.failure and type(run.failure.error).__name__ in _NOT_FAILURES:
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
        again = self._execute(Schedule(run.schedule.seed, run.schedule.faults))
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
        """Return a run that fails in the same way, and from which no fault can be removed."""
        smallest = run

        def still_fails(faults: Sequence[Fault]) -> bool:
            nonlocal smallest
            candidate = self._execute(Schedule(run.schedule.seed, faults))
            if _symptom(candidate) == _symptom(run):
                smallest = candidate
            return smallest is candidate

        minimize(run.schedule.faults, still_fails)
        return run if smallest is run else self._shrink(smallest)


def _symptom(run: Run) -> object:
    return run.failure and (type(run.failure.error), run.failure.location)


def _report(run: Run, title: str, *, in_full: bool) -> BaseException:
    """Return a run's exception, with the timeline as a note."""
    assert run.failure is not None
    error, count = run.failure.error, len(run.schedule.faults)
    lines = [
        f"{title} failed with {pluralize(count, 'fault') if count else 'no faults'}:",
        *render(run.events, in_full=in_full),
        f'To replay it in full, add to @kvctl.simulate: replay="{run.schedule}"',
    ]
    error.add_note("\n".join(lines[:-1] if in_full else lines))
    trace = error.__traceback__
    while trace and not is_application(trace.tb_frame.f_globals.get("__name__", "")):
        trace = trace.tb_next
    return error.with_traceback(trace or error.__traceback__)
