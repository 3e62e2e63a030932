"""A user's program with the processes that it has started, and the sequence that stops them.

A job is first interrupted, as by Ctrl-C. What remains after a grace period receives SIGTERM, and
what remains after another receives SIGKILL. The job's output is read throughout, so that a full
pipe cannot block its cleanup. A daemon, such as a node or a gateway, starts a session of its own,
and therefore keeps running.
"""

import os
import selectors
import signal
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from subprocess import Popen, TimeoutExpired
from typing import IO, TYPE_CHECKING

if TYPE_CHECKING:
    import psutil

POLL_INTERVAL_S = 0.05
GRACE_S = 5.0
"""The time that a process has to exit before it receives a stronger signal."""
_READ_BYTES = 1024 * 1024
"""Enough to empty a pipe in one read."""


class Job(ABC):
    """A child process, its descendants and its pipes."""

    def __init__(self, process: Popen[bytes]) -> None:
        self._process = process
        self._pipes = selectors.DefaultSelector()
        """The open pipes, each with the function to call when it is ready."""

    @abstractmethod
    def members(self) -> list[psutil.Process]:
        """Return the job's live processes."""

    def has_exited(self) -> bool:
        """Return True if the child process has exited. Its descendants may still be running."""
        return self._process.poll() is not None

    def wait_until(self, condition: Callable[[], object], timeout_s: float) -> None:
        """Serve the pipes until the condition holds or the timeout expires."""
        deadline_s = time.monotonic() + timeout_s
        while not condition() and time.monotonic() < deadline_s:
            if self._pipes.get_map() or self.has_exited():
                self._serve_pipes(POLL_INTERVAL_S)
            else:
                with suppress(TimeoutExpired):
                    self._process.wait(POLL_INTERVAL_S)

    def signal_all(self, number: int) -> bool:
        """Signal every process of the job. Return True if there was any."""
        members = self.members()
        for process in members:
            with suppress(ProcessLookupError, PermissionError):  # `sudo` forwards signals.
                os.kill(process.pid, number)
        return bool(members)

    def terminate(self) -> None:
        """Stop the remaining processes with SIGTERM, and after the grace period with SIGKILL."""
        if self.signal_all(signal.SIGTERM):
            self.wait_until(lambda: not self.members(), GRACE_S)
            self.wait_until(lambda: not self.signal_all(signal.SIGKILL), GRACE_S)

    def close(self) -> None:
        """Read the output that is already in the pipes, close them, and reap the child process."""
        with self._process, self._pipes:
            self._serve_pipes(0)

    def _read_from(self, pipe: IO[bytes], receive: Callable[[bytes], None]) -> None:
        """Pass the pipe's data to `receive` as it arrives, and close the pipe at its end."""

        def read() -> None:
            if chunk := os.read(pipe.fileno(), _READ_BYTES):
                receive(chunk)
            else:
                self._close_pipe(pipe)

        self._pipes.register(pipe, selectors.EVENT_READ, read)

    def _close_pipe(self, pipe: IO[bytes]) -> None:
        self._pipes.unregister(pipe)
        pipe.close()

    def _serve_pipes(self, timeout_s: float) -> None:
        for pipe, _ in self._pipes.select(timeout_s):
            pipe.data()


def session_members(
    session_id: int, matches: Callable[[psutil.Process], bool] = lambda _: True
) -> list[psutil.Process]:
    """Return the live processes of a session for which `matches` is true."""
    import psutil  # noqa: PLC0415 - not in a browser

    members = []
    for pid in psutil.pids():
        with suppress(ProcessLookupError, PermissionError, psutil.Error):
            if os.getsid(pid) == session_id:
                process = psutil.Process(pid)
                if process.status() != psutil.STATUS_ZOMBIE and matches(process):
                    members.append(process)
    return members
