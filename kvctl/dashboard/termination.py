"""Handling of SIGINT, SIGTERM, SIGHUP and a closed terminal as a normal quit, and of SIGCONT."""

import asyncio
import errno
import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from types import FrameType
from typing import IO

_OUTPUTS = (1, 2)
_HANGUP_ERRORS = (errno.EIO, errno.ENXIO)
_CHECK_INTERVAL_S = 0.5
"""How often to check whether the terminal has closed."""
_LOCAL_MODES = 3
"""The index of `c_lflag` in the result of `tcgetattr`."""


@contextmanager
def quit_on_termination(exit_app: Callable[[], object]) -> Iterator[None]:
    """Call `exit_app` in the running event loop on a signal to stop, or if the terminal closes.

    No SIGINT, SIGTERM or SIGHUP interrupts the block, however often it is sent. SIGINT raises
    `KeyboardInterrupt` after the block. A signal that is ignored, as under `nohup`, stays ignored.
    A terminal can close without a signal, as it does under a script that traps SIGHUP.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    loop = asyncio.get_running_loop()
    terminals = [descriptor for descriptor in _OUTPUTS if os.isatty(descriptor)]
    received = set[int]()

    def handle(number: int, frame: FrameType | None) -> None:
        received.add(number)
        _detach_from_closed(terminals)
        loop.call_soon_threadsafe(exit_app)

    async def watch_terminal() -> None:
        while not _detach_from_closed(terminals):
            await asyncio.sleep(_CHECK_INTERVAL_S)
        exit_app()

    before = {
        number: signal.signal(number, handle)
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        if signal.getsignal(number) is not signal.SIG_IGN
    }
    watcher = loop.create_task(watch_terminal())
    try:
        with _tolerate_closed_output():
            yield
    finally:
        watcher.cancel()
        _detach_from_closed(terminals)
        for number, handler in before.items():
            signal.signal(number, handler)
    if signal.SIGINT in received:
        raise KeyboardInterrupt


def _detach_from_closed(terminals: list[int]) -> bool:
    """Redirect the outputs whose terminal has closed to /dev/null. Return True if there are any."""
    closed = [descriptor for descriptor in terminals if has_closed(descriptor)]
    for descriptor in closed:
        with Path(os.devnull).open("wb") as null:
            os.dup2(null.fileno(), descriptor)
        # A hangup also sends SIGCONT, on which Textual would start a second input thread.
        signal.signal(signal.SIGCONT, lambda *_: None)
    return bool(closed)


def has_closed(terminal: int) -> bool:
    """Return True if a descriptor does not lead to a terminal, or no longer does.

    On macOS, `isatty` stays true after the terminal has closed, but even an empty write fails.
    """
    if not os.isatty(terminal):
        return True
    try:
        os.write(terminal, b"")
    except OSError as error:
        return error.errno in _HANGUP_ERRORS
    return False


class _TerminalOutput:
    """A stream that discards its output once the terminal has closed."""

    def __init__(self, stream: IO[str]) -> None:
        self._stream = stream
        self.fileno = stream.fileno

    def write(self, text: str) -> None:
        with _ignore_hangup():
            self._stream.write(text)

    def flush(self) -> None:
        with _ignore_hangup():
            self._stream.flush()


@contextmanager
def _ignore_hangup() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno not in _HANGUP_ERRORS:
            raise


@contextmanager
def _tolerate_closed_output() -> Iterator[None]:
    """Keep Textual's output thread alive if it writes to the terminal just after that has closed.

    Without the thread, its bounded queue would fill up and block the event loop for good.
    """
    from textual.drivers import linux_driver  # noqa: PLC0415 - not in a browser

    # The driver offers no hook to replace its output stream.
    names = vars(linux_driver)
    writer_thread = names["WriterThread"]
    names["WriterThread"] = lambda stream: writer_thread(_TerminalOutput(stream))
    try:
        yield
    finally:
        names["WriterThread"] = writer_thread


def ignore_needless_resumes() -> None:
    """Ignore SIGCONT if the dashboard is in the foreground and the terminal is still in raw mode.

    That is the case after `kill -STOP`. Textual would start a second input thread, as it does on
    every SIGCONT, and would then wait for a key press when it quits.
    """
    import termios  # noqa: PLC0415 - not in a browser

    resume = signal.getsignal(signal.SIGCONT)

    def handle(number: int, frame: FrameType | None) -> None:
        with suppress(OSError, termios.error):  # The terminal has been closed.
            is_canonical = termios.tcgetattr(0)[_LOCAL_MODES] & termios.ICANON
            if not is_canonical and not _is_in_background():
                return
        if callable(resume):
            resume(number, frame)

    signal.signal(signal.SIGCONT, handle)


def _is_in_background() -> bool:
    try:
        return os.tcgetpgrp(0) != os.getpgrp()
    except OSError:  # The terminal does not control this process.
        return False
