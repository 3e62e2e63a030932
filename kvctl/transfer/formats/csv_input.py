"""A streaming reader for CSV, TSV and drawn tables. `csv_layout` decides what the columns mean."""

import csv
import io
from collections.abc import Iterator
from functools import partial
from itertools import chain, islice
from typing import NamedTuple

import msgspec

from kvctl.client.expiry import latest_expiry
from kvctl.text.plural import pluralize
from kvctl.transfer.formats import csv_dump
from kvctl.transfer.formats.cassandra_csv import DIALECTS
from kvctl.transfer.formats.csv_layout import (
    DELIMITERS,
    TableStart,
    find_columns,
    find_start,
    significant_cells,
    trim_trailing_cells,
)
from kvctl.transfer.formats.expiry_fields import EXPIRES_MS
from kvctl.transfer.formats.key_template import KeyTemplate
from kvctl.transfer.formats.quoting import (
    NULL,
    QUOTING_HINT,
    SourcedRow,
    cassandra_rows,
    csv_rows,
    encoding_error,
    escaped_rows,
    unquoted_rows,
)
from kvctl.transfer.formats.quoting_doubts import reject_doubtful
from kvctl.transfer.formats.reader_types import (
    CHARS_MAX,
    InputEntry,
    InputReport,
    Line,
    LoadedRecord,
    ReadOptions,
    RefusedRecordError,
    Row,
    normalize_name,
    pack_expiry,
    quote_names,
    quote_text,
)
from kvctl.transfer.formats.record_attributes import Attributes, find_attributes
from kvctl.transfer.formats.text_table import FOOTER, Drawing, DrawnRows, find_drawing
from kvctl_node.errors import InvalidRequestError

_ESCAPED = ("backslash", *DIALECTS)
"""The values of `--quoting` that only databases write, with no padding."""


def read_csv(
    stream: io.BufferedReader, options: ReadOptions, report: InputReport
) -> Iterator[InputEntry]:
    """Yield an entry for each row. Raise `InvalidRequestError` if the layout is ambiguous."""
    csv.field_size_limit(max(CHARS_MAX, csv.field_size_limit()))
    opened = _open_table(islice(_lines(stream), options.skip_lines, None), options, report)
    if opened is None:
        return
    table, rows = opened
    for line, cells in rows:
        if isinstance(cells, InvalidRequestError):
            yield InputEntry(line, 0, cells)
            continue
        content = "".join(cells)
        if not content.strip() or (len(cells) == 1 and FOOTER.fullmatch(content)):
            continue
        size = len(content) + len(cells)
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


def _open_table(
    lines: Iterator[Line], options: ReadOptions, report: InputReport
) -> tuple[_Table, Iterator[Row]] | None:
    """Return the table's converter and data rows, or None if the input has no rows."""
    seen: list[Line] = []
    if drawing := find_drawing(lines, seen, options):
        return _open_drawn(drawing, lines, options, report)
    lines = chain(seen, lines)
    start = find_start(lines, options)
    if start is None:
        return None
    if start.titles:  # The search for a rule may have ended in the text above the header.
        lines, seen = chain(start.lines, lines), []
        if drawing := find_drawing(lines, seen, options):
            return _open_drawn(drawing._replace(titles=start.titles), lines, options, report)
        lines = chain(seen[1:], lines)
    return _open_delimited(start, lines, options, report)


def _open_drawn(
    drawing: Drawing, lines: Iterator[Line], options: ReadOptions, report: InputReport
) -> tuple[_Table, Iterator[Row]]:
    """Return the converter for a drawn table, and its data rows."""
    number, text = drawing.header
    if error := encoding_error(text):
        raise InvalidRequestError(f"line {number}: {error.message}", hint=error.advice)
    drawn = DrawnRows(drawing)
    start = TableStart([drawing.header], "", options.header is not False, drawing.titles)
    table = _Table(drawn.header, start, options, report, padding="")
    rows = drawn.read(lines, table.key_index)
    return table, rows if start.has_header else chain([(number, drawn.header)], rows)


