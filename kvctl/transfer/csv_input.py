"""A streaming reader for CSV and TSV. `csv_layout` decides what the columns mean."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterator
from functools import partial
from itertools import chain, islice

import msgspec

from kvctl.text.plural import pluralize
from kvctl.transfer import csv_dump
from kvctl.transfer.csv_layout import (
    DELIMITERS,
    Line,
    TableStart,
    find_columns,
    find_start,
    trim_trailing_cells,
)
from kvctl.transfer.input_stream import ENCODING_HINT
from kvctl.transfer.reader_types import (
    InputEntry,
    InputReport,
    LoadedRecord,
    ReadOptions,
    RefusedRecordError,
    normalize_name,
    quote_names,
    quote_text,
)
from kvctl_node.errors import InvalidRequestError

CHARS_MAX = 32 * 1024 * 1024
"""Maximum length of a line or cell. It bounds the memory that an unclosed quote can consume."""
_INVALID_BYTE = re.compile("[\udc80-\udcff]")
_QUOTING_HINT = 'quote any cell that contains a delimiter, line break or quote: "a, ""b"""'

_Row = tuple[int, list[str] | InvalidRequestError]


def read_csv(
    stream: io.BufferedReader, options: ReadOptions, report: InputReport
) -> Iterator[InputEntry]:
    """Yield an entry for each row. Raise `InvalidRequestError` if the layout is ambiguous."""
    csv.field_size_limit(max(CHARS_MAX, csv.field_size_limit()))
    lines = islice(_lines(stream), options.skip_lines, None)
    start = find_start(lines, options)
    if start is None:
        return
    # A first line such as `key, value` implies a space after every delimiter. Otherwise, spaces are
    # data.
    first_line = start.lines[0][1]
    is_spaced = first_line.count(f"{start.delimiter} ") == first_line.count(start.delimiter) > 0
    rows = _rows(start, lines, is_spaced=is_spaced)
    number, first = next(rows)
    if isinstance(first, InvalidRequestError):
        raise InvalidRequestError(f"line {number}: {first.message}", hint=first.hint)
    table = _Table(trim_trailing_cells(first), start, options, report, is_spaced=is_spaced)
    for line, cells in rows if start.has_header else chain([(number, first)], rows):
        if isinstance(cells, InvalidRequestError):
            yield InputEntry(line, 0, cells)
            continue
        size = sum(map(len, cells)) + len(cells)
        try:
            yield InputEntry(line, size, table.record(cells))
        except InvalidRequestError as error:
            yield InputEntry(line, size, error)


def _lines(stream: io.BufferedReader) -> Iterator[Line]:
    text = io.TextIOWrapper(stream, encoding="utf-8", errors="surrogateescape", newline="")
    for number, line in enumerate(iter(partial(text.readline, CHARS_MAX), ""), 1):
        if len(line) == CHARS_MAX:
            raise InvalidRequestError(f"line {number} is longer than {CHARS_MAX:,} characters")
        yield number, line


def _rows(start: TableStart, lines: Iterator[Line], *, is_spaced: bool) -> Iterator[_Row]:
    """Yield each nonblank row with the number of the line where it starts.

    If a row cannot be parsed, its error is yielded in its place.
    """
    texts = (text for _, text in chain(start.lines, lines))
    reader = csv.reader(texts, delimiter=start.delimiter, skipinitialspace=is_spaced, strict=True)
    offset = start.lines[0][0]
    while True:
        number = offset + reader.line_num
        try:
            cells = next(reader, None)
        except csv.Error:
            # After a bad multi-line cell, it is unknown where the next row starts.
            is_lost = offset + reader.line_num - 1 > number
            message = "invalid quoting" + "; the rest of the input was not loaded" * is_lost
            yield number, InvalidRequestError(message, hint=_QUOTING_HINT)
            if is_lost:
                return
            continue
        if cells is None:
            return
        content = "".join(cells)
        if not content.isascii() and (invalid := _INVALID_BYTE.search(content)):
            message = f"invalid UTF-8 (byte {ord(invalid[0]) & 0xFF:#04x})"
            yield number, InvalidRequestError(message, hint=ENCODING_HINT)
        elif content.strip() or number == offset:
            yield number, cells


