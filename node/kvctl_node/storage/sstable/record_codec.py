"""How a record is written down, and how damage to it is noticed.

A record is kept as a *payload*: its msgpack encoding, or nil for a removal marker (a key whose copy
was dropped, so that older SSTables must not answer for it). Payloads meet the disk in two shapes,
both with a CRC-32, because SQLite itself keeps no checksums and would hand out flipped bits:

* **log batch**: everything one turn wrote, as one blob (see `commit_log`);
* **block**: some consecutive records of an SSTable, under a header that lists them (see `block`).
"""

from __future__ import annotations

from enum import Enum
from typing import Final

import msgspec

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Record


class Absent(Enum):
    """The type of `ABSENT`."""

    ABSENT = "absent"


ABSENT: Final = Absent.ABSENT
"""This place says nothing about the key: look in the next older one. None says it was dropped."""

_PAYLOAD_DECODER: msgspec.msgpack.Decoder[Record | None] = msgspec.msgpack.Decoder(Record | None)

encode_payload = msgspec.msgpack.Encoder().encode
"""Record | None -> payload."""

DROPPED_PAYLOAD: Final = encode_payload(None)


def decode_payload(payload: bytes) -> Record | None:
    """The record of a payload, None for a removal marker. Raises `CorruptRecordError`."""
    try:
        return _PAYLOAD_DECODER.decode(payload)
    except msgspec.DecodeError as error:
        raise CorruptRecordError(f"cannot decode a stored record: {error}") from error
