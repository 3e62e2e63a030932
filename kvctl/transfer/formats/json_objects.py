"""The reader for arbitrary JSON objects, using the fields that `--key` and `--value` name."""

import msgspec

from kvctl.transfer.formats import dynamodb_items
from kvctl.transfer.formats.etcd_consul_input import find_pair_exporter
from kvctl.transfer.formats.json_path import enclosing_objects, field_hint, find_field, members
from kvctl.transfer.formats.json_tables import INDEX
from kvctl.transfer.formats.jsonl import (
    Fields,
    from_base64,
    key_text,
    parse_fields,
    typed_content,
    value_text,
)
from kvctl.transfer.formats.key_template import KeyTemplate
from kvctl.transfer.formats.reader_types import (
    InputReport,
    LoadedRecord,
    ReadOptions,
    RefusedRecordError,
    normalize_name,
    quote_text,
)
from kvctl.transfer.formats.record_attributes import VALUE_FIELDS, Attributes, find_attributes
from kvctl_node.errors import InvalidRequestError

_INVALID_KEY_TYPES = {"{": "an object", "[": "an array", "t": "true", "f": "false", "n": "null"}
"""The JSON values that cannot be part of a key, by their first character."""
_SIBLINGS_FIELDS = ("siblings", "expiring_siblings", "typed_siblings")
_FORMAT_FIELDS = frozenset((*_SIBLINGS_FIELDS, "type", "mod_revision", "flags", "Flags"))
"""`_reject_partial_record` accepts any object without one of these, so most objects skip it."""
_DUMP_HINT = (
    "pass `--format dump` without --value to copy the records with their types and expiry times, "
    "or `--format json` to read them like any other objects"
)


def parse_object(
    text: bytes,
    template: KeyTemplate,
    value_field: str | None,
    options: ReadOptions,
    report: InputReport,
    *,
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
    if value_field:
        return _read_field(key, fields, template, value_field, options, report=report)
    record = LoadedRecord(key, (_value(key, text.strip()),))
    if options.format == "auto" and template.option == "--key-template" and _is_dumped(fields):
        raise _dump_error(key)
    return record


def _read_field(
    key: str,
    fields: Fields,
    template: KeyTemplate,
    value_field: str,
    options: ReadOptions,
    *,
    report: InputReport,
) -> LoadedRecord:
    """Return the record for one field, with the attributes of each object around it."""
    raw, path = _field(fields, value_field, "--value"), enclosing_objects(fields, value_field)
    outer, in_item = dynamodb_items.split_at_item(path) if options.format == "auto" else (path, [])
    key_names, is_binary = template.fields, False
    if in_item:
        path = outer + dynamodb_items.without_descriptors(in_item)
        raw = dynamodb_items.unwrap(_field(*path[-1], "--value"))
        key_names += tuple(map(dynamodb_items.attribute_name, template.fields))
        is_binary = dynamodb_items.is_binary(in_item)
    value = _value(key, raw)
    record = LoadedRecord(key, (from_base64(key, value.decode(), "value") if is_binary else value,))
    if options.format == "auto" and not _FORMAT_FIELDS.isdisjoint(fields):
        _reject_partial_record(key, *path[0])
    for depth, (enclosing, name) in reversed([*enumerate(path)]):
        found = find_attributes(
            tuple(enclosing),
            key=key_names,
            value=name,
            inner_value=path[-1][1] if depth < len(path) - 1 else "",
            is_decoded=is_binary,
        )
        attributes = {name: enclosing[name] for name in found.names}
        if depth >= len(outer):
            attributes = {name: dynamodb_items.unwrap(raw) for name, raw in attributes.items()}
        record = apply_attributes(found, record, attributes, options)
        if not options.ignore_ttl:
            report.unapplied_expiry.update(found.unapplied_expiry)
    return record


def _value(key: str, raw: bytes | msgspec.Raw) -> bytes:
    text = value_text(raw)
    if text is None:
        raise RefusedRecordError(key, "the record has no value")
    return text.encode()


def apply_attributes(
    attributes: Attributes, record: LoadedRecord, fields: Fields, options: ReadOptions
) -> LoadedRecord:
    """Call `Attributes.apply` with the fields of an object."""
    if not (names := attributes.names):
        return record
    texts = {name: value_text(fields[name]) or "" for name in names}
    return attributes.apply(record, texts, ignore_ttl=options.ignore_ttl)


def _reject_partial_record(key: str, fields: Fields, name: str) -> None:
    """Raise `RefusedRecordError` if a field lacks the type or encoding that its format implies."""
    name = normalize_name(name)
    if "key" in fields:
        typed = typed_content(fields)
        if _has_dumped_siblings(fields) or (typed and name in (typed[1], "by_expiry")):
            raise _dump_error(key)
    if name == "value" and (exporter := find_pair_exporter(fields)):
        raise RefusedRecordError(
            key,
            f"ambiguous format: the record looks like a base64 export of {exporter}",
            f"pass only `--format {exporter}` to decode the records, or add `--format json` to "
            "store the fields as they are",
        )


def _dump_error(key: str) -> RefusedRecordError:
    return RefusedRecordError(key, "ambiguous format: the record is from a dump", _DUMP_HINT)


def _is_dumped(fields: Fields) -> bool:
    """Return True for one of kvctl's own records."""
    has_encoding = bytes(fields.get("enc", b"")) in (b'"utf-8"', b'"base64"')
    return "key" in fields and (
        (has_encoding and not fields.keys().isdisjoint(VALUE_FIELDS))
        or typed_content(fields) is not None
        or _has_dumped_siblings(fields)
    )


def _has_dumped_siblings(fields: Fields) -> bool:
    return any(b'"enc"' in bytes(fields[name]) for name in _SIBLINGS_FIELDS if name in fields)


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
