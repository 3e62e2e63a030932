"""The wire format of gossip digests, which summarize what a node knows about each member.

Each member takes 20 bytes, regardless of the length of its name:

    +-----------+------------+-----------+---------+
    | member id | generation | heartbeat | version |   big-endian
    |  8 bytes  |  4 bytes   |  4 bytes  | 4 bytes |
    +-----------+------------+-----------+---------+
"""

import struct
from collections.abc import Iterable
from itertools import starmap

import msgspec

from kvctl_node.errors import ProtocolError
from kvctl_node.membership.member import Member

_ENTRY = struct.Struct(">QIII")


class DigestEntry(msgspec.Struct, frozen=True, gc=False):
    """The newest counters that a node knows for one member. Generation 0 means unknown."""

    member: int
    generation: int
    heartbeat: int
    version: int


def encode_digest(members: Iterable[Member]) -> bytes:
    """Encode one entry per member, in the given order."""
    pack = _ENTRY.pack
    return b"".join([pack(m.id, m.generation, m.heartbeat, m.version) for m in members])


def decode_digest(data: bytes) -> list[DigestEntry]:
    """Decode a digest. Raise `ProtocolError` if the last entry is truncated."""
    if len(data) % _ENTRY.size:
        raise ProtocolError("gossip digest is truncated")
    return list(starmap(DigestEntry, _ENTRY.iter_unpack(data)))
