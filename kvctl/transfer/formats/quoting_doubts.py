r"""Rejection of rows that CSV quoting may have damaged, when `--quoting` was not given.

    a⇥"x⏎b⇥y"      one row with a line break, or two rows with literal quotes?
    a⇥1\n2         a backslash and an `n`, or a line break that `kvctl scan` escaped?

Such a row is loaded only if another row shows that the writer follows CSV's rules. The doubtful row
and those after it wait for that evidence, so that they keep their order. A row is not in doubt if
its readings differ only in columns that the load ignores.
"""

import re
from collections import deque
from collections.abc import Collection, Iterator
from enum import Enum

from kvctl.transfer.formats.cassandra_csv import DIALECT_HINT
from kvctl.transfer.formats.quoting import ESCAPED_QUOTE, SourcedRow
from kvctl.transfer.formats.reader_types import Line, Row
from kvctl_node.errors import InvalidRequestError

LOOKAHEAD_CHARS = 1024 * 1024
"""How far beyond a doubtful row the evidence can be."""
_OFTEN_UNQUOTED = "\t|"
"""The delimiters that many tools write without CSV quoting."""
_ESCAPED_TEXT = re.compile(r"\\[N.]|(?:[^\\]++|\\[\\bfnrtv0|]|\\x[0-9a-f]{2})*+")
"""A cell whose backslashes could all have been written by a tool that escapes them."""
_COMMON_ESCAPE = re.compile(r"\\[\\nrtxN|]")
_WINDOWS_PATH = re.compile(r"[A-Za-z]:\\[^\\]|\\\\[\w.-]+\\[^\\]")


class _Doubt(Enum):
    """Another reading of a row: the message that rejects it, and the option that selects it."""

    MERGED = (
        "a quoted cell spans lines that look like separate rows",
        "pass `--quoting none` to read each line as a row (`--quoting backslash` for the output "
        "of PostgreSQL's COPY, MySQL or kvctl's `scan`)",
    )
    QUOTES = (
        "the quotes around a cell may be part of it",
        "pass `--quoting none` to keep the quotes (`--quoting backslash` for the output of "
        "PostgreSQL's COPY, MySQL or kvctl's `scan`)",
    )
    ESCAPES = (
        "a backslash may be an escape",
        "pass `--quoting backslash` to decode the output of PostgreSQL's COPY, MySQL or kvctl's "
        "`scan`",
    )
    ESCAPED_QUOTES = ("a backslash may escape the quote after it", DIALECT_HINT)

    def error(self) -> InvalidRequestError:
        message, hint = self.value
        return InvalidRequestError(
            f"ambiguous quoting: {message}", hint=f"{hint}, or `--quoting csv` to read it as CSV"
        )


def reject_doubtful(
    rows: Iterator[SourcedRow], delimiter: str, columns: Collection[int], *, has_header: bool
) -> Iterator[Row]:
    """Yield the rows in order, with an error in place of each one that remains doubtful.

    `columns` has the positions of the cells that are loaded.
    """
    evidence = _Evidence(delimiter, columns, has_header)
    waiting: deque[tuple[Row, list[_Doubt], int]] = deque()
    """Each row with its doubts, and the offset in the input at which it ends."""
    offset = 0
    for source, cells in rows:
        row = source[0][0], cells
        doubts = evidence.examine(source, cells) if isinstance(cells, list) else []
        if not (waiting or doubts):
            yield row
            continue
        offset += sum(len(text) for _, text in source)
        waiting.append((row, doubts, offset))
        while waiting:
            row, doubts, end = waiting[0]
            verdict = evidence.verdict(row, doubts)
            if verdict is not row and offset - end <= LOOKAHEAD_CHARS:
                break
            waiting.popleft()
            yield verdict
    for row, doubts, _ in waiting:
        yield evidence.verdict(row, doubts)


class _Evidence:
    """What the rows so far reveal about the tool that wrote them."""

    def __init__(self, delimiter: str, columns: Collection[int], has_header: bool) -> None:
        self._delimiter = delimiter
        self._columns = columns
        self._has_header = has_header
        self._ruled_out: set[_Doubt] = set()

    def verdict(self, row: Row, doubts: list[_Doubt]) -> Row:
        """Return the row, or an error if one of its doubts has not been ruled out."""
        for doubt in doubts:
            if doubt not in self._ruled_out:
                return row[0], doubt.error()
        return row

    def examine(self, source: list[Line], cells: list[str]) -> list[_Doubt]:
        """Learn from a row and the lines that it was read from, and return its doubts."""
        text = source[0][1]
        doubts: list[_Doubt] = []
        if '"' not in text and "\\" not in text:
            return doubts
        if '\\"' in text and len(ESCAPED_QUOTE.findall(text)) == text.count('"'):
            doubts.append(_Doubt.ESCAPED_QUOTES)  # cqlsh writes a cell without a delimiter so.
        elif len(source) > 1 and self._looks_like_rows(source, cells):
            doubts.append(_Doubt.MERGED)
        elif '"' in text and self._needs_csv_writer(text, cells):
            self._ruled_out.update((_Doubt.MERGED, _Doubt.QUOTES, _Doubt.ESCAPES))
        elif self._may_be_scan(text, cells) and text.rstrip("\n") != "\t".join(cells):
            doubts.append(_Doubt.QUOTES)
        if self._delimiter in _OFTEN_UNQUOTED:
            for cell in cells:
                if not _ESCAPED_TEXT.fullmatch(cell):
                    self._ruled_out.add(_Doubt.ESCAPES)
                elif _COMMON_ESCAPE.search(cell) and not self._is_path(cell):
                    doubts.append(_Doubt.ESCAPES)
        return doubts if doubts and not self._has_one_reading(source, cells) else []

    def _has_one_reading(self, source: list[Line], cells: list[str]) -> bool:
        """Return True if every convention finds the same text in the columns that are loaded."""
        pieces = source[0][1].split(self._delimiter)
        if len(source) > 1 or len(pieces) != len(cells):
            return False
        if any(piece.endswith("\\") for piece in pieces[:-1]):  # It may escape the delimiter.
            return False
        loaded = (piece for index, piece in enumerate(pieces) if index in self._columns)
        return not any("\\" in piece or piece.lstrip(" ").startswith('"') for piece in loaded)

    def _looks_like_rows(self, source: list[Line], cells: list[str]) -> bool:
        """Return True if a row has enough delimiters for two rows, not counting indentation."""
        delimiters = sum(text.lstrip("\t").count(self._delimiter) for _, text in source)
        return self._delimiter in _OFTEN_UNQUOTED and delimiters >= 2 * (len(cells) - 1)

    def _needs_csv_writer(self, text: str, cells: list[str]) -> bool:
        """Return True if every cell is quoted, or if quotes protect a special character."""
        pieces = text.split(self._delimiter)
        if len(pieces) != len(cells) or any("\n" in cell or "\r" in cell for cell in cells):
            return True
        quoted = [cell for cell, piece in zip(cells, pieces, strict=True) if piece.startswith('"')]
        return len(quoted) == len(cells) or any('"' in cell for cell in quoted)

    def _may_be_scan(self, text: str, cells: list[str]) -> bool:
        """Return True for a line in the layout of `kvctl scan`, which never quotes a value."""
        is_pair = self._delimiter == "\t" and len(cells) == len(("key", "value"))
        return is_pair and not self._has_header and not text.endswith(("\r", "\r\n"))

    def _is_path(self, cell: str) -> bool:
        r"""Return True for `C:\new`, unless `scan` may have written it, which has no header."""
        return self._has_header and bool(_WINDOWS_PATH.match(cell))
