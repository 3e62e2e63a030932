"""The reader for arbitrary JSON objects, using the fields that `--key` and `--value` name."""

from __future__ import annotations

import msgspec

from kvctl.transfer.formats.json_path import field_hint, find_field, members
from kvctl.transfer.formats.json_tables import INDEX
from kvctl.transfer.formats.jsonl import Fields, key_text, parse_fields, value_text
from kvctl.transfer.formats.key_template import KeyTemplate
from kvctl.transfer.formats.reader_types import (
    InputReport,
    LoadedRecord,
    RefusedRecordError,
    quote_text,
)
from kvctl_node.errors import InvalidRequestError

_INVALID_KEY_TYPES = {"{": "an object", "[": "an array", "t": "true", "f": "false", "n": "null"}
"""The JSON values that cannot be part of a key, by their first character."""
_DUMP_FIELDS = (
    *({"value", "enc"}, {"expiring_value"}, {"type", "total"}, {"type", "elements"}),
    *({"siblings"}, {"expiring_siblings"}, {"typed_siblings"}),
)
"""The fields that hold the content in each kind of record that `kvctl dump` writes."""


def parse_object(
    text: bytes,
    template: KeyTemplate,
    value_field: str | None,
    report: InputReport,
    label: msgspec.Raw | None = None,
) -> LoadedRecord:
    """Return the record for one object. Without `value_field`, the value is the object itself.

    `label` is the object's row label, if it is a row of a table. Raise `InvalidRequestError` if the
    object is invalid or lacks one of the fields.
    """
    fields = parse_fields(text)
    if label is not None:
        fields.setdefault(INDEX, label)
    key = template.render([_key_part(fields, path, template) for path in template.fields])
    value = value_text(_field(fields, value_field, "--value") if value_field else text.strip())
    if value is None:
        raise RefusedRecordError(key, "the record has no value")
    _warn_if_dump(fields, template, value_field, report)
    return LoadedRecord(key, (value.encode(),))


def _warn_if_dump(
    fields: Fields, template: KeyTemplate, value_field: str | None, report: InputReport
) -> None:
    """Warn if the object looks like one of kvctl's own records, and was not copied exactly."""
    if template.option == "--key-template" and "key" in fields:
        hint = "omit --value, and add `--format dump`" if value_field else "add `--format dump`"
        hint += " to copy the values of a kvctl dump exactly, with their types and expiry times"
        if not value_field and any(names <= fields.keys() for names in _DUMP_FIELDS):
            report.warnings["the input looks like a dump, but each whole record became a value"] = (
                hint
            )
            return
        if value_field == "value" and bytes(fields.get("enc", b"")) == b'"base64"':
            report.warnings["binary values were stored as base64 text"] = hint
    else:
        hint = f"omit {template.option} and --value to load a kvctl dump with its expiry times"
    if "expires_ms" in fields:
        report.warnings["records with an `expires_ms` field were stored without an expiry"] = hint


def _key_part(fields: Fields, path: str, template: KeyTemplate) -> str:
    raw = _field(fields, path, template.option)
    if kind := _INVALID_KEY_TYPES.get(chr(memoryview(raw)[0])):
        raise InvalidRequestError(
            f"invalid record: the key must be a string or a number, but {quote_text(path)} is "
            f"{kind}",
            hint=field_hint(template.option, members(raw), f"{path}."),
        )
    if not template.is_plain and bytes(raw) == b'""':
        raise InvalidRequestError(f"invalid record: field {quote_text(path)} is empty")
    return key_text(raw)


def _field(fields: Fields, path: str, option: str) -> msgspec.Raw:
    found = find_field(fields, path)
    if found is None:
        raise InvalidRequestError(
            f"invalid record: missing field {quote_text(path)}", hint=field_hint(option, fields)
        )
    return found
