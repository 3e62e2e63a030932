"""The CSV that `dump` writes, and how `load` reverses its encoding.

    key,value,enc
    user:1,alice,utf-8
    sum,'=1+1,utf-8
    photo,/9j/4AAQ...,base64
    cart:7,"{""key"":""cart:7"",""siblings"":[...]}",record

A cell that a spreadsheet would run as a formula gets a leading apostrophe. So does a cell that
already looks escaped, which makes the escaping reversible. A key that has siblings, an expiry or a
data type, or that is not UTF-8, does not fit into two cells, so its value cell holds the JSON
record.

A table with further columns may be an annotated dump, or an unrelated table that happens to have an
`enc` column. Only the rows whose `enc` is one that `dump` writes are decoded there.
"""

import re
from collections.abc import Iterable
from typing import Any

import msgspec

from kvctl.transfer.formats.jsonl import from_base64, parse_record
from kvctl.transfer.formats.reader_types import LoadedRecord, RefusedRecordError, quote_text

COLUMNS = ("key", "value", "enc")
ENCODINGS = ("utf-8", "base64", "record")
"""The values that `dump` writes in the `enc` column."""
_FORMULA = re.compile(r"'*+(?:[\t\r]|\s*+[=+\-@＝＋－＠])")  # including the full-width forms
_NEGATIVE_NUMBER = re.compile(r"-[0-9]+(?:\.[0-9]+)?")
_NEEDS_QUOTES = re.compile(r'[",;\t\r\n]|^\s|\s$')


def header_row() -> bytes:
    """Return the first line of a dump."""
    return ",".join(COLUMNS).encode() + b"\n"


def dump_row(document: dict[str, Any]) -> bytes:
    """Return the CSV row for a `record_document`."""
    if document.keys() == set(COLUMNS):
        cells = [document[column] for column in COLUMNS]
    else:
        key = document.get("key") or document["key_base64"]
        cells = [key, msgspec.json.encode(document).decode(), "record"]
    return csv_row(cells)


def csv_row(cells: Iterable[str]) -> bytes:
    """Return a line of CSV in which no cell can run as a spreadsheet formula."""
    return ",".join(map(_escape, cells)).encode() + b"\n"


def parse_dump_row(key: str, value: str, enc: str) -> LoadedRecord:
    """Return the record that `dump_row` wrote. Raise `InvalidRequestError` if it is invalid."""
    key, value = _unescape(key), _unescape(value)
    match enc.strip().lower():
        case "" | "utf-8":
            return LoadedRecord(key, (value.encode(),))
        case "base64":
            return LoadedRecord(key, (from_base64(key, value, "value"),))
        case "record":
            record = parse_record(value.encode())
            return record if value.startswith('{"key_base64"') else record._replace(key=key)
    raise RefusedRecordError(
        key,
        f"unknown value {quote_text(enc)} in the enc column",
        "use utf-8 or base64, or pass `--value value` to store such rows as written",
    )


def _escape(cell: str) -> str:
    if _FORMULA.match(cell) and not _NEGATIVE_NUMBER.fullmatch(cell):
        cell = f"'{cell}"
    return '"' + cell.replace('"', '""') + '"' if _NEEDS_QUOTES.search(cell) else cell


def _unescape(cell: str) -> str:
    return cell[1:] if cell.startswith("'") and _FORMULA.match(cell) else cell
