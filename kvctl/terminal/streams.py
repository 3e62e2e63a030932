"""The standard streams when nobody reads them any more.

A reader may end at any moment: `kvctl load 2>&1 | head -1`. What follows depends on the stream.

* stderr: messages are lost, and the command continues. Its exit code tells how it ended.
* stdout: the reader has all it wanted. A command that only reads ends quietly (`ReaderGoneError`).
  A command that changes something, or whose exit code is the answer, continues without output.
"""

from __future__ import annotations

import fcntl
import io
import os
import select
import sys
import time
from typing import BinaryIO, TextIO

from kvctl.text.escaping import printable
from kvctl.text.wrap import rows_of
from kvctl_node.errors import InvalidRequestError


class ReaderGoneError(Exception):
    """Nobody reads stdout any more; it is silenced already."""


def open_stdin(nothing: str, hint: str) -> BinaryIO:
    """Standard input, for a command that was told to read it.

    Raises `InvalidRequestError` if it is closed, or a terminal, where nobody typed anything yet:
    `nothing` is the sentence for that, `hint` says what to do in both cases.
    """
    if sys.stdin.isatty():
        raise InvalidRequestError(nothing, hint=hint)
    try:
        mode = fcntl.fcntl(sys.stdin.fileno(), fcntl.F_GETFL) & os.O_ACCMODE
    except io.UnsupportedOperation:
        return sys.stdin.buffer  # not a file: a Python program that calls kvctl has replaced it
    if mode == os.O_WRONLY:  # see `kvctl.__main__.occupy_standard_streams`
        raise InvalidRequestError("standard input is closed", hint=hint)
    return sys.stdin.buffer


def write_stderr(text: str) -> None:
    """Write text to stderr and flush. If that fails, stderr is silenced from then on."""
    _write(sys.stderr, text)


def _write(stream: TextIO, text: str) -> None:
    try:
        stream.write(text)
        stream.flush()
    except OSError:
        _silence(stream)


def print_error(sentence: str) -> None:
    """Print a sentence on stderr: one line, and on a terminal as many rows as it takes.

    Characters that are not printable appear as codes.
    """
    write_stderr("\n".join(rows_on(sys.stderr, printable(sentence))) + "\n")


def print_error_lines(text: str) -> None:
    """Print lines on stderr as they are, but for what is not printable."""
    for line in text.rstrip("\n").split("\n"):
        write_stderr(printable(line) + "\n")


def rows_on(stream: TextIO, sentence: str) -> list[str]:
    """The rows that a sentence takes on a stream: one, unless that is a narrow terminal."""
    if not stream.isatty():
        return [sentence]
    try:
        width = os.get_terminal_size(stream.fileno()).columns
    except (OSError, io.UnsupportedOperation):
        width = 0
    if not width or len(sentence) <= width // 2:  # no character is wider than two cells
        return [sentence]
    return rows_of(sentence, width)


class Stderr(io.TextIOBase):
    """stderr as a file for rich, with the same care as `write_stderr`.

    It keeps the `sys.stderr` of the moment it is made, because rich replaces that while it draws.
    """

    def __init__(self) -> None:
        self._stream = sys.stderr

    @property
    def encoding(self) -> str:  # type: ignore[override]
        """That of stderr."""
        return self._stream.encoding

    def write(self, text: str) -> int:
        _write(self._stream, text)
        return len(text)

    def isatty(self) -> bool:
        return self._stream.isatty()

    def fileno(self) -> int:
        return self._stream.fileno()


def pause_while_read(seconds: float) -> None:
    """Sleep. Raises `ReaderGoneError` as soon as nobody reads stdout any more.

    Without it, a command that waits for news would notice that only at the next one: `kvctl watch
    job: | head -1` would wait for a second change.
    """
    try:
        descriptor = sys.stdout.fileno()
    except io.UnsupportedOperation:  # a Python program that calls kvctl has replaced it
        time.sleep(seconds)
        return
    poller = select.poll()
    poller.register(descriptor, 0)  # that the other end is gone is told unasked
    if poller.poll(seconds * 1000):
        silence_stdout()
        raise ReaderGoneError


def silence_stdout() -> None:
    """Redirect stdout to /dev/null, so that the flush at exit does not fail."""
    _silence(sys.stdout)


def _silence(stream: TextIO) -> None:
    nothing = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nothing, stream.fileno())
    os.close(nothing)
