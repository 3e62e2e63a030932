"""Encoding of stored records as the JSON Lines that `kvctl load` reads (`kvctl.transfer.formats`).

A line keeps every sibling with its data type and expiry, but no vector clock, so loading it is a
new write. For `kvctl recover`, a line can also carry the encoded object.
"""

import base64
from collections.abc import Sequence
from typing import Any

import msgspec

from kvctl_node.causality.crdt import elements_of, split_by_expiry, total_of
from kvctl_node.causality.dvvset import Sibling, StoredObject, ValueType, encode_object

OBJECT_FIELD = "object"


def encode_line(key: bytes, stored: StoredObject, *, with_object: bool = False) -> bytes:
    """Return a record's line with its line break, or b"" if the key is deleted."""
    versions = [_version(version, stored.siblings) for version in stored.versions]
    if not versions:
        return b""
    [text], encoding = _encode([key])
    line: dict[str, Any] = {"key" if encoding == "utf-8" else "key_base64": text}
    if len(versions) == 1:
        line |= versions[0]
    else:
        line["siblings"] = versions
    if with_object:
        line[OBJECT_FIELD] = encode_object(stored)
    return msgspec.json.encode(line) + b"\n"


def _version(version: Sibling, siblings: Sequence[Sibling]) -> dict[str, Any]:
    if version.value is None:
        return {"deleted": True}
    if version.type is ValueType.VALUE:
        parts, groups = [version], []
    else:  # A counter or a set consists of all siblings of its type.
        parts = [part for part in siblings if part.type is version.type]
        groups = split_by_expiry(parts)
    times_ms = [part.expires_ms or 0 for part in parts]
    expiry: dict[str, Any] = {"expires_ms": max(times_ms)} if all(times_ms) else {}
    if len(groups) > 1:
        expiry["by_expiry"] = [_expiry_group(*group) for group in groups]
    if version.type is ValueType.COUNTER:
        return {"type": "counter", "total": total_of(parts), **expiry}
    if version.type is ValueType.SET:
        elements, encoding = _encode(sorted(elements_of(parts)))
        return {"type": "set", "elements": elements, "enc": encoding, **expiry}
    [value], encoding = _encode([version.value])
    return {"value": value, "enc": encoding, **expiry}


def _expiry_group(expires_ms: int | None, total: int, elements: set[bytes]) -> dict[str, Any]:
    texts, encoding = _encode(sorted(elements))
    content = {"elements": texts, "enc": encoding} if elements else {"total": total}
    return {**content, "expires_ms": expires_ms}


def _encode(values: Sequence[bytes]) -> tuple[list[str], str]:
    """Return the values as text, and the name of their common encoding."""
    try:
        return [value.decode() for value in values], "utf-8"
    except UnicodeDecodeError:
        return [base64.b64encode(value).decode() for value in values], "base64"
