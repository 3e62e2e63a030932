"""The state of one execution of a test, and of its threads.

The test, each function of `sim.run` and each of their threads are *actors*. The first failure ends
the run.
"""

import random
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple, NoReturn

from kvctl.client.thread_slot import ThreadSlot
from kvctl.errors import SimulationError
from kvctl.extensions.simulate.faults.cluster import FaultyCluster
from kvctl.extensions.simulate.faults.expiries import Expiries
from kvctl.extensions.simulate.faults.kinds import Kind
from kvctl.extensions.simulate.faults.late_start import HURRIED_LATENCY_S, StartGate
from kvctl.extensions.simulate.faults.restarts import Restarts
from kvctl.extensions.simulate.faults.schedule import STARTUP_MS, Schedule
from kvctl.extensions.simulate.faults.step_log import StepLog
from kvctl.extensions.simulate.runs.process import Process
from kvctl.extensions.simulate.timeline.events import FAULT, Event
from kvctl.extensions.simulate.timeline.locations import locate_caller, locate_error
from kvctl.extensions.simulated_cluster.clock import SimulatedClock
from kvctl.extensions.simulated_cluster.driver import Driver, Scheduler
from kvctl.extensions.simulated_cluster.tasks import Task, TaskKilled
from kvctl_node.config import ClusterConfig

__tracebackhide__ = True

LATENCIES_S = ((0.0005, 0.002), (0.0005, 0.002), (0.0002, 0.01))
THINK_TIMES_S = (0.001, 0.01, 0.04)
"""Mean delays before a request. Short ones overlap requests, and long ones reorder them."""
DEFAULT_TIMEOUT_S = 600.0

current_actor: ThreadSlot[Actor] = ThreadSlot()


class Limits(NamedTuple):
    """The arguments of `simulate` that turn a hang into an error."""

    timeout_s: float | None
    steps_max: int
    stall_s: float


class Failure(NamedTuple):
    """The exception that ended a run, and the application's line and thread that caused it."""

    error: BaseException
    location: str
    actor: Actor


class ClusterNeededError(SimulationError):
    """A run without a cluster needs one, so the search must start again. The message says why."""


class Run:
    """The state of one run."""

    def __init__(
        self,
        config: ClusterConfig | None,
        limits: Limits,
        schedule: Schedule,
        *,
        spares_keys: bool,
        has_separate_pids: bool,
    ) -> None:
        """Without a `config`, the run has no cluster. `spares_keys` is as in `Expiries`."""
        self.limits, self.schedule, self.has_separate_pids = limits, schedule, has_separate_pids
        self.events: list[Event] = []
        self.step_log = StepLog()
        self.restarts = Restarts(self.events, self.record)
        self.actors: list[Actor] = []
        self.clients: list[object] = []
        """Kept alive, or the garbage collector would end their open steps at arbitrary times."""
        self.failure: Failure | None = None
        self.injected: set[Kind] = set()
        self.notes: dict[str, str] = {}
        """The limits of the simulation that the run has met, by topic."""
        self.has_requests = self.has_function_requests = self.has_read_wall_clock = False
        self.fault_exempt_requests = 0
        """The number of requests that the test's own threads have sent during `sim.run`."""
        self.outside_thread = ""
        """The first thread outside the functions that seems to have sent a request for them."""
        self.pauses = 0
        """The number of functions that are paused now."""
        self.prepare_thread: Callable[[], None] = lambda: None
        self.drain_redis: Callable[[], None] = lambda: None
        """Waits for the Redis commands in flight."""
        self.is_redis_outage: Callable[[BaseException], bool] = lambda _: False
        self.await_real_threads: Callable[[], bool] = lambda: False
        """Returns whether a thread outside the simulator has ended what looked like a deadlock."""
        rng = random.Random(f"timing {schedule.seed}")
        self.latency_s, self.think_s = rng.choice(LATENCIES_S), rng.choice(THINK_TIMES_S)
        self.started_ms = schedule.start_ms + STARTUP_MS
        self.cluster = (
            FaultyCluster(config, schedule, partial(self.record, FAULT)) if config else None
        )
        if self.cluster:
            self.cluster.latency_s = self.latency_s
            self.scheduler: Scheduler = Driver(self.cluster, schedule.seed, stall_s=limits.stall_s)
        else:
            self.scheduler = Scheduler(SimulatedClock(), self.started_ms, limits.stall_s)
        self.clock = self.scheduler.clock
        self.expiries = Expiries(self.clock, spares_keys=spares_keys)
        self.start_gate = StartGate(self.clock, self._hurry)
        self._started_s = self.clock.time_s
        self.timeout_s = limits.timeout_s or DEFAULT_TIMEOUT_S
        self.deadline_s = self._started_s + self.timeout_s
        """Extended by the time that the simulator itself spends on faults and convergence."""

    @property
    def driver(self) -> Driver:
        """The source of the cluster's clients. Without a cluster, this ends the run."""
        if not isinstance(self.scheduler, Driver):
            actor_of(self).abort(ClusterNeededError("the test uses kvctl's own client"))
        return self.scheduler

    @property
    def has_running_functions(self) -> bool:
        return any(actor.process.number and not actor.task.done for actor in self.actors)

    def count_request(self, actor: Actor) -> None:
        """Record whether a fault can strike a request."""
        self.has_requests = True
        if actor.process.number:
            self.has_function_requests = True
            return
        is_concurrent = self.has_running_functions
        self.fault_exempt_requests += is_concurrent
        # A thread can also do a function's work after `sim.run` has returned.
        if is_concurrent or (actor.number and any(a.process.number for a in self.actors)):
            place = f" ({actor.location})" if actor.location else ""
            self.outside_thread = (
                self.outside_thread or f"the test's thread {actor.task.name}{place}"
            )

    def _hurry(self) -> Callable[[], object]:
        """Lower the network's latency. Return a function that restores it."""
        stack = ExitStack()
        networks: list[Run | FaultyCluster] = [self, self.cluster] if self.cluster else [self]
        for network in networks:
            stack.callback(setattr, network, "latency_s", network.latency_s)
            network.latency_s = min(network.latency_s, HURRIED_LATENCY_S)
        return stack.close

    def spawn(
        self,
        name: str,
        function: Callable[[], object],
        process: Process | None = None,
        on_done: Callable[[], None] = lambda: None,
    ) -> Actor:
        """Start a thread of `process`, or the test. An exception fails the run unless tolerated."""
        owner = process or Process(self.clock, 0, name)

        def main() -> object:
            current_actor.set(actor)
            self.prepare_thread()
            return function()

        def finish(task: Task) -> None:
            if task.error is not None and not actor.tolerates(task.error):
                self.fail(actor, task.error, locate_error(task.error))
            elif task.error is not None and task is not owner.tasks[0]:
                self.record_silent_error(actor, "ends", task.error)
            if task is owner.tasks[0]:
                owner.kill()
                for release in owner.after_exit:
                    release()
            on_done()
            if owner.has_exited:
                owner.exited.notify()

        number = len(self.actors)
        rng = random.Random(f"actor {self.schedule.seed} {number}")
        actor = Actor(self, owner, number, self.scheduler.spawn(name, main, on_done=finish), rng)
        owner.tasks.append(actor.task)
        self.actors.append(actor)
        return actor

    def fail(self, actor: Actor, error: BaseException, location: str) -> None:
        """End the run, unless it has already failed."""
        if self.failure is None:
            self.record(actor.task.name, f"fails with {type(error).__name__}", location)
            self.failure = Failure(error, location, actor)

    def record_silent_error(self, actor: Actor, what: str, error: BaseException) -> None:
        """Add a row for a tolerated error that ends background work, and so is in no outcome."""
        text = f"{what} with {type(error).__name__}"
        location = locate_error(error, skips_wrappers=True) or actor.location
        self.record(actor.task.name, text, location).is_essential = True

    def record(self, actor: str, text: str, location: str = "") -> Event:
        """Add an event to the timeline, unless the run has failed."""
        event = Event(self.clock.time_s - self._started_s, actor, text, location)
        if self.failure is None:
            self.events.append(event)
        return event


