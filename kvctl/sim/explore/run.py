"""One execution of a test: its tasks, its limits, and the steps at which faults strike.

The test and each function of `sim.run` are tasks, so the calling thread only runs the clock, and
can report a task that never gives control back. The first failure ends the run.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Hashable, Iterator
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import NamedTuple, NoReturn

from kvctl.errors import SimulationError
from kvctl.sim.client_links import StreamFault
from kvctl.sim.driver import Driver
from kvctl.sim.explore.cluster import FAULT_DELAY_HOPS, POLL_INTERVAL_S, FaultyCluster
from kvctl.sim.explore.schedule import AT_SLEEP, AT_START, Fault, Kind, Schedule, Step, Weights
from kvctl.sim.explore.timeline import (
    FAULT,
    Event,
    Line,
    find_caller,
    locate,
    locate_caller,
    locate_error,
)
from kvctl.sim.tasks import Task, TaskKilled, TaskStalled
from kvctl_node.config import ClusterConfig

__tracebackhide__ = True

LATENCIES_S = ((0.0005, 0.002), (0.0005, 0.002), (0.0002, 0.01))
THINK_TIMES_S = (0.001, 0.01, 0.04)
"""Mean delays before a request. Short ones overlap requests, and long ones reorder them."""
DEFAULT_TIMEOUT_S = 600.0
SKIP_S_MAX = 1e9
SKIP_COST_S = 0.01
"""What a skip counts toward the default timeout, so that an endless series of timers still ends."""

current_actor: ContextVar[Actor | None] = ContextVar("current_actor", default=None)


class Limits(NamedTuple):
    """The arguments of `simulate` that turn a hang into an error."""

    timeout_s: float | None
    steps_max: int
    stall_s: float


class Failure(NamedTuple):
    """The exception that ended a run, and the application's line that caused it."""

    error: BaseException
    location: str


class Escape(NamedTuple):
    """The application's use of something that the simulator does not control."""

    message: str
    hint: str
    line: Line


class Run:
    """The state of one run. Call `execute` once."""

    def __init__(self, config: ClusterConfig, limits: Limits, schedule: Schedule) -> None:
        self.limits, self.schedule = limits, schedule
        self.events: list[Event] = []
        self.actors: list[Actor] = []
        self.clients: list[object] = []
        """Kept alive, or the garbage collector would end their open steps at arbitrary times."""
        self.failure: Failure | None = None
        self.escapes: dict[str, Escape] = {}
        """The first escape of each kind."""
        self.has_requests = self.has_read_wall_clock = False
        self.drain_redis: Callable[[], None] = lambda: None
        """Waits for the Redis commands in flight."""
        self.is_redis_outage: Callable[[BaseException], bool] = lambda _: False
        self.cluster = FaultyCluster(config, schedule, self.record_fault)
        self.driver = Driver(self.cluster, schedule.seed, stall_s=limits.stall_s)
        rng = random.Random(f"timing {schedule.seed}")
        self.cluster.latency_s = rng.choice(LATENCIES_S)
        self.think_s = rng.choice(THINK_TIMES_S)
        self._started_s, self.started_ms = self.cluster.time_s, self.cluster.wall_ms
        self._timeout_s = limits.timeout_s or DEFAULT_TIMEOUT_S
        self.deadline_s = self._started_s + self._timeout_s
        """Extended by the time that the simulator itself spends on faults and convergence."""

    def execute(self, test: Callable[[], object]) -> None:
        """Run `test` until it ends or the run fails. Raises `SimulationError` if a task stalls."""
        random.seed(self.schedule.seed)
        task = self.spawn("test", test).task

        def has_ended() -> bool:
            return task.done or self.failure is not None

        try:
            with self.driver:
                while not has_ended() and self.cluster.time_s < self.deadline_s:
                    self._advance(has_ended)
                if not has_ended():
                    actor = next(actor for actor in self.actors[::-1] if not actor.task.done)
                    limit = f"{self._timeout_s:g} simulated seconds"
                    self.fail(actor, actor.unfinished_error(limit, "timeout_s"), actor.location)
        except TaskStalled as stall:
            raise SimulationError(
                f"{stall.name} blocked outside the simulator at {locate(stall.stack)}: it made no "
                f"request and did not sleep for {self.limits.stall_s:g} real seconds",
                hint="wait with `time.sleep`, not with a lock, a queue, a socket or a busy loop; "
                "if the code is only slow, increase `stall_s`",
            ) from None

    def _advance(self, has_ended: Callable[[], bool]) -> None:
        """Run the clock for a while. If the cluster is idle, skip to the next action."""
        cluster = self.cluster
        if not cluster.is_idle:
            cluster.run_until(lambda: cluster.is_idle or has_ended(), 1.0)
            return
        skip_s = cluster.time.next_s - cluster.time_s
        if self.limits.timeout_s is None and skip_s < SKIP_S_MAX:
            self.deadline_s += skip_s
        cluster.run_until(has_ended, min(skip_s, self.deadline_s - cluster.time_s) + SKIP_COST_S)

    def spawn(
        self,
        name: str,
        function: Callable[[], object],
        tolerated: tuple[type[Exception], ...] = (),
        on_done: Callable[[], None] = lambda: None,
    ) -> Actor:
        """Start a function. Any exception that is not `tolerated` fails the run."""

        def main() -> object:
            current_actor.set(actor)
            return function()

        def finish(task: Task) -> None:
            if task.error is not None and not actor.tolerates(task.error):
                self.fail(actor, task.error, locate_error(task.error))
            on_done()

        number = len(self.actors)
        rng = random.Random(f"actor {self.schedule.seed} {number}")
        actor = Actor(self, number, self.driver.spawn(name, main, on_done=finish), rng, tolerated)
        self.actors.append(actor)
        return actor

    def fail(self, actor: Actor, error: BaseException, location: str) -> None:
        """End the run, unless it has already failed."""
        if self.failure is None:
            self.record(actor.task.name, f"fails with {type(error).__name__}", location)
            self.failure = Failure(error, location)

    def record(self, actor: str, text: str, location: str = "") -> Event:
        """Add an event to the timeline."""
        self.events.append(Event(self.cluster.time_s - self._started_s, actor, text, location))
        return self.events[-1]

    def record_fault(self, text: str, location: str = "") -> None:
        """Add a fault to the timeline."""
        self.record(FAULT, text, location)

    def inject_initial_fault(self) -> None:
        """Inject any fault that precedes the next function, and let the nodes detect it."""
        if fault := self.schedule.fault_at(
            Step((len(self.actors), 0), AT_START, self.cluster.time_s)
        ):
            self.deadline_s += fault.seconds
            self.cluster.inject(fault)
            while not self.cluster.has_detected_faults():
                self.driver.sleep(POLL_INTERVAL_S)


