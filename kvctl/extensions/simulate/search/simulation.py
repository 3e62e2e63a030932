"""The `sim` object that a simulated test receives, and the outcomes of its functions."""

import asyncio
import inspect
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from kvctl.client.client import DEFAULT_TIMEOUT_S, Client
from kvctl.errors import ClusterUnreachableError, SimulationError
from kvctl.extensions.simulate.adapters.traced_async_client import TracedAsyncClient
from kvctl.extensions.simulate.adapters.traced_client import RunClient, TracedClient
from kvctl.extensions.simulate.faults.cluster import CONVERGENCE_TIMEOUT_S
from kvctl.extensions.simulate.faults.kinds import Action
from kvctl.extensions.simulate.faults.late_start import HURRIED_LATENCY_S, START_S_MAX
from kvctl.extensions.simulate.faults.schedule import LateStart
from kvctl.extensions.simulate.runs.process import Process
from kvctl.extensions.simulate.runs.run import Actor, Run, actor_of
from kvctl.extensions.simulate.runs.steps import inject_initial_fault, take_step
from kvctl.extensions.simulate.runtime.event_loop import SimulatedEventLoop
from kvctl.extensions.simulate.search.parameters import expects_client
from kvctl.extensions.simulate.timeline.summaries import short_repr
from kvctl_node.errors import IndeterminateError, UnavailableError

__tracebackhide__ = True

AVAILABILITY_ERRORS = (UnavailableError, IndeterminateError, ClusterUnreachableError)


@dataclass(frozen=True)
class RunOutcome:
    """How one function of `Simulation.run` ended."""

    value: Any = None
    """The function's return value, or None if it did not return."""
    error: BaseException | None = None
    """The `UnavailableError`, `IndeterminateError` or `ClusterUnreachableError` that it raised,
    or redis-py's equivalent."""
    crashed: bool = False
    """Whether the simulator crashed the function."""

    @property
    def ok(self) -> bool:
        """Whether the function returned."""
        return self.error is None and not self.crashed


