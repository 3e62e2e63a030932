"""Programs that send a scenario's requests through each of the client's interfaces.

A step is the pause before a request, and a function that makes the request on a client or a batch.
The programs ignore the results, which `run` reads from `Client.remembered`.
"""

import asyncio
import selectors
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Any

from kvctl.client.async_client import AsyncClient
from kvctl.client.client import Client
from kvctl.extensions.simulate.adapters.traced_async_client import _SimulatedRequestLoop
from kvctl.extensions.simulated_cluster.clock import SimulatedClock
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.tasks import Signal, current_task
from kvctl_node.errors import StoreError
from tests.simulation.slow_nodes.scenario import Scenario

Step = tuple[float, Callable[[Any], Any]]


class SimulatedAsyncClient(AsyncClient):
    _loop_class = _SimulatedRequestLoop


class SimulatedEventLoop(asyncio.SelectorEventLoop):
    """An event loop that runs the simulation where a real one would block."""

    def __init__(self, clock: SimulatedClock) -> None:
        self._clock, self._signal = clock, Signal(clock)
        selector = selectors.SelectSelector()
        selector.select = self._wait
        super().__init__(selector)
        self._clock_resolution = 1e-6

    def time(self) -> float:
        return self._clock.time_s

    def call_soon(self, *arguments, **options):
        self._signal.notify()
        return super().call_soon(*arguments, **options)

    def _wait(self, timeout_s: float | None) -> list:
        assert timeout_s is not None, "the program would wait forever"
        # The loop runs a timer up to one clock resolution early. Time must pass in every iteration,
        # or a callback that finds its deadline still ahead would be rescheduled forever.
        self._signal.wait(max(timeout_s, 2 * self._clock_resolution))
        return []


class _Interrupted(BaseException):
    """Stands for `KeyboardInterrupt`, or for an exception from the handler of an alarm."""


def run_blocking(driver: Driver, client: Client, scenario: Scenario, steps: Iterable[Step]) -> None:
    calling = None

    def interrupt(request: object) -> None:
        if calling is request:
            raise _Interrupted

    def main() -> None:
        nonlocal calling
        signal = current_task.get().signal
        for pause_s, request in steps:
            driver.sleep(pause_s)
            if scenario.cancel_after_s:
                alarm = partial(signal, partial(interrupt, request))
                driver.clock.after(scenario.cancel_after_s, alarm)
            calling = request
            with suppress(StoreError, _Interrupted):
                request(client)
            calling = None

    task = driver.spawn("app", main)
    assert driver.wait_until(lambda: task.done, 3600)
    if task.error is not None:
        raise task.error


def run_batch(driver: Driver, client: Client, scenario: Scenario, steps: Iterable[Step]) -> None:
    if not scenario.overlaps:
        for pause_s, request in steps:
            driver.sleep(pause_s)
            with suppress(_Interrupted), client.batch(raise_errors=False) as batch:
                request(batch)
                batch.wait(scenario.cancel_after_s)
                if batch.outstanding:
                    raise _Interrupted
        return
    with client.batch(raise_errors=False) as batch:
        for pause_s, request in steps:
            due_s = driver.monotonic() + pause_s
            batch.wait(pause_s)
            driver.sleep(due_s - driver.monotonic())
            request(batch)


def run_asyncio(
    driver: Driver, client: AsyncClient, scenario: Scenario, steps: Iterable[Step]
) -> None:
    async def call(request: Callable[[AsyncClient], Any]) -> None:
        with suppress(StoreError, TimeoutError):
            await asyncio.wait_for(request(client), scenario.cancel_after_s)

    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            for pause_s, request in steps:
                await asyncio.sleep(pause_s)
                task = group.create_task(call(request))
                if not scenario.overlaps:
                    await task

    with asyncio.Runner(loop_factory=partial(SimulatedEventLoop, driver.clock)) as runner:
        runner.run(main())


APPLICATIONS = {"blocking": run_blocking, "batch": run_batch, "asyncio": run_asyncio}
