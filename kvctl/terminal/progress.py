"""How far a command is, on stderr, if that is a terminal."""

from __future__ import annotations

import sys
import time
from typing import Any

from kvctl.terminal.output import drawing

REDRAW_INTERVAL_S = 0.1


class Progress:
    """Counts records, and how much of a known total is done. A context manager."""

    def __init__(
        self, label: str, *, total: float | None = None, wanted: bool, counted: str = "records"
    ) -> None:
        """`counted`: what it counts, if these are no records."""
        self.records = 0
        self._words = f"{label}: {{:,}} {counted}"
        self._done = 0.0
        self._total = total
        self._shown = wanted and sys.stderr.isatty()
        self._bar: Any = None
        self._drawn_s = 0.0

    def __enter__(self) -> Progress:
        if self._shown:
            self._bar = drawing().Bar(self._total)
        return self

    def __exit__(self, *exception: object) -> None:
        if self._bar is not None:
            self._bar.close()

    def advance(self, size: float = 0) -> None:
        """One more record of so many bytes."""
        self.records += 1
        self._done += size
        if self.is_due(REDRAW_INTERVAL_S):
            self.show(self._words.format(self.records), self._done)

    def is_due(self, every_s: float) -> bool:
        """Whether the line is to be drawn anew."""
        now_s = time.monotonic()
        if self._bar is None or now_s - self._drawn_s < every_s:
            return False
        self._drawn_s = now_s
        return True

    def show(self, words: str, done: float) -> None:
        """Draw it now, with other words than a count if need be."""
        if self._bar is not None:
            self._bar.show(words, done)
