"""Recognition of a table that is written as a single JSON object, as by pandas' `to_json`.

    columns   {"sku":{"0":"a1","1":"a2"},"price":{"0":5,"1":6}}
    index     {"0":{"sku":"a1","price":5},"1":{"sku":"a2","price":6}}
    split     {"columns":["sku","price"],"index":[0,1],"data":[["a1",5],["a2",6]]}
    list      {"schema":{...},"data":[{"sku":"a1","price":5},...]}, or DynamoDB's {"Items":[...]}

The first three can also be valid maps of keys to values. Without `--key`, `JsonTable.is_certain`
decides between the two readings.
"""

import re
from collections.abc import Iterator
from itertools import chain, repeat
from typing import NamedTuple

import msgspec

from kvctl.transfer.formats.json_path import (
    find_field,
    is_list,
    is_object,
    is_scalar,
    members,
    parse_list,
    to_raw,
)
from kvctl.transfer.formats.jsonl import Fields, parse_fields, value_text
from kvctl.transfer.formats.reader_types import quote_text

INDEX = "index"
"""The name that selects the row labels, unless a column has that name."""
_COLUMNS_MAX = 1000
_PAGE_FIELDS = frozenset(
    {"Items", "Count", "ScannedCount", "LastEvaluatedKey", "NextToken", "ConsumedCapacity"}
    | {"ResponseMetadata", "$metadata"}  # The SDKs add these.
)
_DIGITS = re.compile(r"\d+")
_KINDS = dict.fromkeys(b"-0123456789", ord("0")) | {ord("f"): ord("t")}
"""Maps the first byte of a JSON value to one that is the same for all values of its type."""

LabeledRow = tuple[msgspec.Raw | None, msgspec.Raw]
"""A row's label, if it has one, and the row as a JSON object."""


class JsonTable(NamedTuple):
    """The rows of a table, and how it was recognized."""

    description: str
    first_row: Fields
    columns: list[str]
    """The names that `--key` can select."""
    rows: Iterator[LabeledRow]
    is_certain: bool
    """False if the object is just as likely to be a map of keys to values."""


def find_next_page_field(fields: Fields) -> str:
    """Return the field with which a response of etcd or DynamoDB says that it is not the last."""
    if "kvs" in fields and bytes(fields.get("more", b"")) == b"true":
        return "more"
    cursors = ("LastEvaluatedKey", "NextToken") if "Items" in fields else ()
    return next((name for name in cursors if name in fields and not _is_empty(fields[name])), "")


def _is_empty(raw: msgspec.Raw) -> bool:
    return not (value_text(raw) if is_scalar(raw) else members(raw))


def find_page(fields: Fields) -> JsonTable | None:
    """Return the items of one page of a DynamoDB scan, or None for any other object."""
    if "Items" not in fields or not fields.keys() <= _PAGE_FIELDS or not is_list(fields["Items"]):
        return None
    rows = zip(repeat(None), parse_list(fields["Items"]))
    return _table("the objects in 'Items'", rows, is_certain=True)


def find_table(fields: Fields, names: list[str]) -> JsonTable | None:
    """Return the table in an object, or None if it does not look like one.

    `names` has the fields that the user selected. They decide whether the object's members are
    columns or rows.
    """
    if table := _split_table(fields):
        return table
    if fields.keys() == {"schema", "data"} and b'"pandas_version"' in bytes(fields["schema"]):
        rows = zip(repeat(None), members(fields["data"]).values())
        return _table("a table in pandas' table orientation", rows, is_certain=True)
    names = [name for name in names if name != INDEX] or names
    if names and (table := _listed_table(fields, names[0])):
        return table
    by_row = _row_table(fields)
    if by_row and names and find_field(by_row.first_row, names[0]) is not None:
        return by_row
    by_column = _column_table(fields, is_requested=bool(names))
    if by_row and _is_default_index(fields) and not (by_column and by_column.is_certain):
        return by_row
    return by_column or (by_row if names == [INDEX] else None)


