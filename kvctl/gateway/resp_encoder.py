r"""Encoding of replies in the Redis serialization protocol (RESP).

These are a status, an error, an integer, a bulk string, an array and null:

    +OK\r\n   -ERR why\r\n   :3\r\n   $5\r\nalice\r\n   *2\r\n...   $-1\r\n (null)

A client that sent `HELLO 3` receives `_\r\n` for null, and native maps instead of flat arrays.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError

OK: Final = b"+OK\r\n"
PONG: Final = b"+PONG\r\n"
NULL: Final = {2: b"$-1\r\n", 3: b"_\r\n"}
"""The encoding of null, by protocol version."""

Value = bytes | str | int | list["Value"] | Mapping[str, "Value"] | None


def bulk(value: bytes) -> bytes:
    """Encode a bulk string."""
    return b"$%d\r\n%b\r\n" % (len(value), value)


def error(text: str, code: str = "ERR") -> bytes:
    """Encode an error with a machine-readable uppercase code and a human-readable message."""
    return f"-{code} {' '.join(text.split())}\r\n".encode()


def failure(cause: StoreError) -> bytes:
    """Encode the error reply for a failed request."""
    code = "ERR"
    if isinstance(cause, IndeterminateError):
        code = "INDETERMINATE"
    elif isinstance(cause, UnavailableError | ClusterUnreachableError):
        code = "UNAVAILABLE"
    return error(cause.message, code)


def conflict(key: bytes, count: int) -> bytes:
    """Encode the error reply for a single-value read of a key that has siblings."""
    name = key.decode()
    return error(
        f"{name} has {count} siblings; list them with KV.SIBLINGS, or replace them with "
        "KV.RESOLVE KEY VALUE",
        "CONFLICT",
    )


def encode(value: Value, protocol: int) -> bytes:
    """Encode a value, including nested lists and maps. A `str` becomes a bulk string."""
    if value is None:
        return NULL[protocol]
    if isinstance(value, bytes):
        return bulk(value)
    if isinstance(value, str):
        return bulk(value.encode())
    if isinstance(value, int):
        return b":%d\r\n" % value
    if isinstance(value, list):
        return b"*%d\r\n" % len(value) + b"".join([encode(item, protocol) for item in value])
    pairs = [encode(item, protocol) for pair in value.items() for item in pair]
    head = b"%%%d\r\n" % len(value) if protocol == 3 else b"*%d\r\n" % len(pairs)
    return head + b"".join(pairs)
