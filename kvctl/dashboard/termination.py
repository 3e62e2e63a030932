"""Handling of SIGTERM and SIGHUP as a normal quit, which restores the terminal, and of SIGCONT."""

from __future__ import annotations

import asyncio
import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from types import FrameType

_OUTPUTS = (1, 2)
_LOCAL_MODES = 3
"""The index of `c_lflag` in the result of `tcgetattr`."""


@contextmanager
def quit_on_termination(exit_app: Callable[[], object]) -> Iterator[None]:
    """Call `exit_app` in the running event loop on SIGTERM or SIGHUP.

    A second SIGTERM ends the process at once, and a signal that is ignored, as under `nohup`, stays
    ignored.
    """
    loop = asyncio.get_running_loop()
    terminals = [descriptor for descriptor in _OUTPUTS if os.isatty(descriptor)]

    def handle(number: int, frame: FrameType | None) -> None:
        if number == signal.SIGTERM:
            signal.signal(number, signal.SIG_DFL)
        for descriptor in terminals:
            if not os.isatty(descriptor):  # The terminal has been closed, so writes would fail.
                with Path(os.devnull).open("wb") as null:
                    os.dup2(null.fileno(), descriptor)
                # A hangup also sends SIGCONT, on which Textual would start a second input thread.
                signal.signal(signal.SIGCONT, lambda *_: None)
        loop.call_soon_threadsafe(exit_app)

    is_main_thread = threading.current_thread() is threading.main_thread()
    before = {
        number: signal.signal(number, handle)
        for number in (signal.SIGTERM, signal.SIGHUP)
        if is_main_thread and signal.getsignal(number) is not signal.SIG_IGN
    }
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def ignore_needless_resumes() -> None:
    """Ignore a SIGCONT that finds the terminal as the dashboard left it, as after `kill -STOP`.

    Textual starts another input thread on every SIGCONT, and then waits for a key when it quits.
    """
    import termios  # noqa: PLC0415 - not in a browser

    resume = signal.getsignal(signal.SIGCONT)

    def handle(number: int, frame: FrameType | None) -> None:
        with suppress(OSError, termios.error):  # The terminal has been closed.
            if not termios.tcgetattr(0)[_LOCAL_MODES] & termios.ICANON and not _is_in_background():
                return
        if callable(resume):
            resume(number, frame)

    signal.signal(signal.SIGCONT, handle)


def _is_in_background() -> bool:
    try:
        return os.tcgetpgrp(0) != os.getpgrp()
    except OSError:  # The terminal does not control this process.
        return False
