"""The reader for arbitrary JSON objects, using the fields that `--key` and `--value` name."""

import msgspec

from kvctl.transfer.formats.expiry_fields import EXPIRES_MS, is_expiry_field, read_expiry
from kvctl.transfer.formats.json_path import field_hint, find_field, members
from kvctl.transfer.formats.json_tables import INDEX
from kvctl.transfer.formats.jsonl import Fields, key_text, parse_fields, typed_content, value_text
from kvctl.transfer.formats.key_template import KeyTemplate
from kvctl.transfer.formats.reader_types import (
    LoadedRecord,
    ReadOptions,
    RefusedRecordError,
    quote_text,
)
from kvctl_node.errors import InvalidRequestError

_INVALID_KEY_TYPES = {"{": "an object", "[": "an array", "t": "true", "f": "false", "n": "null"}
"""The JSON values that cannot be part of a key, by their first character."""
_DUMP_HINT = (
    "pass `--format dump` without --value to copy the records with their types and expiry times, "
    "or `--format json` to read them like any other objects"
)


def parse_object(
    text: bytes,
    template: KeyTemplate,
    value_field: str | None,
    options: ReadOptions,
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
    is_guessed = options.format == "auto" and template.option == "--key-template"
    if is_guessed and _would_damage_dump(fields, value_field):
        raise RefusedRecordError(key, "ambiguous format: the record is from a dump", _DUMP_HINT)
    has_expiry = bool(value_field) and options.reads_expiry
    if EXPIRES_MS in fields and value_field == "value" and options.format == "auto":
        has_expiry |= _has_encoding(fields)  # The copy of a dumped value must expire with it.
    expiry = object_expiry(key, fields, options) if has_expiry else ()
    return LoadedRecord(key, (value.encode(),), expiry)


def object_expiry(key: str, fields: Fields, options: ReadOptions) -> tuple[int, ...]:
    """Apply `read_expiry` to the fields of an object."""
    texts = {name: value_text(raw) or "" for name, raw in fields.items() if is_expiry_field(name)}
    return read_expiry(key, texts, ignore_ttl=options.ignore_ttl)


def _has_encoding(fields: Fields) -> bool:
    """Return True if an object has an `enc` field such as `dump` writes."""
    return bytes(fields.get("enc", b"")) in (b'"utf-8"', b'"base64"')


def _would_damage_dump(fields: Fields, value_field: str | None) -> bool:
    """Return True for one of kvctl's own records, unless `value_field` holds its exact value."""
    if "key" not in fields:
        return False
    enc = bytes(fields.get("enc", b""))
    if value_field:
        return value_field in ("value", "expiring_value") and enc == b'"base64"'
    versions = (
        fields.get(name, b"") for name in ("siblings", "expiring_siblings", "typed_siblings")
    )
    return (
        (_has_encoding(fields) and not {"value", "expiring_value"}.isdisjoint(fields))
        or typed_content(fields) is not None
        or any(b'"enc"' in bytes(raw) for raw in versions)
    )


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
