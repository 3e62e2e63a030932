"""Signal handlers and alarms for each function, as workers use to shut down and to time out jobs.

No signal reaches the test's real process. One that is sent to a function's process ID goes to its
main thread, and crashes the function if there is no handler.
"""

import errno
import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.runs.run import Actor
from kvctl.extensions.simulate.runtime.patches import Function, redirect, wrap
from kvctl.extensions.simulate.runtime.process_ids import find_function

__tracebackhide__ = True

_IGNORED_BY_DEFAULT = (signal.SIGCHLD, signal.SIGCONT, signal.SIGURG, signal.SIGWINCH)


class _Signals:
    """The handlers and the alarm of one function."""

    def __init__(self, actor: Actor) -> None:
        self._actor, self._clock = actor, actor.run.clock
        self._handlers: dict[int, Any] = {}
        self._alarm_s = self._interval_s = 0.0

    def getsignal(self, number: int) -> Any:
        return self._handlers.get(number, signal.SIG_DFL)

    def signal(self, number: int, handler: Any) -> Any:
        before, self._handlers[number] = self.getsignal(number), handler
        return before

    def raise_signal(self, number: int) -> None:
        actor, handler = self._actor, self.getsignal(number)
        if handler is signal.default_int_handler:  # A `KeyboardInterrupt` would end pytest.
            handler = signal.SIG_DFL
        if actor.process.has_exited:
            return
        actor.run.record(actor.process.name, f"receives {signal.Signals(number).name}")
        if callable(handler):
            actor.process.tasks[0].signal(partial(handler, number, None))
        elif handler == signal.SIG_DFL and number not in _IGNORED_BY_DEFAULT:
            if not actor.process.number:
                actor.run.fail(actor, SimulationError("a signal killed the test"), actor.location)
            actor.process.kill()

    def getitimer(self, which: int) -> tuple[float, float]:
        return max(self._alarm_s - self._clock.time_s, 0), self._interval_s

    def setitimer(self, which: int, seconds: float, interval: float = 0) -> tuple[float, float]:
        if which != signal.ITIMER_REAL:
            return 0, 0  # Simulated code uses no CPU time.
        before = self.getitimer(which)
        self._alarm_s, self._interval_s = seconds and self._clock.time_s + seconds, interval
        if seconds:
            self._clock.at(self._alarm_s, partial(self._ring, self._alarm_s))
        return before

    def alarm(self, seconds: int) -> int:
        return round(self.setitimer(signal.ITIMER_REAL, seconds)[0])

    def _ring(self, alarm_s: float) -> None:
        if alarm_s == self._alarm_s and not self._actor.process.has_exited:
            self.setitimer(signal.ITIMER_REAL, self._interval_s, self._interval_s)
            self.raise_signal(signal.SIGALRM)


def _signals_of(actor: Actor) -> _Signals:
    return actor.process.own(_Signals, partial(_Signals, actor))


def _call(name: str, actor: Actor, /, *arguments: Any) -> Any:
    actor.task.raise_if_crashed()
    return getattr(_signals_of(actor), name)(*arguments)


def _kill(kill: Function, actor: Actor, pid: int, number: int) -> None:
    if (target := find_function(actor, pid)) is None:
        kill(pid, number)
        return
    actor.task.raise_if_crashed()
    if target.process.has_exited:
        raise ProcessLookupError(errno.ESRCH, os.strerror(errno.ESRCH))
    if number:
        _signals_of(target).raise_signal(number)


@contextmanager
def simulated_signals() -> Iterator[None]:
    """Install the replacements."""
    with wrap(os, "kill", _kill), ExitStack() as stack:
        for name in "signal", "getsignal", "raise_signal", "alarm", "getitimer", "setitimer":
            stack.enter_context(redirect(signal, name, partial(_call, name)))
        yield
