"""Helpers that run the CLI in the test process and capture its output."""

import io
import json
import os
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Any, NamedTuple, TextIO

import pytest

from kvctl.cli.app import main


class CommandResult(NamedTuple):
    """A command's exit code and output."""

    code: int
    stdout: bytes
    stderr: str

    @property
    def text(self) -> str:
        return self.stdout.decode()

    @property
    def document(self) -> Any:
        """The JSON document on stdout."""
        return json.loads(self.stdout)

    @property
    def lines(self) -> list[Any]:
        """The JSON Lines on stdout."""
        return [json.loads(line) for line in self.stdout.splitlines()]

    @property
    def error(self) -> dict[str, Any]:
        """The JSON error on stderr."""
        (line,) = [line for line in self.stderr.splitlines() if line.startswith('{"error"')]
        error: dict[str, Any] = json.loads(line)["error"]
        return error


def without_reader() -> TextIO:
    """Return the write end of a pipe whose read end is closed."""
    reader, writer = os.pipe()
    os.close(reader)
    return os.fdopen(writer, "w")


def _pipe_with(content: bytes) -> TextIO:
    """Return the read end of a pipe whose writer has sent a few bytes and exited."""
    reader, writer = os.pipe()
    os.write(writer, content)
    os.close(writer)
    return os.fdopen(reader)


class _Stream(io.TextIOWrapper):
    """An in-memory standard stream that can pretend to be a terminal."""

    def __init__(self, content: bytes = b"", *, terminal: bool = False) -> None:
        self.bytes = io.BytesIO(content)
        super().__init__(self.bytes, encoding="utf-8", write_through=True)
        self._terminal = terminal

    def isatty(self) -> bool:
        return self._terminal


class Command:
    """A callable that runs a kvctl command line with captured standard streams."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._monkeypatch = monkeypatch

    def __call__(
        self,
        *arguments: str,
        stdin: bytes | None = None,
        piped: bytes | None = None,
        typed: bytes = b"",
        terminal: bool = False,
        closed: Sequence[str] = (),
    ) -> CommandResult:
        """Run the command and return its result.

        If `stdin` is None, standard input is a terminal that supplies `typed`. `terminal` makes
        stdout a terminal, and also stderr if something is typed. `closed` names the streams
        ("stdout", "stderr") to replace with a broken pipe. `piped` makes standard input a real
        pipe with that content.
        """
        out, err = _Stream(terminal=terminal), _Stream(terminal=terminal and bool(typed))
        with self._monkeypatch.context() as patch, ExitStack() as stack:
            patch.setattr(sys, "argv", ["kvctl", *arguments])
            patch.setattr(
                sys, "stdin", _Stream(typed if stdin is None else stdin, terminal=stdin is None)
            )
            if piped is not None:
                patch.setattr(sys, "stdin", stack.enter_context(_pipe_with(piped)))
            patch.setattr(sys, "stdout", out)
            patch.setattr(sys, "stderr", err)
            for name in closed:
                patch.setattr(sys, name, stack.enter_context(without_reader()))
            code = main(arguments)
        return CommandResult(code, out.bytes.getvalue(), err.bytes.getvalue().decode())
