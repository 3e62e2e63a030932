"""The width and the encoding of the terminal.

Rich is always given the width that is found here. On its own, it assumes 80 columns if `TERM` is
`dumb`, and prints nothing if `COLUMNS` is 0.
"""

import codecs
import io
import os
import sys
from contextlib import suppress
from typing import TextIO

UTF8 = "utf-8"
DEFAULT_COLUMNS = 80
_COLUMNS_MIN = 20
"""Text is laid out for at least this width, because a narrower table would lose its cells."""
_COLUMNS_MAX = 10_000


def layout_width(stream: TextIO, default: int = DEFAULT_COLUMNS) -> int:
    """Return `$COLUMNS` if it is positive, or else the terminal's width, or else `default`."""
    columns = 0
    with suppress(ValueError):
        columns = int(os.environ.get("COLUMNS", ""))
    if columns <= 0:
        with suppress(OSError, io.UnsupportedOperation):
            columns = os.get_terminal_size(stream.fileno()).columns
    return min(max(columns, _COLUMNS_MIN), _COLUMNS_MAX) if columns > 0 else default


def terminal_width(stream: TextIO) -> int:
    """Return the width of the stream's terminal, or 0 if it is unknown or there is no terminal."""
    return layout_width(stream, default=0) if stream.isatty() else 0


def use_locale_encoding() -> None:
    """Give the standard streams that are terminals the locale's encoding.

    Python's UTF-8 mode, the default from 3.15, ignores the locale, but the terminal does not. The C
    locale says nothing about the terminal, and `PYTHONIOENCODING` overrides any locale.
    """
    terminals = [
        stream
        for stream in (sys.stdin, sys.stdout, sys.stderr)
        if isinstance(stream, io.TextIOWrapper) and stream.isatty()
    ]
    if not terminals or os.environ.get("PYTHONIOENCODING", "").partition(":")[0]:
        return
    import locale  # noqa: PLC0415 - a command in a pipeline starts faster without it

    if locale.setlocale(locale.LC_CTYPE) not in ("C", "POSIX"):
        for stream in terminals:
            stream.reconfigure(encoding=locale.getencoding(), errors=stream.errors)


def limited_encoding(stream: TextIO | None) -> str | None:
    """Return the encoding of a terminal that may be unable to show Unicode symbols, or None."""
    if stream is None or not stream.isatty():
        return None
    encoding = codecs.lookup(stream.encoding).name
    return None if encoding == UTF8 else encoding
