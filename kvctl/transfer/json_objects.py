"""The reader for arbitrary JSON objects, using the fields that `--key` and `--value` name."""

from __future__ import annotations

import msgspec

from kvctl.transfer.jsonl import Fields, key_text, parse_fields, value_text
from kvctl.transfer.reader_types import (
    InputReport,
    LoadedRecord,
    RefusedRecordError,
    normalize_name,
    quote_names,
    quote_text,
)
from kvctl_node.errors import InvalidRequestError


def parse_object(
    text: bytes, key_field: str, value_field: str | None, report: InputReport
) -> LoadedRecord:
    """Return the record for one object. Without `value_field`, the value is the object itself.

    Raise `InvalidRequestError` if the object is invalid or lacks one of the fields.
    """
    fields = parse_fields(text)
    key = key_text(_field(fields, key_field, "--key"))
    value = value_text(_field(fields, value_field, "--value") if value_field else text.strip())
    if value is None:
        raise RefusedRecordError(key, "the record has no value")
    if "expires_ms" in fields:
        report.warnings["records with an `expires_ms` field were stored without an expiry"] = (
            "omit --key and --value to load a kvctl dump with its expiry times"
        )
    return LoadedRecord(key, (value.encode(),))


def _field(fields: Fields, name: str, option: str) -> msgspec.Raw:
    if name in fields:
        return fields[name]
    matches = [
        raw for other, raw in fields.items() if normalize_name(other) == normalize_name(name)
    ]
    if len(matches) == 1:
        return matches[0]
    raise InvalidRequestError(
        f"invalid record: missing field {quote_text(name)}",
        hint=f"pass one of the object's fields to {option}: {quote_names(list(fields))}",
    )
