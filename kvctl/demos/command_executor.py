"""Execution of a kvctl command line with its output captured.

In-process execution runs the same code as a command typed at a prompt, with the standard streams
replaced. The replacements are not terminals, so `--output table` is passed to get tables and notes.
A subprocess is slower, but leaves this process's terminal untouched.
"""

from __future__ import annotations

import io
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from functools import partial
from signal import SIGINT
from subprocess import PIPE, Popen, TimeoutExpired
from tempfile import NamedTemporaryFile, TemporaryFile
from typing import Any, NamedTuple

import msgspec

from kvctl.cli.app import main
from kvctl.engine.base import Engine
from kvctl.errors import ExitCode
from kvctl.terminal.output import active_recording
from kvctl.text.command_hints import wants_json

POLL_INTERVAL_S = 0.2
KVCTL = (sys.executable, "-P", "-m", "kvctl")
RECORDED_KVCTL = (*KVCTL[:-1], "kvctl.demos.recorded_main")
OUTPUT_OPTIONS = ("--output", "table", "--no-color")
CLUSTER_VARIABLE = "KVCTL_CLUSTER"
"""Selects the cluster. With `-c`, hints would mention an option that the transcript omits."""


class CommandResult(NamedTuple):
    """The exit code and captured output of a command."""

    code: int
    stdout: bytes
    stderr: str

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
        if not lines and self.code != ExitCode.DONE:
            return _parse_error(self.stderr)
        if len(lines) == 1 and "jsonl" not in " ".join(arguments):
            return lines[0]
        return lines


def recorded_document(recorded: Sequence[bytes], arguments: Sequence[str]) -> Any:
    """Return a recorded result as JSON output would have shown it, or None if there is none."""
    documents = [msgspec.json.decode(document) for document in recorded]
    lists_node = arguments[0] == "inspect" and any(word.startswith("--node") for word in arguments)
    if lists_node or arguments[0] in ("events", "scan"):
        return documents
    return documents[-1] if documents else None


def _parse_error(stderr: str) -> Any:
    for line in stderr.splitlines():
        if line.startswith('{"error"'):
            return msgspec.json.decode(line)
    return None


Execute = Callable[[Sequence[str], bytes], CommandResult]
"""A function that runs a command, given the arguments after `kvctl` and its standard input.

It raises `KeyboardInterrupt` if the command is interrupted.
"""


def run_in_process(cluster: str, arguments: Sequence[str], stdin: bytes) -> CommandResult:
    """Run a command in this process, on the named cluster."""
    with temporary_env(CLUSTER_VARIABLE, cluster):
        return _capture(partial(main, _with_options(cluster, arguments)), stdin)


def run_on_engine(engine: Engine, arguments: Sequence[str], stdin: bytes) -> CommandResult:
    """Run a command in this process, on the given engine."""
    return _capture(partial(main, [*OUTPUT_OPTIONS, *arguments], engine=engine), stdin)


def _capture(run: Callable[[], int], stdin: bytes) -> CommandResult:
    out = io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True)
    err = io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True)
    stdin_before = sys.stdin
    sys.stdin = io.TextIOWrapper(io.BytesIO(stdin), encoding="utf-8")
    try:
        with redirect_stdout(out), redirect_stderr(err):
            code = run()
    finally:
        sys.stdin = stdin_before
    if code == ExitCode.INTERRUPTED:
        raise KeyboardInterrupt
    return CommandResult(code, _content(out), _content(err).decode("utf-8", "replace"))


def run_in_subprocess(
    cluster: str,
    is_canceled: Callable[[], bool],
    arguments: Sequence[str],
    stdin: bytes,
    *,
    program: Sequence[str] = KVCTL,
) -> CommandResult:
    """Run a command in a subprocess, so that this process can keep drawing its UI.

    Interrupt the command if `is_canceled()` changes from False to True while it runs.
    """
    words, recorded = _with_options(cluster, arguments), active_recording()
    if recorded is None:
        return _communicate([*program, *words], cluster, is_canceled, stdin)
    with NamedTemporaryFile(prefix="kvctl-results-") as file:
        result = _communicate([*RECORDED_KVCTL, file.name, *words], cluster, is_canceled, stdin)
        recorded += file.read().splitlines()
    return result


def _communicate(
    argv: Sequence[str], cluster: str, is_canceled: Callable[[], bool], stdin: bytes
) -> CommandResult:
    was_canceled = is_canceled()
    env = os.environ | {CLUSTER_VARIABLE: cluster}
    # The input is a file, because `communicate` stops writing to a pipe after its first timeout.
    with TemporaryFile() as file:
        file.write(stdin)
        file.seek(0)
        # Use a new session, so that closing the terminal cannot kill a command halfway.
        process = Popen(argv, stdin=file, stdout=PIPE, stderr=PIPE, env=env, start_new_session=True)
    with process:
        while True:
            try:
                out, err = process.communicate(timeout=POLL_INTERVAL_S)
            except TimeoutExpired:
                if is_canceled() and not was_canceled:
                    process.send_signal(SIGINT)
                    raise KeyboardInterrupt from None
            else:
                return CommandResult(process.returncode, out, err.decode("utf-8", "replace"))


def _with_options(cluster: str, arguments: Sequence[str]) -> list[str]:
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
