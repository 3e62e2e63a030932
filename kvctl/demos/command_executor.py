"""Execution of a kvctl command line with its output captured.

In-process execution runs the same code as a command typed at a prompt, with the standard streams
replaced. The replacements are not terminals, so `--output table` is passed to get tables and notes.
A subprocess is slower, but leaves this process's terminal untouched, can be stopped at a timeout,
and can be replaced by another program.
"""

import io
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, nullcontext, redirect_stderr, redirect_stdout
from functools import partial
from pathlib import Path
from signal import SIGHUP, SIGQUIT, SIGTERM
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import msgspec
import psutil

from kvctl.cli.app import main
from kvctl.cli.parsing import wants_json
from kvctl.demos.child_process import SIGNAL_EXIT_BASE, ChildResult, Limits, run_child
from kvctl.demos.step_commands import runs_program
from kvctl.engine.base import Engine
from kvctl.errors import ExitCode, Terminated
from kvctl.paths.process_info import process_arguments
from kvctl.terminal.output import active_recording, recording

PROGRAM_OUTPUT_BYTES_MAX = 16 * 1024 * 1024
COMMAND_GRACE_S = 30.0
"""The time that an interrupted kvctl command, such as `check`, has to undo its changes."""
RECORDED_KVCTL = (sys.executable, "-P", "-m", "kvctl.demos.recorded_main")
OUTPUT_OPTIONS = ("--output", "table", "--no-color")
CLUSTER_VARIABLE = "KVCTL_CLUSTER"
"""Selects the cluster. With `-c`, hints would mention an option that the transcript omits."""


class CommandResult(NamedTuple):
    """The exit code and captured output of a command."""

    code: int
    stdout: bytes
    stderr: str
    is_from_program: bool = False
    """Whether another program replaced kvctl, so that the code has none of kvctl's meanings."""
    problem: str = ""
    """Why the result proves nothing, such as a timeout, or "" if the command ended normally."""

    def document(self, arguments: Sequence[str]) -> Any:
        """Return the document that selectors are evaluated against.

        For a command with JSON output, the document is:

        * the decoded output, which is a list for JSON Lines;
        * the error, `{"error": {"kind", ...}}`, if the command failed with nothing on stdout;
        * None if the expected JSON is missing or invalid.

        For any other command, the document is a dict of `stdout`, `stderr` and `exit`.
        """
        if not wants_json(list(arguments)):
            text = self.stdout.decode("utf-8", "replace")
            return {"stdout": text, "stderr": self.stderr, "exit": self.code}
        try:
            lines = [msgspec.json.decode(line) for line in self.stdout.splitlines() if line.strip()]
        except msgspec.DecodeError:
            return None
        if not lines and self.code != ExitCode.DONE and not self.is_from_program:
            return _parse_error(self.stderr)
        if len(lines) == 1 and "jsonl" not in " ".join(arguments):
            return lines[0]
        return lines


def recorded_document(recorded: Sequence[bytes], arguments: Sequence[str]) -> Any:
    """Return a recorded result as JSON output would have shown it, or None if there is none."""
    documents = [msgspec.json.decode(document) for document in recorded]
    lists_node = arguments[0] == "inspect" and any(word.startswith("--node") for word in arguments)
    lists_keys = arguments[0] == "scan" and "--count" not in arguments
    if lists_node or lists_keys or arguments[0] == "events":
        return documents
    return documents[-1] if documents else None


def _parse_error(stderr: str) -> Any:
    for line in stderr.splitlines():
        if line.startswith('{"error"'):
            return msgspec.json.decode(line)
    return None


Execute = Callable[[Sequence[str], bytes, float | None], CommandResult]
"""A function that runs a command, given the arguments after `kvctl`, its input and its timeout.

It raises `KeyboardInterrupt` if the command is interrupted.
"""


def run_on_cluster(
    cluster: str, arguments: Sequence[str], stdin: bytes, timeout_s: float | None
) -> CommandResult:
    """Run a command on the named cluster, in a subprocess only if it needs one."""
    if timeout_s is not None or runs_program(arguments):
        return run_in_subprocess(cluster, lambda: False, arguments, stdin, timeout_s)
    return run_in_process(cluster, arguments, stdin)


def run_in_process(cluster: str, arguments: Sequence[str], stdin: bytes) -> CommandResult:
    """Run a command in this process, on the named cluster."""
    with temporary_env(CLUSTER_VARIABLE, cluster):
        return _capture(partial(main, with_step_options(cluster, arguments)), stdin)