def _open_delimited(
    start: TableStart, lines: Iterator[Line], options: ReadOptions, report: InputReport
) -> tuple[_Table, Iterator[Row]]:
    """Return the converter for CSV or TSV, and the data rows."""
    lines, delimiter = chain(start.lines, lines), start.delimiter
    if options.quoting == "backslash":
        rows = escaped_rows(lines, delimiter)
    elif options.quoting in DIALECTS:
        rows = cassandra_rows(lines, delimiter, options.quoting)
    elif options.quoting == "none":
        rows = unquoted_rows(lines, delimiter)
    else:
        sourced = csv_rows(lines, delimiter, is_spaced=bool(_padding(start, options)))
        if not options.quoting:
            return _open_guessed(start, sourced, options, report)
        rows = ((source[0][0], cells) for source, cells in sourced)
    first = next(rows, (0, []))
    table = _delimited_table(first, start, options, report)
    return table, rows if start.has_header else chain([first], rows)


def _open_guessed(
    start: TableStart, sourced: Iterator[SourcedRow], options: ReadOptions, report: InputReport
) -> tuple[_Table, Iterator[Row]]:
    """Open a table that is presumed to use CSV quoting, and reject the rows that may not."""
    source, cells = next(sourced)
    table = _delimited_table((source[0][0], cells), start, options, report)
    rows = reject_doubtful(
        chain([(source, cells)], sourced),
        start.delimiter,
        table.loaded_columns,
        has_header=start.has_header,
    )
    first = next(rows)
    _require_cells(first)
    return table, rows if start.has_header else chain([first], rows)


def _delimited_table(
    first: Row, start: TableStart, options: ReadOptions, report: InputReport
) -> _Table:
    cells = _require_cells(first)
    first_row = significant_cells(cells, start.has_header, options)
    table = _Table(first_row, start, options, report, padding=_padding(start, options))
    if not start.has_header and len(first_row) < len(cells):
        table.overflow_hint = "if the table has more columns, pass both --key and --value"
    return table


def _require_cells(first: Row) -> list[str]:
    """Return the cells of a table's first row. Raise `InvalidRequestError` if it is invalid."""
    number, cells = first
    if isinstance(cells, InvalidRequestError):
        raise InvalidRequestError(f"line {number}: {cells.message}", hint=cells.advice)
    return cells


def _padding(start: TableStart, options: ReadOptions) -> str:
    """Return where the first line shows cells to be padded: "left", "both" or "" for nowhere.

    A line such as `key, value` implies a space after every delimiter. Otherwise, spaces are data.
    """
    text, delimiter = start.lines[0][1].rstrip("\r\n"), start.delimiter
    is_printed = delimiter == "\t" and (options.quoting == "none" or not start.has_header)
    if options.quoting in _ESCAPED or is_printed:
        return ""
    if delimiter == "|" and text.startswith("| ") and text.endswith(" |"):
        return "both"
    if not text.count(f"{delimiter} ") == text.count(delimiter) > 0:
        return ""
    first_cell = text.partition(delimiter)[0]
    return "both" if first_cell.strip() and first_cell.endswith(" ") else "left"


class _DumpColumns(NamedTuple):
    """The positions of the columns that `dump` writes."""

    key: int
    value: int
    enc: int
    is_certain: bool
    """False if the table has further named columns, or `--value` selects one."""


def _find_dump_columns(header: list[str], options: ReadOptions) -> _DumpColumns | None:
    """Return the columns of a dump, or None if one is missing or the options disable decoding."""
    names = [normalize_name(name) for name in header]
    if options.quoting in _ESCAPED or not {*csv_dump.COLUMNS} <= {*names}:
        return None
    key, value, enc = map(names.index, csv_dump.COLUMNS)
    has_others = sum(map(bool, names)) > len(csv_dump.COLUMNS)
    return _DumpColumns(key, value, enc, is_certain=not (has_others or options.value))


