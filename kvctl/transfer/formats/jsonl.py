"""The JSON Lines format of `load` and `dump`, which preserves every byte of a value.

    {"key":"user:1","value":"alice","enc":"utf-8"}
    {"key":"session:9","value":"x","enc":"utf-8","expires_ms":1798761600000}
    {"key":"photo","value":"/9j/4AAQ...","enc":"base64"}
    {"key":"cart:7","siblings":[{"value":"a","enc":"utf-8","deleted":false,...},{...}]}
    {"key":"hits","type":"counter","total":42}
    {"key":"tags","type":"set","elements":["a","b"],"enc":"utf-8"}
    {"key_base64":"/wA=","value":"a","enc":"utf-8"}

The last form is for external stores, whose keys may not be UTF-8. It omits `key` so that a reader
without support for binary keys rejects the record. In older dumps, a record with an expiry has
`expiring_value` or `expiring_siblings` in place of `value` or `siblings`. `load` accepts either.

A counter or a set has no `value`, so that no reader takes it for text, and a list of siblings that
includes one is named `typed_siblings`. A record that does have a `value` is a plain value whatever
its `type`, and is rejected if it also has that type's content. If the parts of a counter or a set
expire at different times, `by_expiry` lists them.

`load` also reads the `-o jsonl` output of `get`, `scan` and `conflicts`, which has the same fields.
It ignores unknown fields, with one warning per name. Records do not have to be one per line (see
`kvctl.text.json_stream`).

A key that is a number, or a value that is not a string, is stored as its JSON text. Numbers are
never parsed, so they keep every digit.
"""

import base64
import math
from collections.abc import Iterator, Sequence
from typing import IO, TYPE_CHECKING, Any, Literal

import msgspec

from kvctl.client.results import encode_value, plain_value
from kvctl.text.json_stream import UNCLOSED, Fragment, split_json_stream
from kvctl.transfer.formats.expiry_fields import invalid_expiry
from kvctl.transfer.formats.input_stream import ENCODING_HINT
from kvctl.transfer.formats.reader_types import (
    RESTORED,
    LoadedRecord,
    RefusedRecordError,
    pack_expiry,
    pack_types,
    with_new_dots,
)
from kvctl_node.advice import Advice
from kvctl_node.causality.backup_restore import BackupObject
from kvctl_node.causality.crdt import parse_integer
from kvctl_node.causality.dvvset import ValueType
from kvctl_node.causality.expiry import EXPIRES_MS_MAX
from kvctl_node.config.parsing import DECODE_ERRORS, describe_decode_error, json_error_line
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.client import GetResult
    from kvctl.client.batch_protocols import KeyRecord

LINE_BYTES_MAX = 128 * 1024 * 1024
"""The maximum size of a JSON object or of any other line, which has to fit in memory."""
EXPIRY_GROUPS_MAX = 256
"""The most expiry times in a counter or a set. Each comes from a concurrent creation of the key."""
_CONTENT_FIELDS = {"counter": "total", "set": "elements"}
"""The field that each data type has in place of `value`."""
_HINT = 'write each record as {"key": "...", "value": "..."}'
_NO_VALUE_HINT = "name the value's field with --value, or pass `--key key` to store entire objects"
_ADDED_VALUE_HINT = Advice(
    "if a filter added `value` to records that had none, skip those with `jq "
    "'select(.value)'`, and change them with {} or {}",
    ("resolve",),
    ("update",),
)
_NULL = msgspec.Raw(b"null")
_TYPES = {"counter": ValueType.COUNTER, "set": ValueType.SET}

Fields = dict[str, msgspec.Raw]
"""The members of a JSON object, with their values still unparsed."""


class MissingKeyError(InvalidRequestError):
    """A JSON object has no key, so it may be in another format."""

    kind = "usage"


class MalformedJsonError(InvalidRequestError):
    """A JSON text has a syntax error, which can be below the line on which the text starts."""

    kind = "usage"

    def __init__(self, message: str, hint: str, line_offset: int) -> None:
        super().__init__(message, hint=hint)
        self.line_offset = line_offset


