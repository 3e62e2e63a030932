"""The on-disk encoding of records.

A record is stored as a *payload*: its msgpack encoding, or nil for a removal marker. A removal
marker means that the node dropped the key, so older SSTables must not be consulted for it. SQLite
has no checksums and would return flipped bits, so both containers of payloads carry a CRC-32:

* **log batch**: all writes of one turn, as one blob (see `commit_log`).
* **block**: consecutive records of an SSTable, with a header that lists them (see `block`).
"""

from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from typing import Final

import msgspec

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Record


class Absent(Enum):
    """The type of `ABSENT`."""

    ABSENT = "absent"


ABSENT: Final = Absent.ABSENT
"""Lookup result meaning "no entry here; try the next older source". None means "dropped"."""

LazyRecord = Callable[[], Record | None]
"""A function that reads a large record from disk. Raises `CorruptRecordError`."""

ScanBatch = tuple[list[bytes], Sequence[Record | LazyRecord | None]]
"""One or more sort keys in ascending order, and their records. None is a removal marker."""

_PAYLOAD_DECODER: msgspec.msgpack.Decoder[Record | None] = msgspec.msgpack.Decoder(Record | None)

encode_payload = msgspec.msgpack.Encoder().encode
"""Encode a record, or None for a removal marker, as a payload."""

DROPPED_PAYLOAD: Final = encode_payload(None)


def decode_payload(payload: bytes) -> Record | None:
    """Decode a payload, returning None for a removal marker. Raises `CorruptRecordError`."""
    try:
        return _PAYLOAD_DECODER.decode(payload)
    except msgspec.DecodeError as error:
        raise CorruptRecordError(f"cannot decode a stored record: {error}") from error


def decode_payloads(payloads: Iterable[bytes]) -> list[Record | None]:
    """Decode several payloads as `decode_payload` does. HOT PATH."""
    try:
        return list(map(_PAYLOAD_DECODER.decode, payloads))
    except msgspec.DecodeError as error:
        raise CorruptRecordError(f"cannot decode a stored record: {error}") from error
