"""Conversion of a partition key from text to the bytes that Cassandra hashes.

The syntax is that of `nodetool getendpoints`: colons separate the columns of a composite key, and
`\\:` is a literal colon in one of them.
"""

import re
import struct
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from ipaddress import ip_address
from uuid import UUID

from cassandra.cqltypes import DecimalType
from cassandra.marshal import varint_pack

from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError

KeyTypes = tuple[str, ...]
"""The CQL types of a table's partition key columns."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_UNTYPED = {("text",), ("ascii",), ("blob",)}
"""The keys that can hold the UTF-8 bytes of any text, as kvctl's own table does."""


def _integer(size: int) -> Callable[[str], bytes]:
    return lambda text: int(text).to_bytes(size, signed=True)


def _date(text: str) -> bytes:
    return ((date.fromisoformat(text) - _EPOCH.date()).days + 2**31).to_bytes(4)


def _timestamp(text: str) -> bytes:
    """Encode Unix milliseconds or an ISO 8601 time, which is in UTC unless it has an offset."""
    if not text.removeprefix("-").isdecimal():
        time = datetime.fromisoformat(text)
        text = str((time.replace(tzinfo=time.tzinfo or UTC) - _EPOCH) // timedelta(milliseconds=1))
    return _integer(8)(text)


_ENCODERS: Mapping[str, Callable[[str], bytes]] = {
    "text": str.encode,
    "ascii": lambda text: text.encode("ascii"),
    "blob": lambda text: bytes.fromhex(text.removeprefix("0x")),
    "boolean": lambda text: bytes([("false", "true").index(text.lower())]),
    "tinyint": _integer(1),
    "smallint": _integer(2),
    "int": _integer(4),
    "bigint": _integer(8),
    "varint": lambda text: varint_pack(int(text)),
    "decimal": lambda text: DecimalType.serialize(Decimal(text), None),
    "float": lambda text: struct.pack(">f", float(text)),
    "double": lambda text: struct.pack(">d", float(text)),
    "uuid": lambda text: UUID(text).bytes,
    "timeuuid": lambda text: UUID(text).bytes,
    "inet": lambda text: ip_address(text).packed,
    "date": _date,
    "timestamp": _timestamp,
}


def common_key_types(keyspace: str, tables: Mapping[str, KeyTypes]) -> KeyTypes:
    """Return the key types that all tables share. Raises `InvalidRequestError` if they differ."""
    kinds = {("text",) if types in _UNTYPED else types for types in tables.values()}
    if len(kinds) > 1:
        raise InvalidRequestError(
            f"the tables of keyspace {keyspace!r} have different partition key types",
            hint=f"choose one with --table: {', '.join(sorted(tables))}",
        )
    return next(iter(kinds), ("text",))


def encode_key(key: str, types: Sequence[str]) -> bytes:
    """Serialize a partition key. Raises `InvalidRequestError` if it does not match `types`."""
    if len(types) == 1:
        return _encode_column(key, types[0])
    columns = [column.replace("\\:", ":") for column in re.split(r"(?<!\\):", key)]
    if len(columns) != len(types):
        raise InvalidRequestError(
            f"partition key {key!r} must have {len(types)} columns",
            hint=f"write it as {':'.join(types).upper()}, with \\: for a colon within a column",
        )
    values = map(_encode_column, columns, types)
    return b"".join(len(value).to_bytes(2) + value + b"\0" for value in values)


def _encode_column(text: str, cql_type: str) -> bytes:
    if cql_type not in _ENCODERS:
        raise InvalidRequestError(
            f"cannot locate a partition key of type {cql_type}",
            hint="use `nodetool getendpoints KEYSPACE TABLE KEY`",
        )
    try:
        return _ENCODERS[cql_type](text)
    except (ValueError, ArithmeticError, TypeError, struct.error) as error:
        raise InvalidRequestError(
            f"invalid {cql_type} value {text!r} in the partition key",
            hint=Advice("see {} for the syntax of partition keys", ("help", "cassandra-reference")),
        ) from error
