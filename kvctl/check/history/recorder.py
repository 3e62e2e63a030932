"""Writes a history while clients work: one line when an operation begins, one when it ends.

Clients are threads, and one lock gives all lines one order. A client records the end of an
operation before it continues, so an operation that ended before another began has the lower index.
"""

from __future__ import annotations

import threading
import time
from pathlib import Path
from typing import Any

import msgspec

from kvctl.check.history.operation import HistoryLine, LineType

LINES_PER_WRITE = 256
"""Lines are encoded together, which takes a third of the time."""


class Recorder:
    """Keeps the lines, and writes them to a file as the run goes on."""

    def __init__(self, path: Path | None = None) -> None:
        """`path`: a file, which is overwritten. Raises `OSError`."""
        self.failure: OSError | None = None
        """Why the file is not complete. All lines are still in `lines`."""
        self.lines: list[HistoryLine] = []
        self._lock = threading.Lock()
        self._file = None if path is None else path.open("wb")
        self._written = 0
        self._encode_lines = msgspec.json.Encoder().encode_lines
        self._began_ns = time.monotonic_ns()

    def note(
        self, process: int | str, type: LineType, f: str, key: str | None, value: Any, **more: Any
    ) -> HistoryLine:
        """Record one line. `more`: the other fields of `HistoryLine`. HOT PATH."""
        with self._lock:
            line = HistoryLine(
                index=len(self.lines),
                process=process,
                type=type,
                f=f,
                key=key,
                value=value,
                time=time.monotonic_ns() - self._began_ns,
                **more,
            )
            self.lines.append(line)
            if line.index >= self._written + LINES_PER_WRITE:
                self._write()
        return line

    def _write(self) -> None:
        if self._file is not None and self.failure is None:
            try:
                self._file.write(self._encode_lines(self.lines[self._written :]))
            except OSError as error:
                self.failure = error
        self._written = len(self.lines)

    def close(self) -> None:
        """Finish the file; idempotent."""
        if self._file is not None:
            self._write()
            try:
                self._file.close()
            except OSError as error:
                self.failure = error
            self._file = None
