"""Blocking functions that run as coroutines on a simulated clock.

Each task has a thread, which serves only as its stack. The clock hands control to one task and
waits until that task blocks or ends, so exactly one thread runs at a time and the operating system
has no influence on the order.

Python cannot discard a stack, so a crash unwinds it with `TaskKilled`. The task's cleanup code
runs, but gets the same exception whenever it tries to wait or send.
"""

import ctypes
import sys
import threading
import traceback
from _thread import allocate_lock
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import copy_context
from types import FrameType
from typing import Any

from kvctl.client.thread_slot import ThreadSlot
from kvctl.extensions.simulated_cluster.clock import SimulatedClock

KILL_ATTEMPTS_MAX = 100
"""A crashed task that catches `TaskKilled` this many times is suspended forever."""
_DEBUGGERS = frozenset({"bdb", "pdb", "pydevd"})
"""A task that waits in one of these modules is at a breakpoint, and has not stalled."""

current_task: ThreadSlot[Task] = ThreadSlot()


class TaskKilled(BaseException):
    """The exception that unwinds a crashed task."""


class TaskStalled(Exception):
    """A task kept control for too long in real time."""

    def __init__(self, name: str, stack: list[tuple[FrameType, int]]) -> None:
        super().__init__(f"{name} did not return control to the simulator")
        self.name, self.stack = name, stack


class TaskThread(threading.Thread):
    """The thread that a task creates for itself. The interpreter does not wait for it at exit."""

    def run(self) -> None:
        vars(self)["_daemonic"] = False  # Threads that the task starts would inherit the flag.
        super().run()