class _Table:
    """A converter from the rows of one table to records."""

    def __init__(
        self,
        first_row: list[str],
        start: TableStart,
        options: ReadOptions,
        report: InputReport,
        *,
        padding: str,
    ) -> None:
        self._key_columns, self._value = find_columns(first_row, start.has_header, options)
        self.key_index = self._key_columns[0]
        self._template = None if options.key is None or options.key.is_plain else options.key
        self._names = [name.strip() for name in first_row] if start.has_header else []
        self._needed = (
            len(first_row) if self._value is None else max(*self._key_columns, self._value) + 1
        )
        self._width = max(len(first_row), self._needed)
        self._padding = padding
        self._strips_left = bool(padding) and options.quoting == "none"
        self.overflow_hint = QUOTING_HINT if options.quoting in (None, "csv") else ""
        self._ignore_ttl = options.ignore_ttl
        self._dump = _find_dump_columns(self._names, options)
        self._attributes = self._find_attributes(is_decoded=False)
        is_dumped_value = self._dump is not None and self._value == self._dump.value
        self._attributes_of_dumped = self._find_attributes(is_decoded=is_dumped_value)
        self._attribute_columns = {name: self._names.index(name) for name in self._attributes.names}
        report.format = {"": "table", "\t": "tsv"}.get(start.delimiter, "csv")
        report.header = start.has_header
        report.key_column = self.key_index + 1
        report.value_column = None if self._value is None else self._value + 1
        report.description = self._describe(start)
        if not options.ignore_ttl:
            report.unapplied_expiry.update(self._attributes.unapplied_expiry)

    @property
    def loaded_columns(self) -> set[int]:
        """The positions of the cells that make up a record."""
        if self._value is None:
            return {*range(self._width)}
        dumped = (self._dump.key, self._dump.enc) if self._dump else ()
        return {*self._key_columns, self._value, *self._attribute_columns.values(), *dumped}

    def record(self, cells: list[str]) -> LoadedRecord:
        """Return the record for a row. Raise `InvalidRequestError` if the row is invalid."""
        if self._strips_left:
            cells = [cell.lstrip(" ") for cell in cells]
        if self._padding == "both":
            cells = [cell.rstrip(" ") for cell in cells]
        key_cell = cells[self.key_index] if self.key_index < len(cells) else ""
        key = key_cell if self._template is None else self._build_key(self._template, cells)
        if len(cells) > self._width and len(trim_trailing_cells(cells)) > self._width:
            message = (
                f"too many cells: expected {self._width}, found {len(trim_trailing_cells(cells))}"
            )
            raise RefusedRecordError(key, message, self.overflow_hint)
        if len(cells) < self._needed:
            message = f"too few cells: expected {self._width}, found {len(cells)}"
            raise RefusedRecordError(key, message)
        if not key:
            raise InvalidRequestError("the key cell is empty")
        if self._is_repeated_header(key_cell, cells):
            raise InvalidRequestError("the row repeats the header")
        if self._value is None:
            return LoadedRecord(key, (self._as_json(key, cells),))
        if cells[self._value] is NULL:
            raise RefusedRecordError(key, "the value is null")
        attributes = self._attributes_of_dumped
        record = self._dump and self._decode(self._dump, self._value, cells)
        if record is None:
            attributes, record = self._attributes, _plain_record(key, cells[self._value])
        if not attributes.names:
            return record
        columns = self._attribute_columns.items()
        texts = {name: cells[index] if index < len(cells) else "" for name, index in columns}
        return attributes.apply(record, texts, ignore_ttl=self._ignore_ttl)

    def _find_attributes(self, *, is_decoded: bool) -> Attributes:
        names = () if self._value is None else tuple(self._names)
        key = tuple(map(self._name, self._key_columns))
        value = "" if self._value is None else self._name(self._value)
        return find_attributes(names, key=key, value=value, is_decoded=is_decoded)

    def _decode(self, dump: _DumpColumns, selected: int, cells: list[str]) -> LoadedRecord | None:
        """Return the record for a dump's row, or None if the row must be stored as written."""
        cells = cells + [""] * (self._width - len(cells))
        key, value, enc = cells[dump.key], cells[dump.value], cells[dump.enc]
        if not dump.is_certain and enc.strip().lower() not in csv_dump.ENCODINGS:
            return None
        record = csv_dump.parse_dump_row(key, value, enc)
        if selected != dump.value:  # Another column of the row lives as long as its value does.
            times = (time for version, time in record.with_expiry() if version is not None)
            expiry = pack_expiry([latest_expiry(times)])
            record = _plain_record(record.key, cells[selected])._replace(expires_ms=expiry)
        cells[dump.key] = record.key  # The decoded key can differ from its cell.
        if self._template is None:
            return record._replace(key=cells[self.key_index])
        return record._replace(key=self._build_key(self._template, cells))

    def _build_key(self, template: KeyTemplate, cells: list[str]) -> str:
        parts = []
        for index in self._key_columns:
            part = cells[index] if index < len(cells) else ""
            if not part:
                raise InvalidRequestError(f"key {self._column(index)} is missing or empty")
            parts.append(part)
        return template.render(parts)

    def _is_repeated_header(self, key: str, cells: list[str]) -> bool:
        if self.key_index >= len(self._names) or self._names[self.key_index] not in key:
            return False
        return [cell.strip().lstrip("\ufeff") for cell in trim_trailing_cells(cells)] == self._names

    def _as_json(self, key: str, cells: list[str]) -> bytes:
        row = {
            name or f"column {number}": None if cell is NULL else cell
            for number, (name, cell) in enumerate(zip(self._names, cells, strict=False), 1)
            if name or cell
        }
        try:
            return msgspec.json.encode(row)
        except UnicodeEncodeError as error:
            raise RefusedRecordError(
                key, "cannot store a row with binary cells as JSON", "choose a column with --value"
            ) from error

    def _describe(self, start: TableStart) -> str:
        number = start.lines[0][0]
        delimiter = DELIMITERS.get(start.delimiter, repr(start.delimiter))
        kind = f"separated by {delimiter}" if start.delimiter else "with rules and padding"
        header = f"line {number} is the header" if start.has_header else "no header"
        value = "the row as JSON" if self._value is None else self._column(self._value)
        columns = " and ".join(map(self._column, self._key_columns))
        key = columns if self._template is None else f"built from {columns}"
        facts = [header, f"key is {key}", f"value is {value}"]
        used = [*self._key_columns, self._value, self._dump and self._dump.enc]
        for name, index in self._attribute_columns.items():
            if normalize_name(name) == EXPIRES_MS:
                facts.append(f"expiry is {self._column(index)}")
                used.append(index)
            elif name in self._attributes.encoding and index not in used:
                facts.append(f"{self._column(index)} marks base64 values")
                used.append(index)
        unused = [name for index, name in enumerate(self._names) if name and index not in used]
        if unused and self._value is not None:
            facts.append(f"ignoring {quote_names(unused)}")
        if start.titles:
            facts.append(f"skipped {pluralize(start.titles, 'line')} above the header")
        if self._padding:
            facts.append("ignoring spaces next to delimiters")
        return f"reading a table {kind}: {', '.join(facts)}"

    def _column(self, index: int) -> str:
        name = self._name(index)
        return f"column {index + 1}" + (f" ({quote_text(name)})" if name else "")

    def _name(self, index: int) -> str:
        return self._names[index] if index < len(self._names) else ""


def _plain_record(key: str, cell: str) -> LoadedRecord:
    return LoadedRecord(key, (cell.encode("utf-8", "surrogateescape"),))
