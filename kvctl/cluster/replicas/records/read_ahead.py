"""Lines of a file that are read before they are needed.

`in_ring_order` puts those next to each other whose keys have the same owners. So what is in flight
goes to fewer nodes, and they handle together what arrives together. The lines of one key keep their
order.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import msgspec

from kvctl_node.config.documents import UNREADABLE
from kvctl_node.ownership.ring.key_hash import hash_of

SORTED_LINES = 8192
"""A thousand partitions get eight lines each, about."""
BYTES_MAX = 16 * 1024 * 1024
"""Of all lines that are read ahead, so that large values take no more memory."""

Line = tuple[int, bytes | None]
"""Its number, and its bytes unless it is too long."""


class _Keyed(msgspec.Struct):
    key: str


_decoder = msgspec.json.Decoder(_Keyed)


def together(lines: Iterable[Line], lines_max: int) -> Iterator[list[Line]]:
    """The lines, as many at once as may be read ahead."""
    some: list[Line] = []
    size_bytes = 0
    for number, line in lines:
        some.append((number, line))
        size_bytes += len(line or b"")
        if len(some) == lines_max or size_bytes > BYTES_MAX:
            yield some
            some, size_bytes = [], 0
    yield some


def in_ring_order(lines: Iterable[Line]) -> Iterator[Line]:
    """The lines, sorted by the places of their keys in the ring, some thousands at a time."""
    for some in together(lines, SORTED_LINES):
        yield from sorted(some, key=_place)


def _place(line: Line) -> int:
    """Where the key is in the ring; what has no key comes first, to be refused."""
    try:
        return hash_of(_decoder.decode(line[1] or b"").key.encode())[0]
    except UNREADABLE:
        return -1
