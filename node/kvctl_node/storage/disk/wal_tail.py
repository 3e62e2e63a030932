"""Detection of a write-ahead log (WAL) that SQLite replayed only up to a corrupt frame.

SQLite replays the WAL up to the first frame with a bad checksum and silently ignores the rest. It
does not distinguish an uncommitted transaction that a crash interrupted from corruption in the
middle of the WAL, but the frames that follow do. After the last replayed frame, a crash leaves at
most one commit frame, and only as the very last frame: SQLite writes a frame's header before its
page, and the process can be killed in between. If corruption broke that last frame instead, its
turn is missing, which `commit_marker` detects.

Corruption in frames that were already checkpointed is worse than a missing tail, because replaying
the earlier frames overwrites newer pages with older ones. Knowing the last turn (`commit_marker`)
is therefore not enough, and this check is needed as well.

The WAL format (sqlite.org/fileformat2.html, section 4) is big-endian: a 32-byte header, followed by
frames that each consist of a 24-byte header and a page. A frame belongs to this WAL if it has the
two salts of the WAL header. Its first field is the page number. It is a commit frame if its second
field, the database size, is not 0.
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
    """A WAL frame: one page written by a transaction."""

    page_number: int
    ends_transaction: bool
    page: bytes
    """Page content, which is truncated if the file ends in the middle of the page."""


def has_unreplayed_commits(path: Path, replayed_frames: int) -> bool:
    """Return whether complete transactions follow the replayed frames. Raises `OSError`."""
    ends = [frame.ends_transaction for frame in read_frames(path, skip=replayed_frames)]
    return any(ends[:-1])


def read_frames(path: Path, skip: int = 0) -> Iterator[Frame]:
    """Yield the WAL's frames after the first `skip`, without verifying them. Raises `OSError`."""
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
            return  # The header is corrupt. The commit marker detects any missing commits.
        file.seek(_HEADER.size + skip * (_FRAME.size + page_bytes))
        while len(frame_header := file.read(_FRAME.size)) == _FRAME.size:
            page_number, database_pages, *frame_salts = _FRAME.unpack(frame_header)
            page = file.read(page_bytes)
            if frame_salts == salts:
                yield Frame(page_number, bool(database_pages), page)
