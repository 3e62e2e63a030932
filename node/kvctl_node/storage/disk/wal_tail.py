"""Whether SQLite's write-ahead log was replayed to its end, or only up to a damaged frame.

SQLite replays the log up to the first frame whose checksum is wrong and says nothing of the rest.
Two cases look alike to it: a transaction that a crash cut off, which was never committed, and
damage in the middle. They differ in what follows. Behind the last frame replayed, a crash leaves at
most one frame that ends a transaction of this log, and it is the very last one: SQLite writes the
head of a frame before its page, and the process can be killed between the two. If damage is what
broke that frame, its turn is missing, which `disk_mark` tells.

Damage in frames that a checkpoint had copied into the database before is worse than a missing tail:
the frames before it put older pages over newer ones. So it is not enough to know the last turn
(`disk_mark`), and this is looked at as well.

The layout (sqlite.org/fileformat2.html, section 4): a header of 32 bytes, then frames of 24 bytes
and a page each, big-endian. A frame belongs to this log if it has the header's two salts. Its
first field is the number of its page. It ends a transaction if its second field, the size of the
database, is not 0.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

_HEADER = struct.Struct(">8xI4xII8x")
_FRAME = struct.Struct(">IIII8x")
_PAGE_BYTES_MAX = 65536


class Frame(NamedTuple):
    """One page that a transaction wrote."""

    page_number: int
    ends_transaction: bool
    page: bytes
    """Shorter than a page if the file ends in it."""


def has_unreplayed_commits(path: Path, replayed_frames: int) -> bool:
    """Whether whole transactions stand behind the first `replayed_frames`. Raises `OSError`."""
    ends = [frame.ends_transaction for frame in frames(path, skip=replayed_frames)]
    return any(ends[:-1])


def frames(path: Path, skip: int = 0) -> Iterator[Frame]:
    """The frames of a write-ahead log, sound or not, after the first `skip`. Raises `OSError`."""
    try:
        file = path.open("rb")
    except FileNotFoundError:
        return
    with file:
        header = file.read(_HEADER.size)
        if len(header) < _HEADER.size:
            return
        page_bytes, *salts = _HEADER.unpack(header)
        if not 512 <= page_bytes <= _PAGE_BYTES_MAX:
            return  # the header is damaged; what the log should hold, the disk mark knows
        file.seek(_HEADER.size + skip * (_FRAME.size + page_bytes))
        while len(head := file.read(_FRAME.size)) == _FRAME.size:
            page_number, database_pages, *own_salts = _FRAME.unpack(head)
            page = file.read(page_bytes)
            if own_salts == salts:
                yield Frame(page_number, bool(database_pages), page)
