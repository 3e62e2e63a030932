"""The latest error replies of each gateway, which the pytest plugin reports for a failed test.

A gateway appends each error to a file before it sends the reply, so the entry is there even if the
gateway then dies, or a fault cuts off its clients. An entry has keys, but never values.
"""

import os
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from kvctl.paths import ClusterDirectory

FILE_BYTES_MAX: Final = 128 * 1024
"""The size at which a file replaces the previous one, so a gateway keeps up to twice as much."""
_TEXT_CHARS_MAX: Final = 300


class ErrorReply(msgspec.Struct, frozen=True):
    """A request that a gateway has answered with an error."""

    at_ms: int
    request: str
    error: str


class ErrorLog:
    """The writer of one gateway's file."""

    def __init__(self, directory: ClusterDirectory, gateway: str) -> None:
        self._previous, self._current = _paths(directory, gateway)

    def add(self, request: str, error: str) -> None:
        """Append an entry. If the disk is full, drop it, because the gateway must keep serving."""
        entry = ErrorReply(time.time_ns() // 1_000_000, _shorten(request), _shorten(error))
        line = msgspec.json.encode(entry) + b"\n"
        with suppress(OSError):
            descriptor = os.open(self._current, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
            try:
                os.write(descriptor, line)
                if os.lseek(descriptor, 0, os.SEEK_CUR) >= FILE_BYTES_MAX:
                    self._current.replace(self._previous)
            finally:
                os.close(descriptor)


def read_errors(directory: ClusterDirectory, gateway: str) -> Iterator[ErrorReply]:
    """Yield a gateway's entries, starting with the oldest. Skip any that is incomplete."""
    for path in _paths(directory, gateway):
        with suppress(OSError):
            for line in path.read_bytes().splitlines():
                with suppress(msgspec.DecodeError, UnicodeDecodeError):
                    yield msgspec.json.decode(line, type=ErrorReply)


def _shorten(text: str) -> str:
    """Limit the length of a text, and replace any surrogate, which JSON cannot hold."""
    return text[:_TEXT_CHARS_MAX].encode(errors="replace").decode()


def _paths(directory: ClusterDirectory, gateway: str) -> tuple[Path, Path]:
    """Return the paths of the previous file and the current one."""
    name = f"gateway-errors-{gateway}.jsonl"
    return directory.path / f"{name}.1", directory.path / name