class _Content(msgspec.Struct):
    value: msgspec.Raw = _NULL
    enc: Literal["utf-8", "base64"] = "utf-8"
    expires_ms: int | None = None


class _ExpiryGroup(_Content):
    total: msgspec.Raw = _NULL
    elements: msgspec.Raw = _NULL


class _TypedContent(_ExpiryGroup):
    type: Any = None
    by_expiry: list[_ExpiryGroup] = []


class _VersionLine(_TypedContent):
    deleted: bool = False
    version: list[tuple[str, int]] = []
    dot: tuple[str, int] | None = None


class _RecordLine(_Content):
    key: msgspec.Raw = _NULL
    key_base64: str | None = None
    siblings: list[_VersionLine] | None = None
    expiring_value: msgspec.Raw = _NULL
    expiring_siblings: list[_VersionLine] | None = None
    typed_siblings: list[_VersionLine] | None = None


class _StrictRecordLine(_RecordLine, forbid_unknown_fields=True):
    """A record without unknown fields, which is the common case and the fast path."""


_decoder = msgspec.json.Decoder(_RecordLine)
_strict_decoder = msgspec.json.Decoder(_StrictRecordLine)
_fields_decoder = msgspec.json.Decoder(Fields)
_string_decoder = msgspec.json.Decoder(str)
_typed_decoder = msgspec.json.Decoder(_TypedContent)
_elements_decoder = msgspec.json.Decoder(list[msgspec.Raw])
_PRINTED_ONLY = {
    "found",
    "context",
    "coordinator",
    "replied",
    "degraded",
    "failover_dc",
    "possibly_stale",
    "missing_primaries",
    "explanation",
}
"""Fields in the output of `get` and `scan` that describe the read and not the record."""
_TYPED_ONLY = {"type", "total", "elements", "by_expiry", "revision"}
"""Fields that are unknown only in a record with a plain `value`."""


def parse_record(line: bytes, ignored: set[str] | None = None) -> LoadedRecord:
    """Parse one record. Raise `InvalidRequestError` if it is invalid.

    The names of unknown fields are added to `ignored`.
    """
    key, record = _decode_record(line, set() if ignored is None else ignored)
    if record.siblings is None:
        if record.value == _NULL:
            if _type_of(typed := decode_json(line, _typed_decoder)):
                return _parse_versions(key, [typed])
            hint = "" if "value" in parse_fields(line) else _NO_VALUE_HINT
            if hint and (typed.total, typed.elements) != (_NULL, _NULL):
                hint = f'set `type` to "counter" or "set", {hint}'
            raise RefusedRecordError(key, "the record has no value", hint)
        expiry = () if record.expires_ms is None else _expiry_times(key, [record])
        return LoadedRecord(key, (_value_bytes(key, record),), expiry)
    if not record.siblings:
        raise RefusedRecordError(key, "the record has an empty list of siblings")
    if record.value != _NULL:
        raise RefusedRecordError(
            key, "a record cannot have both a value and siblings", _ADDED_VALUE_HINT
        )
    if record.expires_ms is not None:
        raise RefusedRecordError(
            key, "a record with siblings cannot have an expiry", "set `expires_ms` on each sibling"
        )
    return _parse_versions(key, record.siblings)


def _parse_versions(key: str, versions: Sequence[_TypedContent]) -> LoadedRecord:
    types = [_type_of(version) for version in versions]
    for kind in _TYPES.values():
        if types.count(kind) > 1:
            raise RefusedRecordError(key, f"only one of a record's siblings can be a {kind.label}")
    versions = [group for version in versions for group in _expiry_groups(key, version)]
    expiry = _expiry_times(key, versions)
    parts = [
        (index, value)
        for index, version in enumerate(versions)
        for value in _version_values(key, version)
    ]
    return LoadedRecord(
        key,
        tuple(value for _, value in parts),
        expiry and tuple(expiry[index] for index, _ in parts),
        pack_types(_type_of(versions[index]) for index, _ in parts),
    )


