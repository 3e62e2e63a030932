"""Encoding of stored records as the JSON Lines that `kvctl load` reads (`kvctl.transfer.jsonl`).

A line keeps every sibling with its data type and expiry, but no vector clock, so loading it is a
new write. A counter or a set expires with its last part.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from typing import Any

import msgspec

from kvctl_node.causality.crdt import elements_of, total_of
from kvctl_node.causality.dvvset import Sibling, ValueType, decode_object
from kvctl_node.ports import StoredEntry


def encode_line(entry: StoredEntry) -> bytes:
    """Return a record's line with its line break, or b"" if the key is deleted."""
    stored = decode_object(entry.record.content)
    versions = [_version(version, stored.siblings) for version in stored.versions]
    if not versions:
        return b""
    [key], encoding = _encode([entry.key])
    line: dict[str, Any] = {"key" if encoding == "utf-8" else "key_base64": key}
    if len(versions) == 1:
        line |= versions[0]
    else:
        line["siblings"] = versions
    return msgspec.json.encode(line) + b"\n"


def _version(version: Sibling, siblings: Sequence[Sibling]) -> dict[str, Any]:
    if version.value is None:
        return {"deleted": True}
    parts = [part for part in siblings if part.type is version.type] if version.type else [version]
    times_ms = [part.expires_ms or 0 for part in parts]
    expiry = {"expires_ms": max(times_ms)} if all(times_ms) else {}
    if version.type is ValueType.COUNTER:
        return {"type": "counter", "total": total_of(parts), **expiry}
    if version.type is ValueType.SET:
        elements, encoding = _encode(sorted(elements_of(parts)))
        return {"type": "set", "elements": elements, "enc": encoding, **expiry}
    [value], encoding = _encode([version.value])
    return {"value": value, "enc": encoding, **expiry}


def _encode(values: Sequence[bytes]) -> tuple[list[str], str]:
    """Return the values as text, and the name of their common encoding."""
    try:
        return [value.decode() for value in values], "utf-8"
    except UnicodeDecodeError:
        return [base64.b64encode(value).decode() for value in values], "base64"