class _Table:
    """A converter from the rows of one table to records."""

    def __init__(
        self,
        first_row: list[str],
        start: TableStart,
        options: ReadOptions,
        report: InputReport,
        *,
        is_spaced: bool,
    ) -> None:
        self._key, self._value = find_columns(first_row, start.has_header, options)
        self._names = [name.strip() for name in first_row] if start.has_header else []
        self._needed = len(first_row) if self._value is None else max(self._key, self._value) + 1
        self._width = max(len(first_row), self._needed)
        self._is_aligned = is_spaced and first_row[0].endswith(" ")
        self._report = report
        self._enc = None
        names = [normalize_name(name) for name in self._names]
        if not options.value and sorted(filter(None, names)) == sorted(csv_dump.COLUMNS):
            self._enc = names.index("enc")
        report.format = "tsv" if start.delimiter == "\t" else "csv"
        report.header, report.key_column = start.has_header, self._key + 1
        report.value_column = None if self._value is None else self._value + 1
        report.description = self._describe(start, is_spaced=is_spaced)

    def record(self, cells: list[str]) -> LoadedRecord:
        """Return the record for a row. Raise `InvalidRequestError` if the row is invalid."""
        if self._is_aligned:
            cells = [cell.rstrip(" ") for cell in cells]
        key = cells[self._key] if self._key < len(cells) else ""
        if len(cells) > self._width and len(trim_trailing_cells(cells)) > self._width:
            message = (
                f"too many cells: expected {self._width}, found {len(trim_trailing_cells(cells))}"
            )
            raise RefusedRecordError(key, message, _QUOTING_HINT)
        if len(cells) < self._needed:
            message = f"too few cells: expected {self._width}, found {len(cells)}"
            raise RefusedRecordError(key, message)
        if not key:
            raise InvalidRequestError("the key cell is empty")
        if self._is_repeated_header(key, cells):
            raise InvalidRequestError("the row repeats the header")
        if self._value is None:
            return LoadedRecord(key, (self._as_json(cells),))
        if self._enc is not None:
            enc = cells[self._enc] if self._enc < len(cells) else ""
            return csv_dump.parse_dump_row(key, cells[self._value], enc)
        if key != key.strip():
            warning = "some keys start or end with whitespace, which was preserved"
            self._report.warnings[warning] = ""
        return LoadedRecord(key, (cells[self._value].encode(),))

    def _is_repeated_header(self, key: str, cells: list[str]) -> bool:
        if self._key >= len(self._names) or self._names[self._key] not in key:
            return False
        return [cell.strip().lstrip("\ufeff") for cell in trim_trailing_cells(cells)] == self._names

    def _as_json(self, cells: list[str]) -> bytes:
        row = {
            name or f"column {number}": cell
            for number, (name, cell) in enumerate(zip(self._names, cells, strict=False), 1)
            if name or cell
        }
        return msgspec.json.encode(row)

    def _describe(self, start: TableStart, *, is_spaced: bool) -> str:
        number = start.lines[0][0]
        delimiter = DELIMITERS.get(start.delimiter, repr(start.delimiter))
        header = f"line {number} is the header" if start.has_header else "no header"
        value = "the row as JSON" if self._value is None else self._column(self._value)
        facts = [header, f"key is {self._column(self._key)}", f"value is {value}"]
        used = (self._key, self._value, self._enc)
        unused = [name for index, name in enumerate(self._names) if name and index not in used]
        if unused and self._value is not None:
            facts.append(f"ignoring {quote_names(unused)}")
        if start.titles:
            facts.append(f"skipped {pluralize(start.titles, 'line')} above the header")
        if is_spaced:
            facts.append("ignoring spaces next to delimiters")
        return f"reading a table separated by {delimiter}: {', '.join(facts)}"

    def _column(self, index: int) -> str:
        name = self._names[index] if index < len(self._names) else ""
        return f"column {index + 1}" + (f" ({quote_text(name)})" if name else "")