class Task:
    """A function that starts when the clock next runs."""

    def __init__(
        self,
        clock: SimulatedClock,
        name: str,
        function: Callable[[], object],
        on_done: Callable[[Task], None],
        stall_s: float | None = None,
    ) -> None:
        """If the task keeps control for `stall_s` real seconds, the clock raises `TaskStalled`."""
        self.name = name
        self.done = self.crashed = self.paused = False
        self.result: Any = None
        self.error: BaseException | None = None
        """The exception that ended the function, unless the task crashed."""
        self.on_resume: Callable[[], None] | None = None
        """Called whenever the task is about to regain control."""
        self._clock, self._function, self._on_done = clock, function, on_done
        self._stall_s = stall_s
        self._handlers: list[Callable[[], object]] = []
        self._is_running = self._missed_wakeup = self._defers_signals = False
        self._switches = self._kill_attempts = 0
        self._resumed, self._yielded = allocate_lock(), allocate_lock()
        self._resumed.acquire()
        self._yielded.acquire()
        self._context = copy_context()
        self._thread: threading.Thread | None = None
        self.wake()

    def adopt(self, thread: threading.Thread) -> None:
        """Start `thread` as the stack of this new task, whose function replaces its `run`."""

        def run() -> None:
            del thread.run
            self._resumed.acquire()
            self._main()

        self._thread, is_daemon = thread, thread.daemon
        thread.run, thread.daemon = run, True  # type: ignore[method-assign]
        threading.Thread.start(thread)
        vars(thread)["_daemonic"] = is_daemon  # The interpreter still does not wait for it at exit.

    def pause(self) -> None:
        """Simulate SIGSTOP: the task does not run again until `resume`."""
        self.paused = True

    def resume(self) -> None:
        """Simulate SIGCONT."""
        self.paused = False
        if self._missed_wakeup:
            self.wake()

    def interrupt(self, error: BaseException) -> None:
        """Raise `error` where the task is blocked, as Ctrl-C does."""

        def throw() -> None:
            raise error

        self.signal(throw)

    def signal(self, handler: Callable[[], object]) -> None:
        """Call `handler` where the task is blocked. If it returns, a `Signal.wait` continues."""
        self._handlers.append(handler)
        self.wake()

    @contextmanager
    def deferring_signals(self) -> Iterator[None]:
        """Call no handler until the block has ended. Only the task itself may call this."""
        self._defers_signals = True
        try:
            yield
        finally:
            self._defers_signals = False
        self._raise_if_signaled()

    def crash(self) -> None:
        """Simulate SIGKILL, unless the task is done. What it has already sent still arrives."""
        if self.done:
            return
        self.crashed = True
        if current_task.get() is self:
            self.raise_if_crashed()
        elif not self._is_running:
            self._switch()

    def wake(self, delay_s: float = 0.0) -> None:
        """End the task's current wait after `delay_s`, unless that wait has ended by then."""
        switches = self._switches

        def run() -> None:
            if switches == self._switches and not self.done:
                self._missed_wakeup = self.paused
                if not self.paused:
                    self._switch()

        self._clock.after(delay_s, run)

    def block(self, timeout_s: float) -> None:
        """Give up control until `wake` or the timeout. Only the task itself may call this."""
        self.raise_if_crashed()
        self.wake(timeout_s)
        self._yielded.release()
        self._resumed.acquire()
        self._raise_if_signaled()

    def raise_if_crashed(self) -> None:
        """Keep a crashed task from having further effects. Only the task itself may call this."""
        if not self.crashed:
            return
        self._kill_attempts += 1
        if self._kill_attempts > KILL_ATTEMPTS_MAX:
            self.done = True
            self._yielded.release()
            self._resumed.acquire()
        raise TaskKilled

    def runs_on(self, thread: threading.Thread) -> bool:
        """Return whether `thread` is the real thread that executes this task."""
        return thread is self._thread

    def forget(self) -> None:
        """Release the function and the result of a task that is done."""
        if self.done:
            self._function = lambda: None
            self.result = None

    def stack(self) -> list[tuple[FrameType, int]]:
        """Return the task's frames and their lines, starting with the innermost."""
        frame = self._thread and sys._current_frames().get(self._thread.ident or 0)
        return list(traceback.walk_stack(frame)) if frame else []

    def _raise_if_signaled(self) -> None:
        self.raise_if_crashed()
        while self._handlers and not self._defers_signals:
            self._handlers.pop(0)()

    def _main(self) -> None:
        current_task.set(self)
        try:
            self._raise_if_signaled()
            result = self._function()
            self.result = None if self.crashed else result
        except BaseException as error:  # noqa: BLE001 - the owner of the task checks it
            self.error = None if self.crashed else error
        finally:
            self.done = True
            if self._yielded.locked():
                self._yielded.release()

    def _switch(self) -> None:
        """Run the task until it blocks or ends."""
        self._switches += 1
        self._is_running = True
        if self.on_resume:
            self.on_resume()
        try:
            if self._thread is None:
                self._thread = TaskThread(
                    target=self._context.run, args=(self._main,), name=self.name, daemon=True
                )
                self._thread.start()
            else:
                self._resumed.release()
            while not self._yielded.acquire(timeout=self._stall_s or -1):
                stack = self.stack()
                modules = (frame.f_globals.get("__name__") for frame, _ in stack)
                if _DEBUGGERS.isdisjoint(modules):
                    raise TaskStalled(self.name, stack)
        except BaseException:
            self._abandon()
            raise
        self._is_running = False
        if self.done:
            self._on_done(self)

    def _abandon(self) -> None:
        """Kill a task that still has control, as soon as it next executes Python code."""
        if not self.done and self._thread is not None and self._thread.ident is not None:
            self.crashed = True
            ctypes.pythonapi.PyThreadState_SetAsyncExc(
                ctypes.c_ulong(self._thread.ident), ctypes.py_object(TaskKilled)
            )
        self.done = True


class Signal:
    """A notification for which one caller at a time can wait."""

    def __init__(self, clock: SimulatedClock) -> None:
        self._clock = clock
        self._is_set = False
        self._waiter: Task | None = None

    def notify(self) -> None:
        """End the current wait, if there is one."""
        self._is_set = True
        if self._waiter is not None:
            self._waiter.wake()

    def wait(self, timeout_s: float) -> None:
        """Block the current task. Outside a task, run the simulation instead."""
        self._is_set = False
        self._waiter = current_task.get()
        if self._waiter is None:
            self._clock.run_until(lambda: self._is_set, timeout_s)
            return
        task, ends_s = self._waiter, self._clock.time_s + timeout_s
        try:
            task.block(timeout_s)
            while not self._is_set and self._clock.time_s < ends_s:  # A handler has run.
                task.block(ends_s - self._clock.time_s)
        finally:
            self._waiter = None
