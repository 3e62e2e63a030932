"""A step's child process, which is stopped together with everything that it has started.

The child leads a new session, so that closing the terminal cannot kill it halfway. The session also
identifies its descendants, including orphans and those in other process groups.
"""

from __future__ import annotations

import math
import signal
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from functools import partial
from subprocess import PIPE, Popen
from tempfile import TemporaryFile
from typing import NamedTuple

import psutil

from kvctl.processes.job import GRACE_S, Job, session_members
from kvctl.processes.signal_deferral import defer_signals
from kvctl.text.durations import format_duration
from kvctl.text.sizes import format_size

SIGNAL_EXIT_BASE = 128
"""A shell reports death by a signal as this number plus that of the signal."""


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
            child = ChildProcess(argv, environment, stdin, limits)
            stack.callback(child.stop)
        exceeded = child.wait(is_canceled)
    return child.result(exceeded)


def describe_timeout(timeout_s: float) -> str:
    return f"the command reached its timeout of {format_duration(timeout_s)}"


class ChildProcess(Job):
    """A session leader, and the output of its session."""

    def __init__(
        self,
        argv: Sequence[str],
        environment: Mapping[str, str],
        stdin: bytes,
        limits: Limits,
        pass_fds: Sequence[int] = (),
    ) -> None:
        self._limits = limits
        self.stdout, self.stderr = bytearray(), bytearray()
        self._overflow = ""
        with TemporaryFile() as file:  # Unlike a pipe, a file never blocks this process.
            file.write(stdin)
            file.seek(0)
            process = Popen(
                argv,
                stdin=file,
                stdout=PIPE,
                stderr=PIPE,
                env=environment,
                pass_fds=pass_fds,
                start_new_session=True,
            )
        super().__init__(process)
        self.pid = process.pid
        assert process.stdout and process.stderr
        self._read_from(process.stdout, partial(self._collect, self.stdout))
        self._read_from(process.stderr, partial(self._collect, self.stderr))

    def members(self) -> list[psutil.Process]:
        return session_members(self.pid)

    def wait(self, is_canceled: Callable[[], bool]) -> str:
        """Wait for the leader to exit, and return "", or describe the limit that came first.

        This does not wait for the end of the output, which a background process may keep open.
        """
        timeout_s = self._limits.timeout_s or math.inf
        self.wait_until(lambda: self.has_exited() or self._overflow or is_canceled(), timeout_s)
        if self.has_exited() or self._overflow:
            return self._overflow
        if is_canceled():
            raise KeyboardInterrupt
        return describe_timeout(timeout_s)

    def stop(self) -> None:
        """Stop the session: first as Ctrl-C would, then with SIGTERM, and finally with SIGKILL."""
        with defer_signals(), closing(self):
            if not self.has_exited():
                self.signal_all(signal.SIGINT)
                self.wait_until(self.has_exited, self._limits.interrupt_grace_s)
            self.terminate()

    def result(self, exceeded: str) -> ChildResult:
        """Return the result of a child that has been stopped."""
        code = self._process.returncode
        return ChildResult(
            code if code >= 0 else SIGNAL_EXIT_BASE - code,
            bytes(self.stdout),
            bytes(self.stderr),
            exceeded or self._overflow,
        )

    def _collect(self, stream: bytearray, chunk: bytes) -> None:
        """Add output to a stream. Once a stream exceeds the limit, discard it."""
        limit = self._limits.output_bytes
        if limit is not None and len(stream) + len(chunk) > limit:
            self._overflow = f"the command printed more than {format_size(limit)}"
            stream.clear()
        elif not self._overflow:
            stream.extend(chunk)
