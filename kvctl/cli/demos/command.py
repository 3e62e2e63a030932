"""Running a kvctl command line, and catching what it prints.

Inside this process the same code runs as for a command typed at a prompt. Standard output and input
are replaced meanwhile. They are no terminal, but `--output table` makes the command print tables
and notes. A process of its own takes longer, and leaves the terminal of this one alone.
"""

from __future__ import annotations

import io
import sys
from collections.abc import Callable, Sequence
from contextlib import redirect_stderr, redirect_stdout
from signal import SIGINT
from subprocess import PIPE, Popen, TimeoutExpired
from typing import Any, NamedTuple

import msgspec

from kvctl.cli.app import main
from kvctl.errors import ExitCode
from kvctl.output.text.command_lines import wants_json

LOOK_INTERVAL_S = 0.2
KVCTL = (sys.executable, "-P", "-m", "kvctl")


class CommandResult(NamedTuple):
    """What a command left behind."""

    code: int
    stdout: bytes
    stderr: str

    def document(self, arguments: Sequence[str]) -> Any:
        """The document that selections read: the printed JSON, or without `-o json` the plain
        texts.

        For JSON Lines it is a list. If the command failed and printed nothing on stdout, it is the
        error, `{"error": {"kind", ...}}`. None if the command should have printed JSON and did not.
        """
        if not wants_json(list(arguments)):
            text = self.stdout.decode("utf-8", "replace")
            return {"stdout": text, "stderr": self.stderr, "exit": self.code}
        try:
            lines = [msgspec.json.decode(line) for line in self.stdout.splitlines() if line.strip()]
        except msgspec.DecodeError:
            return None
        if not lines and self.code != ExitCode.DONE:
            return _error_in(self.stderr)
        if len(lines) == 1 and "jsonl" not in " ".join(arguments):
            return lines[0]
        return lines


def _error_in(stderr: str) -> Any:
    for line in stderr.splitlines():
        if line.startswith('{"error"'):
            return msgspec.json.decode(line)
    return None


Execute = Callable[[Sequence[str], bytes], CommandResult]
"""Runs a command line: the arguments after `kvctl`, and its standard input. Raises
`KeyboardInterrupt` when the command was interrupted."""


def run_here(cluster: str, arguments: Sequence[str], stdin: bytes) -> CommandResult:
    """Run a command in this process."""
    out = io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True)
    err = io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True)
    stdin_before = sys.stdin
    sys.stdin = io.TextIOWrapper(io.BytesIO(stdin), encoding="utf-8")
    try:
        with redirect_stdout(out), redirect_stderr(err):
            code = main([*_options(cluster), *arguments])
    finally:
        sys.stdin = stdin_before
    if code == ExitCode.INTERRUPTED:
        raise KeyboardInterrupt
    return CommandResult(code, _content(out), _content(err).decode("utf-8", "replace"))


def run_apart(
    cluster: str,
    is_left: Callable[[], bool],
    arguments: Sequence[str],
    stdin: bytes,
    *,
    program: Sequence[str] = KVCTL,
) -> CommandResult:
    """Run a command in a process of its own, so that this one can draw meanwhile.

    It is interrupted when `is_left` becomes true.
    """
    was_left, unsent = is_left(), stdin or None
    line = [*program, *_options(cluster), *arguments]
    with Popen(line, stdin=PIPE, stdout=PIPE, stderr=PIPE) as process:
        while True:
            try:
                out, err = process.communicate(unsent, timeout=LOOK_INTERVAL_S)
            except TimeoutExpired:
                unsent = None
                if is_left() and not was_left:
                    process.send_signal(SIGINT)
                    raise KeyboardInterrupt from None
            else:
                return CommandResult(process.returncode, out, err.decode("utf-8", "replace"))


def _options(cluster: str) -> tuple[str, ...]:
    return ("--cluster", cluster, "--output", "table", "--no-color")


def _content(stream: io.TextIOWrapper) -> bytes:
    buffer = stream.buffer
    assert isinstance(buffer, io.BytesIO)
    return buffer.getvalue()
