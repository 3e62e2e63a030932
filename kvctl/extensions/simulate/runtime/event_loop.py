"""An asyncio event loop that waits in simulated time.

Each function has its own event loop, as it would in its own process, so a pause or a crash affects
all of its asyncio tasks. Where a real event loop would block in its selector, this one gives
control back to the simulator.
"""

import asyncio
import math
import selectors
import signal
import socket
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from contextvars import Context
from typing import Any

from kvctl.extensions.simulate.faults.kinds import Action
from kvctl.extensions.simulate.runs.run import Actor, current_actor
from kvctl.extensions.simulate.runs.steps import sleep, take_step
from kvctl.extensions.simulate.timeline.locations import find_caller, locate_error
from kvctl.extensions.simulated_cluster.tasks import KILL_ATTEMPTS_MAX, Signal, TaskKilled

__tracebackhide__ = True

BUSY_ITERATIONS_MAX = 50
"""Time passes after this many iterations without a wait, as in a loop around `sleep(0)`."""
REAL_WAIT_S = 0.25
"""A real socket that becomes ready within this real time costs no simulated time."""
_END_SLEEP = vars(asyncio.futures)["_set_result_unless_cancelled"]
"""The callback that `asyncio.sleep` schedules."""


class _Task(asyncio.Task[Any]):
    """A task whose position in a set, as in `asyncio.wait`, is the same on replay."""

    def __init__(self, loop: Any, coroutine: Any, **options: Any) -> None:
        self._number = len(loop.tasks)
        self.created_at = find_caller()
        super().__init__(coroutine, loop=loop, **options)
        loop.tasks.append(self)

    def __hash__(self) -> int:
        return self._number


class _Selector(selectors.PollSelector):
    def __init__(self, wait: Callable[[float], None]) -> None:
        super().__init__()
        self._wait = wait

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready, timeout_s = [], math.inf if timeout is None else timeout
        if self.get_map():
            timeout_s = min(timeout_s, REAL_WAIT_S)
            ready = super().select(timeout_s)
        self._wait(0 if ready else timeout_s)
        return ready


class SimulatedEventLoop(asyncio.SelectorEventLoop):
    """The event loop of one actor. Any task or action of the simulator may use `call_soon`."""

    def __init__(self, actor: Actor) -> None:
        self.tasks: list[_Task] = []
        self._creator = actor
        self._signal = Signal(actor.run.clock)
        self._busy_iterations = 0
        super().__init__(_Selector(self._wait))
        self._clock_resolution = 1e-6  # A float cannot resolve nanoseconds after a few months.
        self.set_task_factory(_Task)

    @property
    def _actor(self) -> Actor:
        """The calling actor, because a loop can run in another thread than its creator's."""
        return current_actor.get() or self._creator

    def time(self) -> float:
        return self._creator.run.clock.time_s

    def call_soon(  # type: ignore[override]
        self, callback: Callable[..., object], *arguments: Any, context: Context | None = None
    ) -> asyncio.Handle:
        self._signal.notify()
        return super().call_soon(self._call_unless_crashed, callback, *arguments, context=context)

    call_soon_threadsafe = call_soon  # type: ignore[assignment]

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Callable[..., object], *arguments: Any, **options: Any
    ) -> asyncio.TimerHandle:
        if callback is not _END_SLEEP:
            return super().call_later(delay, callback, *arguments, **options)
        with take_step(self._actor, Action.SLEEP, wait_s=delay):
            return super().call_later(delay, callback, *arguments, **options)

    def add_signal_handler(self, sig: int, callback: Any, *args: Any) -> None:  # type: ignore[override]
        signal.signal(sig, lambda *_: self.call_soon(callback, *args))

    def remove_signal_handler(self, sig: int) -> bool:
        return callable(signal.signal(sig, signal.SIG_DFL))

    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> Any:
        return socket.getaddrinfo(host, port, **options)

    def default_exception_handler(self, context: dict[str, Any]) -> None:
        """Fail the run with an exception that asyncio would only log."""
        actor, error = self._actor, context.get("exception")
        if actor.task.crashed:
            return
        if not isinstance(error, Exception) or self.is_closed():
            super().default_exception_handler(context)
        elif not actor.tolerates(error):
            actor.run.fail(actor, error, locate_error(error))

    def close(self) -> None:
        actor = self._actor
        for task in self.tasks:
            if task._log_traceback:
                message, error = "Task exception was never retrieved", task.exception()
                self.call_exception_handler({"message": message, "exception": error})
                if error and actor.tolerates(error) and not actor.task.crashed:
                    actor.run.record_silent_error(actor, "had a task that ended", error)
        super().close()

    def _call_unless_crashed(self, callback: Callable[..., object], *arguments: Any) -> None:
        if not self._actor.task.crashed:
            callback(*arguments)

    def _wait(self, timeout_s: float) -> None:
        try:
            self._actor.task.raise_if_crashed()
            self._busy_iterations = 0 if timeout_s else self._busy_iterations + 1
            if timeout_s:
                self._signal.wait(timeout_s)
            elif self._busy_iterations % BUSY_ITERATIONS_MAX == 0:
                sleep(self._actor, 0)
        except TaskKilled:
            self._unwind_tasks()
            raise

    def _unwind_tasks(self) -> None:
        """Run the tasks' cleanup code now, or the garbage collector would run it in a later run."""
        for task in self.tasks:
            coroutine: Any = task.get_coro()
            with suppress(BaseException):  # As in `Task`, a crashed function has no outcome.
                for _ in range(KILL_ATTEMPTS_MAX):
                    coroutine.throw(TaskKilled())

    def _do_nothing(self) -> None:
        """Replace asyncio's support for threads, of which only one runs at a time."""

    _make_self_pipe = _close_self_pipe = _write_to_self = _check_thread = _do_nothing


async def think(actor: Actor) -> None:
    """Give other functions, and the actor's other asyncio tasks, a chance to overtake this task."""
    if actor.number:
        loop = asyncio.get_running_loop()
        elapsed = loop.create_future()
        loop.call_at(loop.time() + actor.draw_think_s(), _END_SLEEP, elapsed, None)
        await elapsed


def as_completed(actor: Actor, fs: Iterable[Awaitable[Any]], **options: Any) -> object:
    """Implement `asyncio.as_completed`, which starts coroutines in the order of their addresses."""
    tasks = [asyncio.ensure_future(awaitable) for awaitable in dict.fromkeys(fs)]
    return asyncio.tasks.as_completed(tasks, **options)