def _table(description: str, rows: Iterator[LabeledRow], *, is_certain: bool) -> JsonTable | None:
    first = next(rows, None)
    if first is None:
        return JsonTable(description, {}, [], rows, True) if is_certain else None
    label, row = first[0], members(first[1])
    columns = [*row, *([] if label is None or INDEX in row else [INDEX])]
    return JsonTable(description, row, columns, chain([first], rows), is_certain)


def _is_default_index(labels: Fields) -> bool:
    """Return True if the labels are the row numbers from 0, in any order."""
    return all(str(number) in labels for number in range(len(labels)))


def _split_table(fields: Fields) -> JsonTable | None:
    is_series = fields.keys() == {"name", INDEX, "data"}
    if not is_series and fields.keys() - {INDEX} != {"columns", "data"}:
        return None
    if not all(is_list(raw) for name, raw in fields.items() if name != "name"):
        return None
    data = parse_list(fields["data"])
    labels = parse_list(fields[INDEX]) if INDEX in fields else None
    columns = [fields["name"]] if is_series else parse_list(fields["columns"])
    names = [value_text(raw) or "value" for raw in columns]
    if labels is not None and len(labels) != len(data):
        return None
    if not is_series and not all(
        is_list(row) and len(parse_list(row)) == len(names) for row in data
    ):
        return None
    rows = (
        to_raw(dict(zip(names, [row] if is_series else parse_list(row), strict=True)))
        for row in data
    )
    labeled = zip(labels or repeat(None), rows, strict=False)
    return _table("a table in pandas' split orientation", labeled, is_certain=True)


def _listed_table(fields: Fields, name: str) -> JsonTable | None:
    lists = {}
    for field, raw in fields.items():
        items = parse_list(raw) if is_list(raw) else []
        if items and is_object(items[0]):
            lists[field] = items
    if len(lists) > 1:
        lists = {
            field: items
            for field, items in lists.items()
            if find_field(parse_fields(items[0]), name) is not None
        }
    if len(lists) != 1:
        return None
    [(field, items)] = lists.items()
    return _table(f"the objects in {quote_text(field)}", zip(repeat(None), items), is_certain=True)


def _row_table(fields: Fields) -> JsonTable | None:
    if not all(map(is_object, fields.values())):
        return None
    rows = ((to_raw(label), row) for label, row in fields.items())
    return _table("a table with one member per row", rows, is_certain=False)


def _column_table(fields: Fields, *, is_requested: bool) -> JsonTable | None:
    """Return the table if the members have the same labels and could be its columns."""
    columns: dict[str, Fields] = {}
    labels: Fields = {}
    for name, raw in fields.items():
        if is_scalar(raw) or (is_list(raw) and not is_requested):
            return None
        columns[name] = column = members(raw)
        if not column or (labels and column.keys() != labels.keys()):
            return None
        has_row_numbers = next(iter(column)).isdecimal()
        if not has_row_numbers and (len(column) == 1 or not _has_one_scalar_type(column)):
            return None
        if not (labels or has_row_numbers or is_requested) and _look_like_keys(fields):
            return None
        labels = labels or column
    is_certain = _is_default_index(labels) and any(map(_has_one_scalar_type, columns.values()))
    rows = (
        (to_raw(label), to_raw({name: column[label] for name, column in columns.items()}))
        for label in labels
    )
    return _table("a table with one member per column", rows, is_certain=is_certain)


def _has_one_scalar_type(column: Fields) -> bool:
    starts = {memoryview(raw)[0] for raw in column.values()} - {ord("n")}
    return starts.isdisjoint(b"{[") and len({_KINDS.get(start, start) for start in starts}) <= 1


def _look_like_keys(names: Fields) -> bool:
    """Return True if the names are too many for columns, or are numbered like `u1` and `u2`."""
    if len(names) > _COLUMNS_MAX:
        return True
    shapes = {_DIGITS.sub("0", name) for name in names}
    return len(shapes) == 1 and "0" in shapes.pop()
