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

import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

PAGE_BYTES = 4096
"""The page size of every database that kvctl creates."""
_HEADER = struct.Struct(">8xI4xII8x")
_FRAME = struct.Struct(">IIII8x")
_CHECKSUM = struct.Struct(">II")
_PAGE_BYTES_MAX = 65536
_PAGES_MISSING = 1 << 18
"""How many pages a database may have lost before a page number counts as corrupt."""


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


def has_corrupt_commits(path: Path) -> bool:
    """Return whether the WAL has a complete commit frame that SQLite will not reach.

    Unlike `has_unreplayed_commits`, this works before SQLite has opened the WAL, and includes a
    last frame that a crash has torn. Raises `OSError`.
    """
    with suppress(FileNotFoundError), path.open("rb") as file:
        header = file.read(_HEADER.size).ljust(_HEADER.size)
        # The lowest bit of the magic number selects the byte order of the checksums.
        order = ">" if header[3] & 1 else "<"
        salts = header[16:24]
        checksum = _checksum(header[:24], order, (0, 0))
        is_intact = _CHECKSUM.pack(*checksum) == header[24:]
        for frame in _own_frames(file, header):
            if is_intact:
                # Each checksum continues the previous one, over the frame's first two fields and
                # its page. The rest of the frame's header holds the salts and that checksum.
                checksum = _checksum(frame[:8] + frame[_FRAME.size :], order, checksum)
                is_intact = frame[8 : _FRAME.size] == salts + _CHECKSUM.pack(*checksum)
            _, database_pages, *_ = _FRAME.unpack_from(frame)
            is_commit = database_pages != 0
            if is_commit and not is_intact:
                return True
    return False


def apply_frames(path: Path, database: Path) -> None:
    """Write the WAL's committed pages into a copy of its database, even if they are corrupt."""
    with suppress(FileNotFoundError), path.open("rb") as file, database.open("r+b") as target:
        pages_max = (database.stat().st_size + path.stat().st_size) // PAGE_BYTES + _PAGES_MISSING
        uncommitted: dict[int, bytes] = {}
        for frame in _own_frames(file, file.read(_HEADER.size)):
            page_number, database_pages, *_ = _FRAME.unpack_from(frame)
            if 0 < page_number <= pages_max:
                uncommitted[page_number] = frame[_FRAME.size :]
            is_commit = database_pages != 0
            if is_commit:
                for number, page in uncommitted.items():
                    target.seek((number - 1) * PAGE_BYTES)
                    target.write(page)
                uncommitted.clear()


def _own_frames(file: BinaryIO, header: bytes) -> Iterator[bytes]:
    """Yield the complete frames of this WAL. One matching salt is enough, as one may be corrupt."""
    first_salt, second_salt = header[16:20], header[20:24]
    frame_bytes = _FRAME.size + PAGE_BYTES
    while len(frame := file.read(frame_bytes)) == frame_bytes:
        if frame[8:12] == first_salt or frame[12:16] == second_salt:
            yield frame


def _checksum(data: bytes, byte_order: str, start: tuple[int, int]) -> tuple[int, int]:
    first, second = start
    for even, odd in struct.iter_unpack(f"{byte_order}II", data):
        first = (first + even + second) & 0xFFFFFFFF
        second = (second + odd + first) & 0xFFFFFFFF
    return first, second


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