def _expiry_groups(key: str, version: _TypedContent) -> list[_TypedContent]:
    """Split a counter or a set into the groups in its `by_expiry`, which must add up to it."""
    kind = _type_of(version)
    if not kind or not version.by_expiry:
        return [version]
    if len(version.by_expiry) > EXPIRY_GROUPS_MAX:
        raise RefusedRecordError(key, f"`by_expiry` has more than {EXPIRY_GROUPS_MAX} entries")
    groups = [
        _TypedContent(**msgspec.structs.asdict(group), type=version.type)
        for group in version.by_expiry
    ]
    parts = [value or b"" for group in groups for value in _version_values(key, group)]
    combined = sorted(parts) if kind is ValueType.SET else [b"%d" % sum(map(int, parts))]
    last = max(groups, key=lambda group: group.expires_ms or math.inf)
    if combined != _version_values(key, version) or last.expires_ms != version.expires_ms:
        raise RefusedRecordError(
            key,
            f"`by_expiry` does not match the {kind.label}'s value and `expires_ms`",
            "correct `by_expiry`, or remove it to give the whole value one expiry",
        )
    return groups


def _type_of(version: _TypedContent) -> ValueType:
    name = version.type
    return _TYPES.get(name, ValueType.VALUE) if isinstance(name, str) else ValueType.VALUE


def _version_values(key: str, version: _TypedContent) -> Sequence[bytes | None]:
    """Return a set's elements, or a list with the only value of any other version."""
    kind = _type_of(version)
    if not kind:
        assert isinstance(version, _VersionLine)  # `parse_record` handles a plain `value`.
        return [_sibling_value(key, version)]
    if isinstance(version, _VersionLine) and version.deleted:
        raise RefusedRecordError(key, f"a deleted sibling cannot be a {kind.label}")
    if kind is ValueType.SET:
        return _elements(key, version)
    total = (value_text(version.value if version.total == _NULL else version.total) or "").encode()
    if parse_integer(total) is None:
        raise RefusedRecordError(key, "a counter needs a `total` that is an integer")
    return [total]


def _elements(key: str, version: _TypedContent) -> list[bytes]:
    is_list = bytes(version.elements).startswith(b"[")
    items = decode_json(version.elements, _elements_decoder) if is_list else []
    if not items or _NULL in items:
        raise RefusedRecordError(key, "a set needs a non-empty list of `elements` without nulls")
    return sorted({_value_bytes(key, _Content(item, version.enc)) for item in items})


def parse_backup_line(line: bytes) -> tuple[str, BackupObject]:
    """Return the key in a backup line, and its siblings with their vector clock.

    A counter or a set gets new dots, because a backup holds only its combined value. Raise
    `InvalidRequestError` if the line is invalid or lacks version information.
    """
    key, record = _decode_record(line, set())
    siblings = record.siblings or []
    if len(siblings) == 1:  # Most keys have one plain, permanent value.
        [only] = siblings
        if only.dot is not None and only.expires_ms is None and not _type_of(only):
            return key, BackupObject(dict(only.version), ((*only.dot, _sibling_value(key, only)),))
    dots = [sibling.dot for sibling in siblings if sibling.dot is not None]
    if not siblings or len(dots) < len(siblings):
        raise RefusedRecordError(key, "invalid backup record: version information is missing")
    if any(map(_type_of, siblings)):
        return key, with_new_dots(_parse_versions(key, siblings))
    dotted = sorted(zip(dots, siblings, strict=True), key=lambda pair: pair[0])
    versions = tuple((*dot, _sibling_value(key, sibling)) for dot, sibling in dotted)
    expiry = _expiry_times(key, [sibling for _, sibling in dotted])
    return key, BackupObject(dict(siblings[0].version), versions, expiry)


def backup_line(result: GetResult) -> bytes:
    """Return the line that a backup stores for a key that was found, without a line break."""
    siblings = [version.to_json() for version in result.siblings]
    if result.revision:  # A revision means nothing in another cluster.
        siblings[0] |= {"version": [(RESTORED, 1)], "dot": (RESTORED, 1)}
    name = "siblings" if result.type == "value" else "typed_siblings"
    return msgspec.json.encode({"key": result.text, name: siblings})


