"""A step's child process, which is stopped together with everything that it has started.

The child leads a new session, so that closing the terminal cannot kill it halfway. The session also
identifies its descendants, including orphans and those in other process groups. A daemon, such as
a node or a gateway, starts a session of its own, and therefore keeps running.
"""

from __future__ import annotations

import math
import os
import selectors
import signal
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from subprocess import PIPE, Popen, TimeoutExpired
from tempfile import TemporaryFile
from typing import NamedTuple

import psutil

from kvctl.demos.signals import defer_signals
from kvctl.text.durations import format_duration
from kvctl.text.sizes import format_size

POLL_INTERVAL_S = 0.05
GRACE_S = 5.0
"""The time that a process has to exit before it receives a stronger signal."""
SIGNAL_EXIT_BASE = 128
"""A shell reports death by a signal as this number plus that of the signal."""
_READ_BYTES = 1024 * 1024
"""Enough to empty a pipe in one read."""


class Limits(NamedTuple):
    """When to stop a child process."""

    timeout_s: float | None = None
    output_bytes: int | None = None
    """The limit on each output stream."""
    interrupt_grace_s: float = GRACE_S
    """The time that the child has to clean up after SIGINT."""


class ChildResult(NamedTuple):
    """The exit code and output of a child process."""

    code: int
    stdout: bytes
    stderr: bytes
    exceeded: str
    """A description of the limit that the child reached, or ""."""


def run_child(
    argv: Sequence[str],
    environment: Mapping[str, str],
    stdin: bytes,
    limits: Limits,
    is_canceled: Callable[[], bool],
) -> ChildResult:
    """Run a process until it exits or reaches a limit, and leave nothing running in its session.

    Raise `KeyboardInterrupt` once `is_canceled()` is true, and `OSError` or `ValueError` if the
    process cannot be started.
    """
    with ExitStack() as stack:
        with defer_signals():
            child = _Child(argv, environment, stdin, limits)
            stack.callback(child.stop)
        exceeded = child.wait(is_canceled)
    return child.result(exceeded)


def describe_timeout(timeout_s: float) -> str:
    return f"the command reached its timeout of {format_duration(timeout_s)}"


class _Child:
    """A session leader, and the output of its session."""

    def __init__(
        self, argv: Sequence[str], environment: Mapping[str, str], stdin: bytes, limits: Limits
    ) -> None:
        self._limits = limits
        self._stdout, self._stderr = bytearray(), bytearray()
        self._overflow = ""
        with TemporaryFile() as file:  # Unlike a pipe, a file never blocks this process.
            file.write(stdin)
            file.seek(0)
            self._process = Popen(
                argv, stdin=file, stdout=PIPE, stderr=PIPE, env=environment, start_new_session=True
            )
        assert self._process.stdout and self._process.stderr
        self._pipes = selectors.DefaultSelector()
        self._pipes.register(self._process.stdout, selectors.EVENT_READ, self._stdout)
        self._pipes.register(self._process.stderr, selectors.EVENT_READ, self._stderr)

    def wait(self, is_canceled: Callable[[], bool]) -> str:
        """Wait for the leader to exit, and return "", or describe the limit that came first.

        This does not wait for the end of the output, which a background process may keep open.
        """
        timeout_s = self._limits.timeout_s or math.inf
        self._read_until(lambda: self._has_exited() or self._overflow or is_canceled(), timeout_s)
        if self._has_exited() or self._overflow:
            return self._overflow
        if is_canceled():
            raise KeyboardInterrupt
        return describe_timeout(timeout_s)

    def stop(self) -> None:
        """Stop the session: first as Ctrl-C would, then with SIGTERM, and finally with SIGKILL."""
        with defer_signals(), self._process, self._pipes:
            if not self._has_exited():
                self._signal_session(signal.SIGINT)
                self._read_until(self._has_exited, self._limits.interrupt_grace_s)
            if self._signal_session(signal.SIGTERM):
                self._read_until(lambda: not self._session(), GRACE_S)
                self._read_until(lambda: not self._signal_session(signal.SIGKILL), GRACE_S)
            self._read(0)

    def result(self, exceeded: str) -> ChildResult:
        """Return the result of a child that has been stopped."""
        code = self._process.returncode
        return ChildResult(
            code if code >= 0 else SIGNAL_EXIT_BASE - code,
            bytes(self._stdout),
            bytes(self._stderr),
            exceeded or self._overflow,
        )

    def _has_exited(self) -> bool:
        return self._process.poll() is not None

    def _session(self) -> list[psutil.Process]:
        """Return the session's live processes."""
        members = []
        for pid in psutil.pids():
            with suppress(ProcessLookupError, PermissionError, psutil.NoSuchProcess):
                if os.getsid(pid) == self._process.pid:
                    process = psutil.Process(pid)
                    if process.status() != psutil.STATUS_ZOMBIE:
                        members.append(process)
        return members

    def _signal_session(self, number: signal.Signals) -> bool:
        """Signal every process in the session. Return True if there was any."""
        members = self._session()
        for process in members:
            with suppress(psutil.NoSuchProcess, psutil.AccessDenied):  # `sudo` forwards signals.
                process.send_signal(number)
        return bool(members)

    def _read_until(self, condition: Callable[[], object], timeout_s: float) -> None:
        deadline_s = time.monotonic() + timeout_s
        while not condition() and time.monotonic() < deadline_s:
            if self._pipes.get_map() or self._has_exited():
                self._read(POLL_INTERVAL_S)
            else:
                with suppress(TimeoutExpired):
                    self._process.wait(POLL_INTERVAL_S)

    def _read(self, timeout_s: float) -> None:
        """Collect the available output. Once a stream exceeds the limit, discard it."""
        limit = self._limits.output_bytes
        for pipe, _ in self._pipes.select(timeout_s):
            chunk = os.read(pipe.fd, _READ_BYTES)
            if not chunk:
                self._pipes.unregister(pipe.fileobj)
            elif limit is not None and len(pipe.data) + len(chunk) > limit:
                self._overflow = f"the command printed more than {format_size(limit)}"
                pipe.data.clear()
            elif not self._overflow:
                pipe.data.extend(chunk)