@dataclass
class Actor:
    """A function of `sim.run`, or the test itself, which is number 0 and suffers no faults."""

    run: Run
    number: int
    task: Task
    rng: random.Random
    tolerated: tuple[type[Exception], ...]
    steps: int = 0
    location: str = ""
    """The application's line that took the latest step."""
    lease_s: float = 0.0
    """The TTL of the latest successful conditional write that had one."""
    entropy: dict[str, random.Random] = field(default_factory=dict)
    """The source of `os.urandom` for each function that calls it."""

    def tolerates(self, error: BaseException) -> bool:
        """Return whether `error` is an outcome of the function, and not a failure of the test."""
        if isinstance(error, BaseExceptionGroup):
            return all(map(self.tolerates, error.exceptions))
        return isinstance(error, self.tolerated) or (
            self.number > 0 and self.run.is_redis_outage(error)
        )

    def report_escape(self, kind: str, message: str, hint: str) -> None:
        """Have the search warn about the calling line, once for each `kind`."""
        self.run.escapes.setdefault(kind, Escape(message, hint, find_caller()))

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
            self.run.driver.sleep(self.draw_think_s())

    def draw_think_s(self) -> float:
        """Draw the delay before a request."""
        return self.rng.expovariate(1 / self.run.think_s)

    def sleep(self, seconds: float) -> None:
        """Implement `time.sleep`."""
        if not seconds >= 0:
            raise ValueError("sleep length must be non-negative")
        with self.step(AT_SLEEP):
            self.run.driver.sleep(max(seconds, 0.001))  # `sleep(0)` in a loop must let time pass.

    @contextmanager
    def step(self, weights: Weights, key: Hashable = None, client: str = "") -> Iterator[None]:
        """Surround a sleep, or a request of `client`, with the fault that is scheduled for it."""
        self.task.raise_if_crashed()
        self.steps += 1
        self.location = locate_caller() or self.location
        self.run.has_requests |= bool(client)
        if self.steps > (steps_max := self.run.limits.steps_max):
            self.abort(self.unfinished_error(f"{steps_max} requests and sleeps", "steps_max"))
        run, position, site = self.run, (self.number, self.steps), (self.location, key)
        step = Step(
            position, weights, run.cluster.time_s, site, self.lease_s, run.has_read_wall_clock
        )
        with ExitStack() as at_end:
            if self.number and (fault := run.schedule.fault_at(step)):
                self._inject(fault, client, at_end)
            yield

    def _inject(self, fault: Fault, client: str, at_end: ExitStack) -> None:
        run, name = self.run, self.task.name
        run.deadline_s += fault.seconds
        if fault.kind is Kind.APP_PAUSE:
            run.record_fault(f"{name} pauses for {fault.seconds:g}s", self.location)
            run.driver.sleep(fault.seconds)
        elif fault.kind is Kind.APP_CRASH:
            if not fault.seconds:
                self._crash()
            run.cluster.time.after(fault.seconds, self._crash)
            at_end.callback(self._crash)
        elif fault.nodes:
            # Strike within the request's first round trips, without disturbing the actor's draws.
            share = random.Random(f"{run.schedule.seed} {fault}").random() ** 2
            delay_s = share * FAULT_DELAY_HOPS * run.cluster.latency_s[1]
            run.cluster.time.after(delay_s, lambda: run.cluster.inject(fault))
        else:
            is_request = fault.kind is Kind.LOST_REQUEST
            lost = f"the next request of {name}" if is_request else f"the next reply to {name}"
            run.record_fault(f"{lost} is lost", self.location)
            for node in run.cluster.hosts:
                link = (client, node) if is_request else (node, client)
                run.driver.links.faults[link] = StreamFault(drop=True)
                at_end.callback(run.driver.links.faults.pop, link, None)

    def _crash(self) -> None:
        if not (self.task.crashed or self.task.done):
            self.run.record_fault(f"{self.task.name} crashes", self.location)
            self.task.crash()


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
