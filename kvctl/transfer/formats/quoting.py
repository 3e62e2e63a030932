r"""The ways in which delimited text protects special characters, selected by `--quoting`.

    csv         a⇥"say ""hi"" in C:\tmp"    spreadsheets, pandas (RFC 4180)
    none        a⇥say "hi" in C:\tmp        sqlite3, awk
    backslash   a⇥say "hi" in C:\\tmp       PostgreSQL's COPY, MySQL, `kvctl scan`
    cqlsh, dsbulk                           see `cassandra_csv`

The content often fits several of them. The default is `csv`, and `QuotingDoubts` warns if a cell
would mean something else in another.
"""

from __future__ import annotations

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
from kvctl.transfer.formats.reader_types import CHARS_MAX, InputReport, Line, Row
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

_OFTEN_UNQUOTED = "\t|"
"""The delimiters that many tools write without CSV quoting."""
_INVALID_BYTE = re.compile("[\udc80-\udcff]")
_ESCAPE = re.compile(rb"(?s)\\(?:x([0-9a-fA-F]{1,2})|([0-7]{1,3})|(.))")
_CONTROLS = {b"b": b"\b", b"f": b"\f", b"n": b"\n", b"r": b"\r", b"t": b"\t", b"v": b"\v"}
_ESCAPED_TEXT = re.compile(r"\\[N.]|(?:[^\\]++|\\[\\bfnrtv0|]|\\x[0-9a-f]{2})*+")
"""A cell whose backslashes could all have been written by a tool that escapes them."""
_END_OF_COPY = "\\."
_ESCAPED_QUOTE = re.compile(r'(?<!\\)(?:\\\\)*+\\"')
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


def csv_rows(
    lines: Iterator[Line], delimiter: str, doubts: QuotingDoubts | None, *, is_spaced: bool
) -> Iterator[Row]:
    """Yield each row with the number of its first line, or an error in place of an invalid row."""
    source: list[Line] = []

    def texts() -> Iterator[str]:
        for line in lines:
            source.append(line)
            yield line[1]

    reader = csv.reader(texts(), delimiter=delimiter, skipinitialspace=is_spaced, strict=True)
    while True:
        source.clear()
        try:
            cells = next(reader, None)
        except csv.Error:
            # After a bad multi-line cell, it is unknown where the next row starts.
            is_lost = len(source) > 1
            message = "invalid quoting"
            if is_lost:
                message += "; the rest of the input was not loaded"
            is_escaped = any(_ESCAPED_QUOTE.search(text) for _, text in source)
            hint = DIALECT_HINT if is_escaped else QUOTING_HINT
            yield source[0][0], InvalidRequestError(message, hint=hint)
            if is_lost:
                return
            continue
        if cells is None:
            return
        if doubts is not None:
            doubts.check(source, cells)
        yield source[0][0], encoding_error("".join(cells)) or cells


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


def escaped_rows(lines: Iterator[Line], delimiter: str, report: InputReport) -> Iterator[Row]:
    """Yield each row with its backslash escapes decoded. Warn if a cell seems to be quoted."""
    has_warned = False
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
        if not has_warned and _has_quoted_cell(text, delimiter):
            has_warned = True
            warning = f"the quotes around some cells were not removed, first on line {number}"
            report.warnings[warning] = DIALECT_HINT
        if _ends_in_escape(text):
            hint = "pass `--quoting none` if backslashes are ordinary characters in this input"
            yield number, InvalidRequestError("the row ends with an incomplete escape", hint=hint)
        elif text != _END_OF_COPY:
            yield number, encoding_error(text) or _split_escaped(text, delimiter)


def _has_quoted_cell(text: str, delimiter: str) -> bool:
    """Return True if a cell starts with a bare quote, although the writer escapes other quotes."""
    if '\\"' not in text:
        return False
    return f'{delimiter}"' in delimiter + text and bool(_ESCAPED_QUOTE.search(text))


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


class QuotingDoubts:
    """A detector of rows that were read with CSV quoting but may have been written without it.

    A warning is withdrawn if another row shows which quoting the writer used.
    """

    def __init__(self, delimiter: str, report: InputReport) -> None:
        self._delimiter = delimiter
        self._warnings = report.warnings
        self._doubts: dict[str, str | None] = {}
        """The warning for each kind of doubt that has come up, or None once it is ruled out."""

    def check(self, source: list[Line], cells: list[str]) -> None:
        """Compare a row's cells with the lines that they were read from."""
        number, text = source[0]
        if '\\"' in text and len(source) == 1:
            self._check_escaped_quotes(number, text)
        if self._delimiter not in _OFTEN_UNQUOTED:
            return
        if len(source) > 1 and self._looks_like_rows(source, cells):
            self._warn(
                "merged",
                f"lines {number} to {source[-1][0]} were read as one row, because a quote on line "
                f"{number} is not closed until line {source[-1][0]}",
                "pass `--quoting none` to read each line as a row, or `--quoting csv` to confirm",
            )
        elif len(source) > 1:
            self._rule_out("quotes")
        elif '"' in text:
            self._check_quotes(number, text, cells)
        for cell in cells if "\\" in text else ():
            if not _ESCAPED_TEXT.fullmatch(cell):
                self._rule_out("escapes")
            elif "\\" in cell:
                self._warn(
                    "escapes",
                    f"backslashes that look like escapes were stored as is, first on line {number}",
                    "pass `--quoting backslash` to decode the output of PostgreSQL's COPY, MySQL "
                    "or kvctl's `scan`, or `--quoting csv` to confirm",
                )

    def _check_escaped_quotes(self, number: int, text: str) -> None:
        """Warn if every quote in a line is escaped, as cqlsh writes a cell without a delimiter."""
        if len(_ESCAPED_QUOTE.findall(text)) == text.count('"'):
            self._warn(
                "escaped quotes",
                f"backslashes before quotes were stored as is, first on line {number}",
                f"{DIALECT_HINT}, or `--quoting csv` to confirm",
            )

    def _looks_like_rows(self, source: list[Line], cells: list[str]) -> bool:
        """Return True if a row that spans several lines has enough delimiters for two rows."""
        return sum(text.count(self._delimiter) for _, text in source) >= 2 * (len(cells) - 1)

    def _check_quotes(self, number: int, text: str, cells: list[str]) -> None:
        if text.count('"') == sum(cell.count('"') for cell in cells):
            return
        pieces = split_line(text, self._delimiter, "none")
        # A CSV writer doubles the quotes inside a cell, and some quote every cell.
        if all(piece.startswith('"') for piece in pieces) or any(
            '"' in cell and piece.startswith('"')
            for cell, piece in zip(cells, pieces, strict=False)
        ):
            self._rule_out("quotes")
        else:
            self._warn(
                "quotes",
                f"the quotes around some cells were removed, first on line {number}",
                "pass `--quoting none` to keep them, or `--quoting csv` to confirm",
            )

    def _warn(self, kind: str, warning: str, hint: str) -> None:
        if kind not in self._doubts:
            self._doubts[kind] = warning
            self._warnings[warning] = hint

    def _rule_out(self, kind: str) -> None:
        if warning := self._doubts.get(kind):
            del self._warnings[warning]
        self._doubts[kind] = None