def to_backup_object(result: GetResult) -> BackupObject | None:
    """Convert a read result to the form that a backup stores, or None if the key is missing."""
    siblings = result.siblings
    if not siblings:
        return None
    if result.type != "value" or result.revision:
        return parse_backup_line(backup_line(result))[1]
    return BackupObject(
        dict(siblings[0].version),
        tuple((*sibling.dot, sibling.value) for sibling in siblings),
        pack_expiry(sibling.expires_ms for sibling in siblings),
    )


def decode_json[T](text: bytes | msgspec.Raw, decoder: msgspec.json.Decoder[T]) -> T:
    """Decode JSON text. Raise `InvalidRequestError` if it is invalid."""
    try:
        return decoder.decode(text)
    except DECODE_ERRORS as error:
        raise _unreadable_error(error, bytes(text)) from error


def parse_fields(text: bytes | msgspec.Raw) -> Fields:
    """Return the members of a JSON object. Raise `InvalidRequestError` for any other input."""
    return decode_json(text, _fields_decoder)


def key_text(raw: msgspec.Raw) -> str:
    """Return a JSON string or number as a key. Raise `InvalidRequestError` for any other type."""
    text = bytes(raw)
    if text[:1] not in b'"-0123456789':
        raise InvalidRequestError("invalid record: the key must be a string or a number")
    return decode_json(text, _string_decoder) if text.startswith(b'"') else text.decode()


def value_text(raw: bytes | msgspec.Raw) -> str | None:
    """Convert a JSON value to the text to store.

    A string yields its content, and null yields None. Any other value yields its JSON text,
    compacted to one line. Raise `InvalidRequestError` if the JSON is invalid.
    """
    text = bytes(raw)
    if text.startswith(b'"'):
        return decode_json(text, _string_decoder)
    if text == b"null":
        return None
    try:
        is_multiline = b"\n" in text or b"\r" in text
        return (msgspec.json.format(text, indent=-1) if is_multiline else text).decode()
    except DECODE_ERRORS as error:
        raise _unreadable_error(error, text) from error


def line_too_long(hint: str = "") -> InvalidRequestError:
    """Return the error for an oversized record, for which `read_lines` yields None."""
    return InvalidRequestError(
        f"the JSON text that starts here exceeds the limit of {LINE_BYTES_MAX / 2**20:g} MiB", hint
    )


def _unreadable_error(error: BaseException, text: bytes) -> InvalidRequestError:
    if text == UNCLOSED:
        return InvalidRequestError(
            "the array that starts on this line has no closing ]; records may be missing",
            hint="check whether the file is truncated; reloading the complete file is safe",
        )
    message = f"invalid record: {describe_decode_error(error, text)}"
    try:
        text.decode()
    except UnicodeDecodeError:
        return InvalidRequestError(message, hint=ENCODING_HINT)
    return MalformedJsonError(message, _HINT, (json_error_line(error, text) or 1) - 1)


def _decode_record(line: bytes, ignored: set[str]) -> tuple[str, _RecordLine]:
    unknown: set[str] = set()
    try:
        record: _RecordLine = _strict_decoder.decode(line)
    except DECODE_ERRORS:
        record = decode_json(line, _decoder)
        unknown = parse_fields(line).keys() - _PRINTED_ONLY - {*_RecordLine.__struct_fields__}
        if record.value == record.expiring_value == _NULL:
            unknown -= _TYPED_ONLY
    if record.key != _NULL:
        key = key_text(record.key)
    elif record.key_base64 is not None:
        key_bytes = from_base64(record.key_base64, record.key_base64, "key")
        key = key_bytes.decode("utf-8", "surrogateescape")
    else:
        raise MissingKeyError("invalid record: missing field `key`")
    if "type" in unknown:
        _reject_value_with_typed_content(key, parse_fields(line))
    ignored.update(unknown)
    if record.expiring_value != _NULL or record.expiring_siblings is not None:
        _move_expiring_fields(key, record)
    if record.typed_siblings is not None:
        if record.siblings is not None:
            raise RefusedRecordError(key, "a record cannot have two lists of siblings")
        record.siblings = record.typed_siblings
    return key, record


