"""Tailing of a line-oriented file that is being written and rotated.

    events.jsonl      the current file
    events.jsonl.1    the previous file
    events.jsonl.2    the one before that

Files are tracked by inode rather than by name. When the open file is renamed or deleted, the reader
finds the newer files and reads them from the start. It therefore loses no lines across a rotation,
a node restart or a wipe. A partial line is held back until it is complete.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

ROTATIONS_MAX = 99
_BLOCK_BYTES = 64 * 1024


def read_lines(path: Path) -> Iterator[bytes]:
    """Yield the lines currently in a file and its rotations, oldest first."""
    lines = LogTail(path)
    try:
        yield from lines.new_lines()
    finally:
        lines.close()


def _read_last_lines(file: BinaryIO) -> list[bytes]:
    """Read to the end. Return at least two lines if possible, followed by any partial line."""
    size, length = file.seek(0, os.SEEK_END), _BLOCK_BYTES
    while length < size:
        file.seek(size - length)
        _, *lines = file.read().split(b"\n")
        if lines[2:]:
            return lines
        length *= 2
    file.seek(0)
    return file.read().split(b"\n")


class LogTail:
    """A reader that yields each complete line of a rotated file once, oldest first."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._file: BinaryIO | None = None
        self._newer: list[BinaryIO] = []
        """The open files that follow `_file`, oldest first."""
        self._partial = b""

    def new_lines(self) -> Iterator[bytes]:
        """Yield the lines that no earlier call has yielded, without newlines."""
        if self._file is not None:
            if self._was_truncated(self._file):
                self._file.seek(0)
                self._partial = b""
            yield from self._drain(self._file)
        self._newer += self._open_newer()
        while self._newer:
            if self._file is not None:
                yield from self._drain(self._file)  # lines written just before the rotation
                self._file.close()
            self._file, self._partial = self._newer.pop(0), b""
            yield from self._drain(self._file)

    def skip_to_end(self) -> list[bytes]:
        """Make a new reader skip the existing lines. Return the last few of them, newest first."""
        lines: list[bytes] = []
        for file in self._open_newer():
            self.close()
            *complete, self._partial = _read_last_lines(file)
            self._file = file
            lines += complete
        return lines[::-1]

    def close(self) -> None:
        """Close the files. This is idempotent."""
        while self._newer:
            self._newer.pop().close()
        if self._file is not None:
            self._file.close()
            self._file = None

    def _drain(self, file: BinaryIO) -> Iterator[bytes]:
        while line := file.readline():
            line = self._partial + line
            self._partial = b""
            if not line.endswith(b"\n"):
                self._partial = line
                return
            yield line[:-1]

    def _open_newer(self) -> list[BinaryIO]:
        """Open all files that are newer than the open ones, oldest first.

        They are all opened up front, so that a rotation cannot remove one before it is read.
        """
        newest = self._newer[-1] if self._newer else self._file
        current = None if newest is None else os.fstat(newest.fileno()).st_ino
        newer: list[BinaryIO] = []
        seen: set[int] = set()
        for path in self._paths():
            try:
                file = path.open("rb")
            except OSError:
                continue  # the file was just rotated, and is found under its next name
            inode = os.fstat(file.fileno()).st_ino
            if inode == current:
                file.close()
                break
            if inode in seen:
                file.close()
                continue
            seen.add(inode)
            newer.append(file)
        return newer[::-1]

    def _paths(self) -> Iterator[Path]:
        """Yield the current path, then the paths of the existing rotations, newest first."""
        yield self._path
        for number in range(1, ROTATIONS_MAX + 1):
            older = self._path.with_name(f"{self._path.name}.{number}")
            # A rotation in progress leaves one number unused.
            if not older.exists() and not older.with_suffix(f".{number + 1}").exists():
                return
            yield older

    @staticmethod
    def _was_truncated(file: BinaryIO) -> bool:
        with suppress(OSError):
            return os.fstat(file.fileno()).st_size < file.tell()
        return False