@dataclass
class Actor:
    """A thread of a function or of the test. Those of the test suffer no faults."""

    run: Run
    process: Process
    number: int
    task: Task
    rng: random.Random
    steps: int = 0
    waits: int = 0
    """The steps and timed waits so far, except while a function was paused."""
    location: str = ""
    """The application's line that took the latest step, as a timeline shows it."""
    site_location: str = ""
    """The same, except that it can be in a retry wrapper. The random faults depend on it."""
    is_hurried: bool = False
    """Whether to make the next request without a delay."""
    steps_early: int = 0
    """How many steps of the other functions this one's late start could not wait for."""
    entropy: dict[str, random.Random] = field(default_factory=dict)
    """The source of `os.urandom` for each function that calls it."""

    @property
    def holds_lease(self) -> bool:
        return self.run.expiries.holds_lease(self.process.number)

    def tolerates(self, error: BaseException) -> bool:
        """Return whether `error` is an outcome of the function, and not a failure of the test."""
        if isinstance(error, BaseExceptionGroup):
            return all(map(self.tolerates, error.exceptions))
        return isinstance(error, self.process.tolerated) or (
            self.process.number > 0 and self.run.is_redis_outage(error)
        )

    def abort(self, error: SimulationError) -> NoReturn:
        """Fail the run in a way that the application's error handling cannot hide."""
        self.task.raise_if_crashed()
        self.run.fail(self, error, locate_caller())
        self.task.crash()
        raise TaskKilled

    def unfinished_error(self, limit: str, argument: str) -> SimulationError:
        """Return the error for exceeding one of the `Limits`."""
        last_step = f"; it was last at {self.location}" if self.location else ""
        return SimulationError(
            f"{self.task.name} did not finish within {limit}{last_step}",
            hint=f"look for a loop that waits forever, or increase `{argument}`",
        )

    def think(self) -> None:
        """Give the other functions a chance to overtake this one."""
        if self.number:
            self.run.scheduler.sleep(self.draw_think_s())

    def draw_think_s(self) -> float:
        """Draw the delay before a request."""
        is_hurried = self.is_hurried or self.run.start_gate.is_closed
        self.is_hurried = False
        return 0 if is_hurried else self.rng.expovariate(1 / self.run.think_s)

    def count_wait(self, seconds: float) -> None:
        """Count a request, a sleep or a timed wait toward `steps_max`."""
        if not self.run.pauses:
            self.waits += 1
        steps_max = self.run.limits.steps_max
        if self.waits > steps_max:
            self.location = locate_caller() or self.location
            self.abort(self.unfinished_error(f"{steps_max} requests and sleeps", "steps_max"))
        if self.process.number:
            self.run.start_gate.on_wait(seconds)


def actor_of(run: Run) -> Actor:
    """Return the calling actor, after checking that it belongs to `run`."""
    actor = current_actor.get()
    if actor is not None and actor.run is run:
        return actor
    error = SimulationError(
        "a client or `sim` was used outside the run that created it",
        hint="if the application caches its client, clear that cache at the start of the test",
    )
    if actor is not None:
        actor.abort(error)
    raise error
