"""Showing the standard error of a program that kvctl runs."""

import codecs
import io
import os
import sys

from kvctl.terminal.streams import write_stderr
from kvctl.text.escaping import escape_unprintable

_STDERR_DESCRIPTOR = 2


def can_inherit_stderr() -> bool:
    """Return False if stderr is closed, or has been replaced, as it is in a scenario's step."""
    try:
        return sys.stderr.fileno() == _STDERR_DESCRIPTOR and os.get_inheritable(_STDERR_DESCRIPTOR)
    except io.UnsupportedOperation:
        return False


class StderrRelay:
    """A writer that prints a program's messages at once, with unprintable characters escaped."""

    def __init__(self) -> None:
        self._is_line_open = False
        self._decoder = codecs.getincrementaldecoder("utf-8")("surrogateescape")

    def write(self, chunk: bytes) -> None:
        self._is_line_open = not chunk.endswith(b"\n")
        write_stderr(escape_unprintable(self._decoder.decode(chunk), keep="\n"))

    def close(self) -> None:
        """End the last line, so that kvctl's own messages start on a new one."""
        if self._is_line_open:
            self.write(b"\n")
