"""An append-only, line-oriented file that is rotated when it reaches a size limit.

    events.jsonl        the current file
    events.jsonl.1      the previous file
    events.jsonl.2      the oldest file kept

Every `append` reaches the operating system before it returns, so `kill -9` loses no lines and a
reader never waits for a buffer. If the disk fills up in the middle of a line, the next append first
terminates that line, so only one line is corrupt.

The standard library's `RotatingFileHandler` gives neither guarantee for data other than log
records. Importing it also slows a node's startup, because it loads the socket, queue and pickle
modules.
"""

import logging
import os
from pathlib import Path

FILE_BYTES_MAX = 8 * 1024 * 1024
FILES_KEPT = 3

logger = logging.getLogger(__name__)


class RotatingFile:
    """A rotating file at `path`. It is not thread-safe, and its methods raise `OSError`."""

    def __init__(
        self, path: Path, *, bytes_max: int = FILE_BYTES_MAX, files_kept: int = FILES_KEPT
    ) -> None:
        self._path = path
        self._bytes_max = bytes_max
        self._files_kept = files_kept
        self._descriptor = -1
        self._size = 0
        self._torn = False
        self._open()

    def append(self, lines: bytes) -> None:
        """Append complete lines, rotating first if they would exceed the size limit."""
        if self._size and self._size + len(lines) > self._bytes_max:
            self._rotate()
        if self._torn:
            self._write(b"\n")
        self._torn = True
        self._write(lines)
        self._torn = False

    def append_if_possible(self, lines: bytes) -> None:
        """Append lines like `append`, but on an I/O error log a warning and drop them."""
        try:
            self.append(lines)
        except OSError as error:
            logger.warning("cannot write %s: %s", self._path.name, error.strerror)

    def close(self) -> None:
        """Close the file. Idempotent."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def _open(self) -> None:
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC
        self._descriptor = os.open(self._path, flags, 0o600)
        self._size = os.fstat(self._descriptor).st_size
        self._torn = self._size > 0 and not self._ends_in_newline()

    def _ends_in_newline(self) -> bool:
        with self._path.open("rb") as file:
            file.seek(-1, os.SEEK_END)
            return file.read() == b"\n"

    def _write(self, data: bytes) -> None:
        view = memoryview(data)
        while view:
            written = os.write(self._descriptor, view)
            self._size += written
            view = view[written:]

    def _rotate(self) -> None:
        """Rename the existing files and open a new one.

        The current file may be missing if it was deleted or the previous rotation failed.
        """
        if self._path.exists():
            for number in range(self._files_kept - 1, 0, -1):
                older = self._numbered(number)
                if older.exists():
                    older.replace(self._numbered(number + 1))
            self._path.replace(self._numbered(1))
        old_descriptor = self._descriptor
        self._open()
        os.close(old_descriptor)

    def _numbered(self, number: int) -> Path:
        return self._path.with_name(f"{self._path.name}.{number}")
