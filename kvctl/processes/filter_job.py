"""Passing data through a user's program, as a shell does for `$(PROGRAM)`.

The program shares kvctl's process group, so that it can use the terminal. It has finished once it
has exited and its standard output is closed. Its background processes are stopped only if it is
aborted. Ctrl-C can orphan them first, so a variable in their environment identifies them too.
"""

import math
import os
import select
import selectors
import signal
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from subprocess import PIPE, Popen
from typing import TYPE_CHECKING, NamedTuple

from kvctl.processes.job import GRACE_S, Job, session_members
from kvctl.processes.signal_deferral import defer_signals
from kvctl.terminal.controlling_terminal import ControllingTerminal
from kvctl.text.sizes import format_size
from kvctl_node.errors import TooLargeError

if TYPE_CHECKING:
    import psutil

_JOB_VARIABLE = "_KVCTL_JOB"
_KEYBOARD_SIGNALS = (signal.SIGINT, signal.SIGQUIT)

OnStderr = Callable[[bytes], None]


class FilterResult(NamedTuple):
    """The output of a program, and how it ended."""

    stdout: bytes
    failure: str
    """A phrase such as "exited with code 3", or "" if the program succeeded."""


def run_filter(
    argv: Sequence[str],
    data: bytes,
    bytes_max: int,
    on_stderr: OnStderr | None,
    variables: Mapping[str, str] | None = None,
) -> FilterResult:
    """Run a program with `data` as its input, and `variables` added to its environment.

    The program inherits stderr if `on_stderr` is None.

    A signal that ends kvctl takes effect after the program has been stopped. If the signal's
    handler returns, the result is a failure. Raises `OSError` if the program cannot start, and
    `TooLargeError` as soon as a captured stream exceeds `bytes_max`.
    """
    with defer_signals() as signals, closing(ControllingTerminal()) as terminal:
        with closing(_FilterJob(argv, data, bytes_max, on_stderr, variables or {})) as job:
            job.wait_until(lambda: signals or job.has_overflowed or job.is_finished(), math.inf)
            if signals:
                _interrupt(job, signals[0], terminal)
            if signals or job.has_overflowed:
                job.terminate()
        if signals or job.code < 0:
            terminal.restore()
    if signals:
        return FilterResult(b"", "was interrupted")
    if job.has_overflowed:
        raise TooLargeError(
            f"the command printed more than {format_size(bytes_max)}; nothing was written",
            hint="use a command that prints only the new value",
        )
    return FilterResult(bytes(job.stdout), _describe_failure(job.code))


def enclosing_job_owner() -> int | None:
    """Return the pid of the kvctl process whose program this process is part of, if any."""
    pid = os.environ.get(_JOB_VARIABLE, "").partition("-")[0]
    return int(pid) if pid.isdecimal() else None


def _interrupt(job: Job, number: int, terminal: ControllingTerminal) -> None:
    """Give a job the grace period to handle a signal, unless `terminate` will send that signal."""
    if number == signal.SIGTERM:
        return
    # The terminal signals the whole process group, and a second signal could abort the cleanup.
    if not (number in _KEYBOARD_SIGNALS and terminal.is_foreground()):
        job.signal_all(number)
    job.wait_until(lambda: not job.members(), GRACE_S)


def _describe_failure(code: int) -> str:
    if code < 0:
        return f"was killed by signal {-code}"
    return f"exited with code {code}" if code else ""


class _FilterJob(Job):
    """A program in kvctl's process group, with its input and output on pipes."""

    def __init__(
        self,
        argv: Sequence[str],
        data: bytes,
        bytes_max: int,
        on_stderr: OnStderr | None,
        variables: Mapping[str, str],
    ) -> None:
        self.stdout = bytearray()
        self.has_overflowed = False
        self._unsent = memoryview(data)
        self._id = f"{os.getpid()}-{os.urandom(8).hex()}"
        self._members: list[psutil.Process] = []
        environment = {**os.environ, **variables, _JOB_VARIABLE: self._id}
        stderr = PIPE if on_stderr else None
        process = Popen(argv, stdin=PIPE, stdout=PIPE, stderr=stderr, env=environment)
        super().__init__(process)
        assert process.stdin and process.stdout
        self._input, self._output = process.stdin, process.stdout
        self._pipes.register(self._input, selectors.EVENT_WRITE, self._send_input)
        self._read_from(self._output, self._limit(self.stdout.extend, bytes_max))
        if process.stderr and on_stderr:
            self._read_from(process.stderr, self._limit(on_stderr, bytes_max))

    @property
    def code(self) -> int:
        """The exit code of a closed job, which is negative if a signal killed the program."""
        return self._process.returncode

    def is_finished(self) -> bool:
        return self.has_exited() and self._output.closed

    def members(self) -> list[psutil.Process]:
        # The second session exists only if the program has started one, as `setsid` does.
        self._members = [
            *session_members(os.getsid(0), self._is_member),
            *session_members(self._process.pid),
        ]
        return self._members

    def _is_member(self, process: psutil.Process) -> bool:
        from kvctl.paths.process_info import process_environment  # noqa: PLC0415 - not in a browser

        return (
            process in self._members
            or any(ancestor.pid == self._process.pid for ancestor in (process, *process.parents()))
            or (process_environment(process) or {}).get(_JOB_VARIABLE) == self._id
        )

    def _send_input(self) -> None:
        """Write as much as a ready pipe accepts without blocking."""
        try:
            sent = os.write(self._input.fileno(), self._unsent[: select.PIPE_BUF])
        except BrokenPipeError:  # The program does not have to read its input.
            sent = len(self._unsent)
        self._unsent = self._unsent[sent:]
        if not self._unsent:
            self._close_pipe(self._input)

    def _limit(self, receive: Callable[[bytes], None], bytes_max: int) -> Callable[[bytes], None]:
        """Wrap `receive` so that it gets no more than `bytes_max` in total."""
        total_bytes = 0

        def receive_within_limit(chunk: bytes) -> None:
            nonlocal total_bytes
            total_bytes += len(chunk)
            if total_bytes > bytes_max:
                self.has_overflowed = True
            else:
                receive(chunk)

        return receive_within_limit