def run_on_engine(engine: Engine, arguments: Sequence[str], stdin: bytes) -> CommandResult:
    """Run a command in this process, on the given engine."""
    return _capture(partial(main, [*OUTPUT_OPTIONS, *arguments], engine=engine), stdin)


def _capture(run: Callable[[], int], stdin: bytes) -> CommandResult:
    out = io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True)
    err = io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True)
    stdin_before = sys.stdin
    sys.stdin = io.TextIOWrapper(io.BytesIO(stdin), encoding="utf-8")
    # As in a subprocess, a recording tells the command that its output goes to a transcript.
    transcript = recording() if active_recording() is None else nullcontext()
    try:
        with transcript, redirect_stdout(out), redirect_stderr(err):
            code = run()
    finally:
        sys.stdin = stdin_before
    if code == ExitCode.INTERRUPTED:
        raise KeyboardInterrupt
    if code - SIGNAL_EXIT_BASE in (SIGTERM, SIGHUP, SIGQUIT):
        raise Terminated(code - SIGNAL_EXIT_BASE)
    return CommandResult(code, _content(out), _content(err).decode("utf-8", "replace"))


def run_in_subprocess(
    cluster: str,
    is_canceled: Callable[[], bool],
    arguments: Sequence[str],
    stdin: bytes,
    timeout_s: float | None = None,
) -> CommandResult:
    """Run a command in a subprocess, and interrupt it once `is_canceled()` is true."""
    with closing(RecordedCommand(cluster, arguments)) as command:
        limits = command.limits._replace(timeout_s=timeout_s)
        try:
            child = run_child(command.argv, command.environment, stdin, limits, is_canceled)
        except (OSError, ValueError) as error:
            return CommandResult(ExitCode.FAILED, b"", "", problem=describe_spawn_error(error))
        recorded = active_recording()
        if recorded is not None and not child.exceeded:
            recorded += command.recorded()
        return command.result(child)


def describe_spawn_error(error: OSError | ValueError) -> str:
    """Describe why a subprocess did not start. An argument may be too long, or contain NUL."""
    return f"the command could not run: {error.strerror if isinstance(error, OSError) else error}"


class RecordedCommand:
    """How to run a kvctl command in a subprocess, and the file in which it saves its results."""

    def __init__(self, cluster: str, arguments: Sequence[str]) -> None:
        self._is_program = runs_program(arguments)
        self._folder = TemporaryDirectory(prefix="kvctl-results-")
        self._results = Path(self._folder.name, "results")
        self.argv = [*RECORDED_KVCTL, str(self._results), *with_step_options(cluster, arguments)]
        self.environment = os.environ | {CLUSTER_VARIABLE: cluster}
        if self._is_program:
            self.limits = Limits(output_bytes=PROGRAM_OUTPUT_BYTES_MAX)
        else:
            self.limits = Limits(interrupt_grace_s=COMMAND_GRACE_S)

    def is_replaced(self, pid: int) -> bool:
        """Return True if the subprocess is now running another program instead of kvctl."""
        try:
            process = psutil.Process(pid)
            if argv := process_arguments(process):
                return str(self._results) not in argv
            # A setuid program may hide its arguments. Otherwise, they are only briefly unavailable.
            return process.uids().effective != os.geteuid()
        except psutil.AccessDenied:  # The program is setuid.
            return True
        except psutil.NoSuchProcess:
            return False

    def recorded(self) -> list[bytes]:
        """Return the result documents of the subprocess, which must have exited."""
        return self._results.read_bytes().splitlines() if self._results.exists() else []

    def result(self, child: ChildResult) -> CommandResult:
        return CommandResult(
            child.code,
            child.stdout,
            child.stderr.decode("utf-8", "replace"),
            is_from_program=self._is_program and not self._results.exists(),
            problem=child.exceeded,
        )

    def close(self) -> None:
        self._folder.cleanup()


def with_step_options(cluster: str, arguments: Sequence[str]) -> list[str]:
    """Return a step's arguments with the global options that every step gets."""
    # `check` ignores the environment variable and starts its own cluster unless it gets -c.
    selected = ("--cluster", cluster) if list(arguments[:1]) == ["check"] else ()
    return [*selected, *OUTPUT_OPTIONS, *arguments]


@contextmanager
def temporary_env(name: str, value: str) -> Iterator[None]:
    """Set an environment variable for the duration of a `with` block."""
    before = os.environ.get(name)
    os.environ[name] = value
    try:
        yield
    finally:
        if before is None:
            del os.environ[name]
        else:
            os.environ[name] = before


def _content(stream: io.TextIOWrapper) -> bytes:
    buffer = stream.buffer
    assert isinstance(buffer, io.BytesIO)
    return buffer.getvalue()
