"""A progress indicator that appears on stderr when the command has the terminal to itself."""

import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from kvctl.terminal.output import load_renderer
from kvctl.terminal.streams import is_stdout_piped, show_status_line, wrap_for_stream, write_stderr
from kvctl.text.plural import pluralize

REDRAW_INTERVAL_S = 0.1


def _may_draw() -> bool:
    """Return True if stderr is a terminal on which no later command of a pipeline may write."""
    return sys.stderr.isatty() and not is_stdout_piped()


class Progress:
    """A context manager that displays a record count and progress toward an optional total."""

    def __init__(
        self,
        label: str,
        *,
        total: float | None = None,
        enabled: bool,
        unit: str = "record",
        threaded: bool = True,
    ) -> None:
        """Create an indicator. `unit` is the singular noun for the items being counted.

        A thread keeps the elapsed time current. Pass `threaded=False` if the process forks, because
        a child would inherit any lock that the thread holds.
        """
        self._threaded = threaded
        self.records = 0
        self._label = label
        self._unit = unit
        self._done = 0.0
        self._total = total
        self._is_visible = enabled and _may_draw()
        self._bar: Any = None
        self._last_drawn_s = 0.0

    def __enter__(self) -> Progress:
        if self._is_visible:
            self._bar = load_renderer().Bar(self._total, threaded=self._threaded)
        return self

    def __exit__(self, *exception: object) -> None:
        if self._bar is not None:
            self._bar.close()

    def advance(self, size: float = 0) -> None:
        """Count one record of `size` bytes, and redraw if a redraw is due."""
        self.records += 1
        self._done += size
        if self._bar is not None and self.is_due(REDRAW_INTERVAL_S):
            self.show(f"{self._label}: {pluralize(self.records, self._unit)}", self._done)

    def is_due(self, interval_s: float) -> bool:
        """Return True at most once per `interval_s` seconds, and never if the bar is hidden."""
        now_s = time.monotonic()
        if self._bar is None or now_s - self._last_drawn_s < interval_s:
            return False
        self._last_drawn_s = now_s
        return True

    def show(self, description: str, done: float) -> None:
        """Redraw the indicator immediately with a custom description."""
        if self._bar is not None:
            self._bar.show(description, done)


@contextmanager
def delayed_progress(delay_s: float, *, enabled: bool) -> Iterator[Callable[[str, float], None]]:
    """Yield a function that shows a description and a completed fraction, after `delay_s`.

    This does not use Rich, which takes many seconds to import while a large cluster is starting.
    """
    is_visible = enabled and _may_draw() and os.environ.get("TERM") != "dumb"
    appears_s, line = time.monotonic() + delay_s, ""

    def show(description: str, fraction: float) -> None:
        nonlocal line
        if is_visible and time.monotonic() >= appears_s:
            line = wrap_for_stream(sys.stderr, f"{description} ({fraction:.0%})")[0]
            show_status_line(line)

    try:
        yield show
    finally:
        if line:
            write_stderr("")
