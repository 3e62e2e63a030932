"""Access to the standard streams, with handling for closed pipes.

The process that reads a stream can exit at any time, as in `kvctl load 2>&1 | head -1`. The effect
depends on the stream:

* stderr: further messages are discarded and the command continues. Its exit code still reports the
  outcome.
* stdout: a read-only command exits quietly through `ReaderGoneError`. A command that makes changes,
  or whose exit code is its result, continues without output.
"""

import io
import os
import select
import stat
import sys
import time
from typing import BinaryIO, TextIO

from kvctl.terminal.display import terminal_width
from kvctl.text.escaping import escape_unprintable
from kvctl.text.wrap import wrap_text
from kvctl_node.advice import Hint
from kvctl_node.errors import InvalidRequestError


class ReaderGoneError(Exception):
    """The stdout pipe was closed by its reader. Stdout has already been redirected to /dev/null."""


def open_stdin(tty_message: str, hint: Hint) -> BinaryIO:
    """Return standard input as a binary stream.

    Raises `InvalidRequestError` with `hint` if stdin is closed or is a terminal. For a terminal,
    the error message is `tty_message`.
    """
    if sys.stdin.isatty():
        raise InvalidRequestError(tty_message, hint=hint)
    if not has_stdin():
        raise InvalidRequestError("standard input is closed", hint=hint)
    return sys.stdin.buffer


def has_stdin() -> bool:
    """Return True if standard input is open for reading and is not a terminal."""
    import fcntl  # noqa: PLC0415 - not in a browser

    try:
        mode = fcntl.fcntl(sys.stdin.fileno(), fcntl.F_GETFL) & os.O_ACCMODE
    except io.UnsupportedOperation:  # The calling program replaced stdin with a non-file object.
        mode = os.O_RDONLY
    # For write-only stdin, see `kvctl.terminal.blocking_streams`.
    return mode != os.O_WRONLY and not sys.stdin.isatty()


def is_stdin_piped() -> bool:
    """Return True if standard input comes from another process. Nothing is read from it."""
    return _is_pipe(sys.stdin)


def is_stdin_redirected() -> bool:
    """Return True if standard input comes from another process or from a regular file."""
    return is_stdin_piped() or stat.S_ISREG(_file_mode(sys.stdin))


def is_stdout_piped() -> bool:
    """Return True if another process reads standard output."""
    return _is_pipe(sys.stdout)


def _is_pipe(stream: TextIO) -> bool:
    mode = _file_mode(stream)
    return stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode)  # Some shells use sockets as pipes.


def _file_mode(stream: TextIO) -> int:
    try:
        return os.fstat(stream.fileno()).st_mode
    except io.UnsupportedOperation:  # The calling program replaced the stream.
        return 0


def write_stderr(text: str) -> None:
    """Write text to stderr and flush. After a failure, discard all further stderr output."""
    _write(sys.stderr, _status_line.erase() + text)


class _StatusLine:
    """A transient line on stderr, which the next write to stderr replaces."""

    is_shown = False

    def erase(self) -> str:
        """Return the escape sequence that erases the line, or "" if it is not shown."""
        was_shown, self.is_shown = self.is_shown, False
        return "\x1b[2K" if was_shown else ""


_status_line = _StatusLine()


def show_status_line(line: str) -> None:
    """Show `line` on a terminal's stderr until the next write there."""
    write_stderr(f"{line}\r")
    _status_line.is_shown = True


def _write(stream: TextIO, text: str) -> None:
    try:
        stream.write(text)
        stream.flush()
    except OSError:
        _silence(stream)


def print_error(message: str) -> None:
    """Print a one-line message to stderr, escaped and word-wrapped for a terminal."""
    write_stderr("\n".join(wrap_for_stream(sys.stderr, escape_unprintable(message))) + "\n")


def print_error_lines(text: str) -> None:
    """Print multiline text to stderr without wrapping, escaping unprintable characters."""
    for line in text.rstrip("\n").split("\n"):
        write_stderr(escape_unprintable(line) + "\n")


def wrap_for_stream(stream: TextIO, text: str) -> list[str]:
    """Wrap text to the width of the stream's terminal.

    If the stream is not a terminal, return the text as a single row.
    """
    width = terminal_width(stream)
    if not width or len(text) <= width // 2:  # No character is wider than two cells.
        return [text]
    return wrap_text(text, width)


class Stderr(io.TextIOBase):
    """A file object that lets Rich write to stderr with the error handling of `write_stderr`.

    It captures `sys.stderr` on creation, because Rich replaces `sys.stderr` while rendering.
    """

    def __init__(self) -> None:
        self._stream = sys.stderr

    @property
    def encoding(self) -> str:  # type: ignore[override]
        return self._stream.encoding

    def write(self, text: str) -> int:
        _write(self._stream, text)
        return len(text)

    def isatty(self) -> bool:
        return self._stream.isatty()

    def fileno(self) -> int:
        return self._stream.fileno()


def sleep_while_stdout_open(seconds: float) -> None:
    """Sleep, but raise `ReaderGoneError` as soon as the stdout pipe is closed.

    Otherwise a streaming command would not notice until its next write, and
    `kvctl watch job: | head -1` would hang until a second change arrived.
    """
    try:
        descriptor = sys.stdout.fileno()
    except io.UnsupportedOperation:  # The calling program replaced stdout.
        time.sleep(seconds)
        return
    if wait_for_hangup(descriptor, seconds):
        silence_stdout()
        raise ReaderGoneError


def wait_for_hangup(descriptor: int, timeout_s: float) -> bool:
    """Return True as soon as the other end of a pipe is closed, or False after the timeout."""
    # Linux reports a hangup whatever the mask. macOS does so only on request, and fails such a
    # request for a terminal or another device.
    is_pipe = stat.S_ISFIFO(os.fstat(descriptor).st_mode)
    poller = select.poll()
    poller.register(descriptor, select.POLLHUP if is_pipe else 0)
    return bool(poller.poll(timeout_s * 1000))


def silence_stdout() -> None:
    """Redirect stdout to /dev/null, so that the flush at exit does not fail."""
    _silence(sys.stdout)


def _silence(stream: TextIO) -> None:
    devnull = os.open(os.devnull, os.O_WRONLY)
    os.dup2(devnull, stream.fileno())
    os.close(devnull)
