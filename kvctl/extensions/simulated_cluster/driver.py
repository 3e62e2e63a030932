"""The driver that runs blocking code, including the real client, against simulated hosts.

    with Driver(cluster, seed) as driver:
        task = driver.spawn("writer", lambda: driver.client("writer").put("k", "v"))
        driver.wait_until(lambda: task.done, 10)

Tasks make progress whenever the hosts' clock runs. Outside a task, a blocking call runs the clock
itself, so it must not be made from one of the clock's actions. The driver has its own random
generator, and draws nothing from that of the hosts.
"""

import math
import random
from collections.abc import Callable
from typing import Any, Self

from kvctl.client.client import Client
from kvctl.client.environment import Environment
from kvctl.extensions.simulated_cluster.client_links import SimulatedClientLinks, SimulatedTransport
from kvctl.extensions.simulated_cluster.clock import SimulatedClock
from kvctl.extensions.simulated_cluster.hosts import SimulatedHosts
from kvctl.extensions.simulated_cluster.tasks import Signal, Task, current_task

POLL_INTERVAL_S = 0.02


class Scheduler:
    """The tasks on one clock. Close it to end their threads."""

    def __init__(self, clock: SimulatedClock, wall_ms: int, stall_s: float | None) -> None:
        """`stall_s` limits the real time for which a task may keep control."""
        self.clock = clock
        self._wall_start_s = (wall_ms - int(clock.time_s * 1000)) / 1000
        self._stall_s = stall_s
        self._unfinished: dict[Task, Callable[[Task], None] | None] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """Crash the unfinished tasks, without calling their `on_done`."""
        while self._unfinished:
            task, _ = self._unfinished.popitem()
            task.crash()

    def spawn(
        self,
        name: str,
        function: Callable[[], object],
        *,
        on_done: Callable[[Task], None] | None = None,
    ) -> Task:
        """Run `function` as a task. The caller must check `Task.error` when the task is done."""
        task = Task(self.clock, name, function, self._on_done, self._stall_s)
        self._unfinished[task] = on_done
        return task

    def _on_done(self, task: Task) -> None:
        if (on_done := self._unfinished.pop(task, None)) is not None:
            on_done(task)

    def monotonic(self) -> float:
        """Return the seconds since the start of the run."""
        return self.clock.time_s

    def wall(self) -> float:
        """Return the simulated Unix time in seconds, without skew."""
        return self._wall_start_s + self.clock.time_s

    def sleep(self, seconds: float) -> None:
        """Block for `seconds` of simulated time."""
        Signal(self.clock).wait(max(seconds, 0.0))

    def wait_until(self, condition: Callable[[], bool], timeout_s: float) -> bool:
        """Block until `condition` holds, and return False on timeout. `condition` cannot block."""
        task = current_task.get()
        if task is None:
            return self.clock.run_until(condition, timeout_s)
        ends_s = self.monotonic() + timeout_s
        while not condition():
            if self.monotonic() >= ends_s:
                return False
            task.block(POLL_INTERVAL_S)
        return True


class Driver(Scheduler):
    """The tasks and clients of one simulated cluster."""

    def __init__(self, hosts: SimulatedHosts, seed: int, *, stall_s: float | None = None) -> None:
        super().__init__(hosts.time, hosts.wall_ms - hosts.slept_ms, stall_s)
        self.hosts = hosts
        self._rng = random.Random(f"driver {seed}")
        self.links = SimulatedClientLinks(hosts, random.Random(self._rng.getrandbits(64)))

    def wall(self) -> float:
        return super().wall() + self.hosts.slept_ms / 1000

    def environment(
        self, name: str, *, exempt: bool = False, wall_ahead_s: float = 0.0
    ) -> Environment:
        """Return the environment for one new client.

        `name` identifies the client in `links`, and several clients may share it. Faults do not
        apply to an `exempt` client.
        """
        last_s = 0.0

        def monotonic() -> float:
            # The client orders events by their timestamps, so no two readings may be equal.
            nonlocal last_s
            last_s = max(self.clock.time_s, math.nextafter(last_s, math.inf))
            return last_s

        return Environment(
            SimulatedTransport(self.links, name, is_exempt=exempt),
            monotonic,
            lambda: self.wall() + wall_ahead_s,
            random.Random(self._rng.getrandbits(64)),
        )

    def client(
        self, name: str, *, exempt: bool = False, wall_ahead_s: float = 0.0, **options: Any
    ) -> Client:
        """Return a client in a new `environment`. `options` are passed to `Client`."""
        environment = self.environment(name, exempt=exempt, wall_ahead_s=wall_ahead_s)
        return Client(self.hosts.config, environment, **options)
