"""Detection of an input's format from its content, and dispatch to the matching reader."""

import re
from collections.abc import Iterator
from itertools import chain

from kvctl.transfer.formats.csv_input import read_csv
from kvctl.transfer.formats.csv_layout import ONE_COLUMN_HINT
from kvctl.transfer.formats.expiry_fields import reject_mistaken_unit
from kvctl.transfer.formats.input_stream import as_stream, as_utf8, decompress, reject_archives
from kvctl.transfer.formats.json_input import read_json
from kvctl.transfer.formats.reader_types import InputEntry, InputReport, LoadedRecord, ReadOptions
from kvctl.transfer.formats.text_table import is_rule
from kvctl_node.errors import InvalidRequestError

_SAMPLE_BYTES_MAX = 1024 * 1024
_JSON_START = re.compile(rb'[\s,\x1e]*+(?:\{|\[\s*+[\[\]{"\d-])')
_JSON_LINE = re.compile(rb'[\s,\[\x1e]*+\{\s*+(?:"|\Z)')
_JSON_SYNTAX = re.compile(rb'\{|":|\A\s*+\[')
_ROW = re.compile(rb'(?:(?!":)[^,;\t|])*+[,;\t|]')
"""A line with a delimiter, unless a JSON field name comes first."""
_HEADER = re.compile(rb'(?:^|[,;\t|])[ "]*+key[ "]*+(?:[,;\t|]|$)', re.IGNORECASE)


def read_entries(
    chunks: Iterator[bytes], options: ReadOptions, report: InputReport
) -> Iterator[InputEntry]:
    """Yield an entry for each record of the input, and describe its format in `report`.

    Raise `InvalidRequestError` if the entire input is unreadable or ambiguous.
    """
    text = as_utf8(reject_archives(decompress(chunks)), options.encoding)
    yield from map(reject_mistaken_unit, _read_text(text, options, report))


def _read_text(
    chunks: Iterator[bytes], options: ReadOptions, report: InputReport
) -> Iterator[InputEntry]:
    has_table_options = bool(
        options.header is not None or options.delimiter or options.skip_lines or options.quoting
    )
    is_table = options.format in ("csv", "tsv")
    if has_table_options and not is_table and options.format != "auto":
        raise InvalidRequestError(
            "--header, --no-header, --delimiter, --quoting and --skip-lines apply only to CSV and "
            "TSV"
        )
    sample, use_csv = b"", None
    if options.format != "auto" or has_table_options:
        use_csv = is_table or has_table_options
    while use_csv is None or (not use_csv and not sample.strip()):
        chunk = next(chunks, None)
        sample += chunk or b""
        is_last = chunk is None or len(sample) > _SAMPLE_BYTES_MAX
        if use_csv is None:
            use_csv = _is_table(sample, is_complete=is_last)
        if is_last:
            break
    stream = as_stream(chain([sample], chunks))
    if use_csv:
        yield from read_csv(stream, options, report)
        return
    entries = read_json(stream, options, report, is_array=sample.lstrip().startswith(b"["))
    if options.format == "auto" and sample.strip() and not _JSON_SYNTAX.search(sample):
        yield from _report_one_column(entries)
    yield from entries


def _report_one_column(entries: Iterator[InputEntry]) -> Iterator[InputEntry]:
    """Explain the lines that are neither JSON nor a table, up to the first valid record."""
    error = InvalidRequestError(
        "the line has only one column, and is not a JSON object", hint=ONE_COLUMN_HINT
    )
    for entry in entries:
        if isinstance(entry.record, LoadedRecord):
            yield entry
            return
        yield InputEntry(entry.line, entry.size, error)


def _is_table(sample: bytes, *, is_complete: bool) -> bool | None:
    """Return True if `sample` is the start of a table, and False if it is JSON.

    Return None if more input is needed to decide. JSON records that follow a few lines of other
    text, such as log output, still count as JSON.
    """
    if _JSON_START.match(sample):
        return False
    rows, has_rule = 0, False
    for line in sample.splitlines():
        if _JSON_LINE.match(line):
            return False
        has_rule = has_rule or is_rule(line.decode(errors="replace"))
        if _ROW.match(line):
            if _HEADER.search(line):
                return True
            rows += 1
    if has_rule:
        return True
    if is_complete:
        return rows > 0
    return True if rows > 1 else None
