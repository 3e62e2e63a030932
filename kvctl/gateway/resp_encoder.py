r"""Replies in the Redis protocol (RESP), as bytes.

    +OK\r\n   -ERR why\r\n   :3\r\n   $5\r\nalice\r\n   *2\r\n...   $-1\r\n (null)

A client that sent `HELLO 3` gets `_\r\n` for null, and maps as maps.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError

OK: Final = b"+OK\r\n"
PONG: Final = b"+PONG\r\n"
NOTHING: Final = {2: b"$-1\r\n", 3: b"_\r\n"}
"""Null, by protocol version."""

Value = bytes | str | int | list["Value"] | Mapping[str, "Value"] | None


def bulk(value: bytes) -> bytes:
    """A bulk string."""
    return b"$%d\r\n%b\r\n" % (len(value), value)


def error(text: str, code: str = "ERR") -> bytes:
    """An error: a code in capitals for programs, and a sentence for people."""
    return f"-{code} {' '.join(text.split())}\r\n".encode()


def failure(what: StoreError) -> bytes:
    """The reply to a request that failed."""
    code = "ERR"
    if isinstance(what, IndeterminateError):
        code = "INDETERMINATE"
    elif isinstance(what, UnavailableError | ClusterUnreachableError):
        code = "UNAVAILABLE"
    return error(what.message, code)


def conflict(key: bytes, count: int) -> bytes:
    """The reply to a read of one value, if the key has several (siblings)."""
    name = key.decode()
    return error(
        f"{name} has {count} siblings; list them with KV.SIBLINGS, or replace them with "
        "KV.RESOLVE KEY VALUE",
        "CONFLICT",
    )


def encode(value: Value, protocol: int) -> bytes:
    """Any value, also lists and maps. Text becomes a bulk string."""
    if value is None:
        return NOTHING[protocol]
    if isinstance(value, bytes):
        return bulk(value)
    if isinstance(value, str):
        return bulk(value.encode())
    if isinstance(value, int):
        return b":%d\r\n" % value
    if isinstance(value, list):
        return b"*%d\r\n" % len(value) + b"".join([encode(one, protocol) for one in value])
    pairs = [encode(one, protocol) for pair in value.items() for one in pair]
    head = b"%%%d\r\n" % len(value) if protocol == 3 else b"*%d\r\n" % len(pairs)
    return head + b"".join(pairs)
