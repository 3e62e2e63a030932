"""Recording of a history while clients run.

Clients are threads, and one lock puts all lines in a total order. A client records a completion
before it continues, so an operation that completed before another was invoked has the lower index.
"""

import threading
import time
from pathlib import Path
from typing import Any

import msgspec

from kvctl.schemas.history import HistoryLine, LineType

LINES_PER_WRITE = 256
"""The number of lines that are encoded as a batch, which cuts the encoding time to a third."""


class HistoryRecorder:
    """A thread-safe list of history lines that is optionally streamed to a file."""

    def __init__(self, path: Path | None = None) -> None:
        """Create or overwrite the file at `path`, if given. Raise `OSError` on failure."""
        self.failure: OSError | None = None
        """The error that left the file incomplete, if any. `lines` is always complete."""
        self.lines: list[HistoryLine] = []
        self._lock = threading.Lock()
        self._file = None if path is None else path.open("wb")
        self._written = 0
        self._encode_lines = msgspec.json.Encoder().encode_lines
        self._began_ns = time.monotonic_ns()

    def record(
        self, process: int | str, type: LineType, f: str, key: str | None, value: Any, **fields: Any
    ) -> HistoryLine:
        """Append and return a line. `fields` are the optional fields of `HistoryLine`. HOT PATH."""
        with self._lock:
            line = HistoryLine(
                index=len(self.lines),
                process=process,
                type=type,
                f=f,
                key=key,
                value=value,
                time=time.monotonic_ns() - self._began_ns,
                **fields,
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
        """Write the remaining lines and close the file. Calling this again has no effect."""
        if self._file is not None:
            self._write()
            try:
                self._file.close()
            except OSError as error:
                self.failure = error
            self._file = None