class Simulation:
    """A new, empty simulated cluster, which `simulate` passes to each run of a test."""

    def __init__(self, run: Run, *, has_redis: bool = False) -> None:
        self._run, self._has_redis = run, has_redis

    def client(
        self,
        *,
        timeout_s: float = DEFAULT_TIMEOUT_S,
        dc: str | None = None,
        level: str | None = None,
        allow_stale: bool | None = None,
    ) -> Client:
        """Create a client to set up or check data. No faults occur outside `run`.

        The arguments are as in `connect`.
        """
        return TracedClient(
            self._run, timeout_s=timeout_s, dc=dc, level=level, allow_stale=allow_stale
        )

    def run(self, *functions: Callable[..., object]) -> list[RunOutcome]:
        """Run functions concurrently under faults, then heal the cluster and let it converge.

        An exception other than those of `RunOutcome.error` fails the test.

        Args:
            functions: Ordinary or `async def` functions. Each is passed its own `Client` or
                `AsyncClient` if its first parameter is required, defaults to None, or is named
                `client`. With `redis`, it must be required, or be `client=None`.

        Returns:
            The outcome of each function, in the same order.
        """
        run, caller = self._run, actor_of(self._run)
        if caller.process.number:
            caller.abort(SimulationError("`sim.run` cannot be called from one of its functions"))
        if not functions or not all(map(callable, functions)):
            hint = "pass each function without calling it, as in `sim.run(checkout, checkout)`"
            caller.abort(SimulationError("`sim.run` takes one or more functions", hint=hint))
        with take_step(caller, Action.START):
            self._converge()
            inject_initial_fault(run)
            first = len(run.actors)
            late_start = run.schedule.late_start_among(first, len(functions))
            if late_start and first <= late_start.function < first + len(functions):
                run.start_gate.close(late_start.steps)
            processes = []
            for name, function in zip(_names(functions), functions, strict=True):
                processes.append(Process(run.clock, len(run.actors), name, AVAILABILITY_ERRORS))
                run.spawn(name, partial(self._main, function, late_start), processes[-1])
            for process in processes:
                if not process.has_exited:
                    process.exited.wait(math.inf)
            self._converge()
        tasks = [process.tasks[0] for process in processes]
        return [RunOutcome(task.result, _ungroup(task.error), task.crashed) for task in tasks]

    def _main(self, function: Callable[..., object], late_start: LateStart | None) -> object:
        """Call a function, and wait for its threads unless it has failed the test."""
        run, actor = self._run, actor_of(self._run)
        if late_start and late_start.function == actor.number:
            actor.steps_early = run.start_gate.await_start()
            run.scheduler.sleep(HURRIED_LATENCY_S[1])  # Let the last of those requests arrive.
            actor.is_hurried = True
        else:
            run.scheduler.sleep(min(actor.draw_think_s(), START_S_MAX))
        try:
            result = self._call(actor, function)
        except SystemExit as exit_request:
            if exit_request.code not in (0, None):
                raise
            result = None
            run.record(actor.task.name, "exits with status 0")
        except Exception as error:
            if actor.tolerates(error):
                actor.process.join()
            if self._has_redis and isinstance(getattr(error, "obj", None), RunClient):
                error.add_note(
                    "hint: `sim.run` passes kvctl's client as the first argument; "
                    "use `functools.partial` to pass a Redis client instead"
                )
            raise
        actor.process.join()
        return result

    def _call(self, actor: Actor, function: Callable[..., object]) -> object:
        if not expects_client(function, has_redis=self._has_redis):
            result = function()
        elif _is_async(function):
            result = function(TracedAsyncClient(self._run))
        elif inspect.iscoroutine(result := function(self.client())):
            result.close()
            raise SimulationError(
                f"{actor.task.name} was passed a blocking client, but returned a coroutine",
                hint="define it with `async def`, or bind its arguments with `functools.partial`",
            )
        result = complete(actor, result)
        if result is not None and not actor.task.crashed:
            self._run.record(actor.task.name, f"returns {short_repr(result)}")
        return result

    def _converge(self) -> None:
        run = self._run
        run.restarts.end()
        run.drain_redis()
        if run.cluster is None:
            return
        left_s = run.deadline_s - run.clock.time_s
        run.deadline_s += 2 * CONVERGENCE_TIMEOUT_S
        if not run.cluster.converge(run.scheduler.sleep):
            hint = "this is a bug in kvctl; please report it with this test"
            actor_of(run).abort(SimulationError("the cluster did not converge", hint=hint))
        run.deadline_s = run.clock.time_s + left_s


def complete(actor: Actor, result: object) -> object:
    """Return a call's result, after running it if it is a coroutine. Reject a generator."""
    if inspect.iscoroutine(result):
        with asyncio.Runner(loop_factory=partial(SimulatedEventLoop, actor)) as runner:
            result = runner.run(result)
        return complete(actor, result)
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise SimulationError(
            "generator functions cannot be simulated",
            hint="pass a function that iterates over the generator",
        )
    return result


def _ungroup(error: BaseException | None) -> BaseException | None:
    """Return the first exception of a group, such as `asyncio.TaskGroup` raises."""
    return _ungroup(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error


def _is_async(function: Callable[..., object]) -> bool:
    if isinstance(function, partial):
        return _is_async(function.func)
    candidates = function, inspect.unwrap(function), type(function).__call__
    return any(map(inspect.iscoroutinefunction, candidates))


def _names(functions: Sequence[Callable[..., object]]) -> list[str]:
    """Return the functions' names. Duplicates get their position as a suffix."""
    targets = [item.func if isinstance(item, partial) else item for item in functions]
    names = [getattr(target, "__name__", type(target).__name__).strip("<>") for target in targets]
    return [
        f"{name}#{number}" if names.count(name) > 1 else name
        for number, name in enumerate(names, 1)
    ]
