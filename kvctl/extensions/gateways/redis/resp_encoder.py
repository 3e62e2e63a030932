r"""Encoding of replies in the Redis serialization protocol (RESP).

These are a status, an error, an integer, a bulk string, an array and null:

    +OK\r\n   -ERR why\r\n   :3\r\n   $5\r\nalice\r\n   *2\r\n...   $-1\r\n (null)

A client that sent `HELLO 3` receives `_\r\n` for null, and native maps and sets instead of arrays.
"""

from collections.abc import Mapping
from typing import Final

from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import (
    IndeterminateError,
    InvalidRequestError,
    StoreError,
    TooLargeError,
    UnavailableError,
)

OK: Final = b"+OK\r\n"
PONG: Final = b"+PONG\r\n"
NO_SCRIPT: Final = b"-NOSCRIPT No matching script. Please use EVAL.\r\n"
NULL_ARRAY: Final = {2: b"*-1\r\n", 3: b"_\r\n"}
NULL: Final = {2: b"$-1\r\n", 3: b"_\r\n"}
"""The encoding of null, by protocol version."""


class Status(str):
    """A status reply, as opposed to a bulk string."""


class Members(tuple[bytes, ...]):
    """The elements of a set reply."""


class ReplyError(StoreError):
    """A failure whose reply has an error code other than ERR."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class UnsupportedError(InvalidRequestError):
    """Redis would execute the command, but the gateway cannot."""


class UnsupportedReply(bytes):
    """An encoded error that Redis would not have returned, which fails a simulated test."""


STATUS_OK: Final = Status("OK")
Value = bytes | str | int | Members | list["Value"] | Mapping[str, "Value"] | None


def bulk(value: bytes) -> bytes:
    """Encode a bulk string."""
    return b"$%d\r\n%b\r\n" % (len(value), value)


def error(text: str, code: str = "ERR") -> bytes:
    """Encode an error with a machine-readable uppercase code and a human-readable message."""
    return f"-{code} {' '.join(text.split())}\r\n".encode()


def label(word: bytes) -> str:
    """Return the start of a command's name or argument, for an error message."""
    return word[:64].decode("utf-8", "replace")


def failure(cause: StoreError) -> bytes:
    """Encode the error reply for a failed request."""
    if isinstance(cause, UnsupportedError | TooLargeError):
        return UnsupportedReply(error(cause.message))
    code = "ERR"
    if isinstance(cause, ReplyError):
        code = cause.code
    elif isinstance(cause, IndeterminateError):
        code = "INDETERMINATE"
    elif isinstance(cause, UnavailableError | ClusterUnreachableError):
        code = "UNAVAILABLE"
    return error(cause.message, code)


def conflict_error(key: bytes, count: int) -> ReplyError:
    """Return the error for a single-value read of a key that has siblings."""
    return ReplyError(
        "CONFLICT",
        f"{key.decode()} has {count} siblings; list them with KV.SIBLINGS, or replace them with "
        "KV.RESOLVE KEY VALUE",
    )


def wrong_type_error() -> ReplyError:
    """Return Redis's error for a string command on a set, or a set command on a string."""
    return ReplyError("WRONGTYPE", "Operation against a key holding the wrong kind of value")


def not_linearizable_error(problem: str) -> UnsupportedError:
    """Return the error for a command that would have to read and write a key atomically."""
    return UnsupportedError(
        f"{problem}: only a linearizable key can be read and written atomically; create the "
        "cluster with `kvctl up --linearizable PREFIX`"
    )


def encode(value: Value, protocol: int) -> bytes:
    """Encode a value, including nested lists and maps. A `str` becomes a bulk string."""
    if value is None:
        return NULL[protocol]
    if isinstance(value, bytes):
        return bulk(value)
    if isinstance(value, str):
        return b"+%b\r\n" % value.encode() if isinstance(value, Status) else bulk(value.encode())
    if isinstance(value, int):
        return b":%d\r\n" % value
    if isinstance(value, list):
        return b"*%d\r\n" % len(value) + b"".join([encode(item, protocol) for item in value])
    if isinstance(value, Members):
        head = (b"~%d\r\n" if protocol == 3 else b"*%d\r\n") % len(value)
        return head + b"".join(map(bulk, value))
    pairs = [encode(item, protocol) for pair in value.items() for item in pair]
    head = b"%%%d\r\n" % len(value) if protocol == 3 else b"*%d\r\n" % len(pairs)
    return head + b"".join(pairs)
