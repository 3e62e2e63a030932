"""A step's child process, which is stopped together with everything that it has started.

The child leads a new session, so that closing the terminal cannot kill it halfway. The session also
identifies its descendants, including orphans and those in other process groups.
"""

import math
import os
import signal
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from subprocess import PIPE, Popen
from tempfile import TemporaryFile
from typing import NamedTuple

import psutil

from kvctl.demos.pipelines import ignores_interrupt, may_hide_pipeline, parent_ids, pipeline_readers
from kvctl.processes.job import GRACE_S, POLL_INTERVAL_S, Job, session_members
from kvctl.processes.signal_deferral import defer_signals
from kvctl.text.durations import format_duration
from kvctl.text.sizes import format_size

SIGNAL_EXIT_BASE = 128
"""A shell reports death by a signal as this number plus that of the signal."""
STOPPED_CODES = tuple(
    SIGNAL_EXIT_BASE + number for number in (signal.SIGINT, signal.SIGTERM, signal.SIGKILL)
)
"""The exit codes of a child that has died of one of the signals that stop it."""
_STDIO_BUFFER_BYTES = 4096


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
        self.cut_off = ""
        """Why some output may be missing after `stop_and_drain`, or else ""."""
        self.had_pipeline = False
        """Whether `stop_and_drain` found a process that was reading another one's output."""
        self.undisturbed_output: tuple[bytes, bytes] | None = None
        """The stdout and stderr up to a signal that may have caused errors, if there was one."""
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

    def stop_and_drain(self) -> None:
        """Stop the session as `stop` does, but let its last output pass through any pipeline."""
        with defer_signals(), closing(self):
            self._interrupt_writers_first()
            remaining = {process.pid for process in self.members()}
            is_output_open = self._is_output_open()
            self.terminate()
        has_died = self.result("").code in STOPPED_CODES
        if remaining and is_output_open and (has_died or remaining != {self.pid}):
            self.cut_off = "a process did not exit on SIGINT, and had to be terminated"
        elif has_died and len(self.stdout) >= _STDIO_BUFFER_BYTES and self.stdout[-1:] != b"\n":
            self.cut_off = "the program died of the signal in the middle of a line"

    def _interrupt_writers_first(self) -> None:
        """Interrupt the session, but give the readers in a pipeline time to reach end-of-file."""
        members = self.members()
        readers = pipeline_readers(members)
        self.had_pipeline = bool(readers)
        if may_hide_pipeline(members):
            self.cut_off = "the signal may have ended a pipeline before the program's last output"

        def have_exited() -> bool:
            """Return True if only processes that will not exit without SIGTERM are left."""
            return self.has_exited() and all(
                ignores_interrupt(process) and process.pid not in readers
                for process in self.members()
            )

        writers = [process for process in members if process.pid not in readers]
        parents, output = parent_ids(writers), self._output()
        _interrupt(writers)
        self.wait_until(have_exited, self._limits.interrupt_grace_s)
        remaining = self.members()
        pids = {process.pid for process in remaining}
        if any(pid not in pids and parent in pids - readers for pid, parent in parents.items()):
            # A script has outlived the signal, and may report its interrupted command as failed.
            self.undisturbed_output = output
        if pids & readers:
            self.cut_off = "a process in the pipeline was still reading, and had to be interrupted"
            self.undisturbed_output = self.undisturbed_output or self._output()
            _interrupt(process for process in remaining if process not in writers)
            self.wait_until(have_exited, self._limits.interrupt_grace_s)

    def _output(self) -> tuple[bytes, bytes]:
        return bytes(self.stdout), bytes(self.stderr)

    def _is_output_open(self) -> bool:
        """Return True if any process can still write to the child's stdout or stderr."""
        self.wait_until(lambda: not self._pipes.get_map(), POLL_INTERVAL_S)
        return bool(self._pipes.get_map())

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


def _interrupt(processes: Iterable[psutil.Process]) -> None:
    for process in processes:
        with suppress(ProcessLookupError, PermissionError):  # `sudo` forwards signals.
            os.kill(process.pid, signal.SIGINT)
