r"""The ways in which delimited text protects special characters, selected by `--quoting`.

    csv         a⇥"say ""hi"" in C:\tmp"    spreadsheets, pandas (RFC 4180)
    none        a⇥say "hi" in C:\tmp        sqlite3, awk
    backslash   a⇥say "hi" in C:\\tmp       PostgreSQL's COPY, MySQL, `kvctl scan`
    cqlsh, dsbulk                           see `cassandra_csv`

The content often fits several of them. The default is `csv`, and `quoting_doubts` rejects a row
that may have been written in another.
"""

import csv
import re
from collections.abc import Iterator
from contextlib import suppress

from kvctl.transfer.formats.cassandra_csv import (
    DIALECT_HINT,
    DIALECTS,
    UnclosedQuoteError,
    read_row,
)
from kvctl.transfer.formats.input_stream import ENCODING_HINT
from kvctl.transfer.formats.reader_types import CHARS_MAX, Line, Row
from kvctl_node.errors import InvalidRequestError

QUOTING_HINT = (
    'quote any cell that contains a delimiter, line break or quote ("a, ""b"""), or pass '
    "`--quoting none` if quotes are ordinary characters in this input (`--quoting backslash` for "
    "the output of PostgreSQL's COPY, MySQL or kvctl's `scan`, and `--quoting cqlsh` or "
    "`--quoting dsbulk` for that of those tools)"
)


class _Null(str):
    """The type of `NULL`."""


NULL = _Null()
r"""The cell `\N`. It equals the empty string, so compare it by identity."""

SourcedRow = tuple[list[Line], list[str] | InvalidRequestError]
"""The lines of a row, and its cells or the reason that it is invalid."""

_INVALID_BYTE = re.compile("[\udc80-\udcff]")
_ESCAPE = re.compile(rb"(?s)\\(?:x([0-9a-fA-F]{1,2})|([0-7]{1,3})|(.))")
_CONTROLS = {b"b": b"\b", b"f": b"\f", b"n": b"\n", b"r": b"\r", b"t": b"\t", b"v": b"\v"}
_END_OF_COPY = "\\."
ESCAPED_QUOTE = re.compile(r'(?<!\\)(?:\\\\)*+\\"')
"""A quote after an odd number of backslashes."""


def split_line(text: str, delimiter: str, quoting: str | None) -> list[str]:
    """Return the cells of a single line, for detecting the layout."""
    if quoting == "backslash":
        return _split_escaped(text.rstrip("\r\n"), delimiter)
    if quoting == "none":
        return text.rstrip("\r\n").split(delimiter)
    if quoting in DIALECTS:
        with suppress(InvalidRequestError):  # The error is reported when the row is read.
            return read_row(text, iter(()), delimiter, quoting)
    return next(csv.reader([text], delimiter=delimiter, skipinitialspace=True), [])


def encoding_error(text: str) -> InvalidRequestError | None:
    """Return an error if `text` was decoded from invalid UTF-8."""
    if text.isascii() or not (invalid := _INVALID_BYTE.search(text)):
        return None
    message = f"invalid UTF-8 (byte {ord(invalid[0]) & 0xFF:#04x})"
    return InvalidRequestError(message, hint=ENCODING_HINT)


def csv_rows(lines: Iterator[Line], delimiter: str, *, is_spaced: bool) -> Iterator[SourcedRow]:
    """Yield each row with its lines, or an error in place of an invalid row."""
    source: list[Line] = []

    def texts() -> Iterator[str]:
        for line in lines:
            source.append(line)
            yield line[1]

    reader = csv.reader(texts(), delimiter=delimiter, skipinitialspace=is_spaced, strict=True)
    while True:
        source = []
        try:
            cells = next(reader, None)
        except csv.Error:
            # After a bad multi-line cell, it is unknown where the next row starts.
            is_lost = len(source) > 1
            message = "invalid quoting"
            if is_lost:
                message += "; the rest of the input was not loaded"
            is_escaped = any(ESCAPED_QUOTE.search(text) for _, text in source)
            hint = DIALECT_HINT if is_escaped else QUOTING_HINT
            yield source, InvalidRequestError(message, hint=hint)
            if is_lost:
                return
            continue
        if cells is None:
            return
        yield source, encoding_error("".join(cells)) or cells


def unquoted_rows(lines: Iterator[Line], delimiter: str) -> Iterator[Row]:
    """Yield a row for each line, in which only the delimiter is special."""
    for number, text in lines:
        yield number, encoding_error(text) or split_line(text, delimiter, "none")


def cassandra_rows(lines: Iterator[Line], delimiter: str, dialect: str) -> Iterator[Row]:
    """Yield each row of an export by cqlsh or DSBulk, or an error in place of an invalid row."""
    for number, text in lines:
        try:
            cells = read_row(text, lines, delimiter, dialect)
        except InvalidRequestError as error:
            yield number, error
            if isinstance(error, UnclosedQuoteError):
                return  # It is unknown where the next row starts.
        else:
            yield number, encoding_error("".join(cells)) or cells


def escaped_rows(lines: Iterator[Line], delimiter: str) -> Iterator[Row]:
    """Yield each row with its backslash escapes decoded, or an error in place of an invalid row."""
    for number, first in lines:
        parts, size = [first], len(first)
        while _ends_in_escape(parts[-1][:-1]) and parts[-1].endswith("\n"):  # MySQL's line break
            parts.append(next(lines, (0, ""))[1])
            size += len(parts[-1])
            if size > CHARS_MAX:
                raise InvalidRequestError(
                    f"the row on line {number} is longer than {CHARS_MAX:,} characters"
                )
        text = "".join(parts[:-1]) + parts[-1].rstrip("\r\n")
        if _has_quoted_cell(text, delimiter):
            message = "a cell is quoted, which `--quoting backslash` does not decode"
            yield number, InvalidRequestError(message, hint=DIALECT_HINT)
        elif _ends_in_escape(text):
            hint = "pass `--quoting none` if backslashes are ordinary characters in this input"
            yield number, InvalidRequestError("the row ends with an incomplete escape", hint=hint)
        elif text != _END_OF_COPY:
            yield number, encoding_error(text) or _split_escaped(text, delimiter)


def _has_quoted_cell(text: str, delimiter: str) -> bool:
    """Return True if a cell starts with a bare quote, although the writer escapes other quotes."""
    if '\\"' not in text:
        return False
    return f'{delimiter}"' in delimiter + text and bool(ESCAPED_QUOTE.search(text))


def _ends_in_escape(text: str) -> bool:
    return (len(text) - len(text.rstrip("\\"))) % 2 == 1


def _split_escaped(text: str, delimiter: str) -> list[str]:
    if "\\" not in text:
        return text.split(delimiter)
    cells: list[list[str]] = []
    for piece in text.split(delimiter):
        if cells and _ends_in_escape(cells[-1][-1]):
            cells[-1].append(piece)
        else:
            cells.append([piece])
    return [_unescape(delimiter.join(pieces)) for pieces in cells]


def _unescape(cell: str) -> str:
    if cell == r"\N":
        return NULL
    data = _ESCAPE.sub(_escaped_byte, cell.encode("utf-8", "surrogateescape"))
    return data.decode("utf-8", "surrogateescape")


def _escaped_byte(escape: re.Match[bytes]) -> bytes:
    hexadecimal, octal, other = escape.groups()
    if other is not None:
        return _CONTROLS.get(other, other)
    return bytes([int(hexadecimal, 16) if hexadecimal else int(octal, 8) & 0xFF])
