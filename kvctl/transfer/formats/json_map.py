"""The reader for a JSON object that maps keys to values, such as `{"a": "1", "b": "2"}`."""

import re
from collections.abc import Iterator
from difflib import SequenceMatcher

from kvctl.transfer.formats.jsonl import Fields, parse_fields, value_text
from kvctl.transfer.formats.reader_types import LoadedRecord, RefusedRecordError, normalize_name
from kvctl_node.errors import InvalidRequestError

_RECORD_FIELDS_MAX = 8
"""An object with more fields is a map even if one of its keys resembles a record's field."""
_SIMILARITY_MIN = 0.8
_LIST_OF_OBJECTS = re.compile(rb"\[\s*\{")
_EXPORTS = {
    "_id": re.compile(rb'\{\s*"\$'),
    "Item": re.compile(rb'\{\s*"[^"]*"\s*:\s*\{\s*"(?:[SNB]S?|[ML]|BOOL|NULL)"'),
}
"""The field that identifies a MongoDB or DynamoDB document, and how its value starts."""


def is_export(fields: Fields) -> bool:
    """Return True if the object is a document that MongoDB or DynamoDB exported."""
    return any(
        name in fields and start.match(memoryview(fields[name])) for name, start in _EXPORTS.items()
    )


def is_map(fields: Fields) -> bool:
    """Return False if the object looks like a record, or like a wrapper around records."""
    if "key" in fields or is_export(fields):
        return False
    if len(fields) > _RECORD_FIELDS_MAX:
        return True
    return not any(
        _resembles_record_field(normalize_name(name)) or _LIST_OF_OBJECTS.match(memoryview(raw))
        for name, raw in fields.items()
    )


def _resembles_record_field(name: str) -> bool:
    if name in ("id", "_id", "val"):
        return True
    return name.isalpha() and any(  # `key1` and `value2` are ordinary keys
        sorted(name) == sorted(field)
        or SequenceMatcher(None, name, field).ratio() >= _SIMILARITY_MIN
        for field in ("key", "value", "siblings")
    )


def parse_map(text: bytes) -> Iterator[LoadedRecord | InvalidRequestError]:
    """Yield a record or an error for each member. Raise `InvalidRequestError` for invalid JSON."""
    for key, raw in parse_fields(text).items():
        try:
            value = value_text(raw)
        except InvalidRequestError as error:
            yield RefusedRecordError(key, error.message, error.advice)
            continue
        if value is None:
            yield RefusedRecordError(key, "the value is null")
        else:
            yield LoadedRecord(key, (value.encode(),))