def typed_content(fields: Fields) -> tuple[str, str] | None:
    """Return the type of the counter or set in an object, and the field that has its content."""
    for name, content in _CONTENT_FIELDS.items():
        if content in fields and bytes(fields.get("type", b"")) == f'"{name}"'.encode():
            return name, content
    return None


def _reject_value_with_typed_content(key: str, fields: Fields) -> None:
    """Reject what a filter such as `jq '.value += 1'` makes of a dumped counter or set."""
    if typed := typed_content(fields):
        name, content = typed
        raise RefusedRecordError(
            key,
            f"a {name} cannot have both `value` and `{content}`",
            f"edit `{content}` and remove `value` to load a {name}, or pass `--value value` to "
            "store plain values",
        )


def _move_expiring_fields(key: str, record: _RecordLine) -> None:
    """Move the content of a record with an expiry to `value` and `siblings`."""
    if record.value != _NULL or record.siblings is not None:
        raise RefusedRecordError(
            key,
            "`expiring_value` and `expiring_siblings` cannot be used with `value` or `siblings`",
            _ADDED_VALUE_HINT,
        )
    if record.expiring_value != _NULL and record.expires_ms is None:
        raise RefusedRecordError(
            key,
            "the record has `expiring_value` but no `expires_ms`",
            "rename the field to `value` to store it permanently",
        )
    record.value, record.siblings = record.expiring_value, record.expiring_siblings


def _expiry_times(key: str, versions: Sequence[_Content]) -> tuple[int | None, ...]:
    for version in versions:
        if version.expires_ms is not None and not 0 < version.expires_ms <= EXPIRES_MS_MAX:
            raise invalid_expiry(key, version.expires_ms)
    return pack_expiry(version.expires_ms for version in versions)


def _sibling_value(key: str, sibling: _VersionLine) -> bytes | None:
    if sibling.deleted:
        if sibling.expires_ms is not None:
            raise RefusedRecordError(key, "a deleted sibling cannot have an expiry")
        return None
    if sibling.value == _NULL:
        raise RefusedRecordError(key, "a sibling has no value and is not marked as deleted")
    return _value_bytes(key, sibling)


def _value_bytes(key: str, content: _Content) -> bytes:
    value = value_text(content.value) or ""
    if content.enc == "utf-8":
        return value.encode()
    if not bytes(content.value).startswith(b'"'):
        raise RefusedRecordError(key, "the value is not valid base64")
    return from_base64(key, value, "value")


def from_base64(key: str, text: str, part: str) -> bytes:
    """Decode the `part` ("key" or "value") of a record. Raise `RefusedRecordError` if invalid."""
    try:
        return base64.b64decode(text, validate=True)
    except ValueError as error:
        raise RefusedRecordError(key, f"the {part} is not valid base64") from error


def record_document(result: KeyRecord) -> dict[str, Any]:
    """Return the JSON record for a key that was found."""
    try:
        key = {"key": result.key.decode()}
    except UnicodeDecodeError:
        key = {"key_base64": base64.b64encode(result.key).decode("ascii")}
    if (value := plain_value(result)) is not None:
        text, encoding = encode_value(value)
        return {**key, "value": text, "enc": encoding}
    siblings = [version.to_json() for version in result.siblings]
    if len(siblings) == 1:
        [only] = siblings
        if "type" in only:
            return {**key, **_typed_fields(only)}
        names = ("value", "enc", "expires_ms")
        return key | {name: only[name] for name in names if name in only}
    has_types = any("type" in sibling for sibling in siblings)
    return {**key, "typed_siblings" if has_types else "siblings": siblings}


def _typed_fields(version: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of a counter's or a set's record, given its `Version.to_json`."""
    if version["type"] == "counter":
        fields = {"type": "counter", "total": int(version["value"])}
    else:
        fields = {name: version[name] for name in ("type", "elements", "enc")}
    return fields | {name: version[name] for name in ("expires_ms", "by_expiry") if name in version}


def read_lines(stream: IO[bytes]) -> Iterator[Fragment]:
    """Yield each JSON text with its line number.

    If a text is too long, None is yielded in its place.
    """
    return split_json_stream(stream, bytes_max=LINE_BYTES_MAX, require_complete=True)
