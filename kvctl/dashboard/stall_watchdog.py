"""A thread that marks the screen as out of date when the application stops drawing.

A blocked event loop cannot replace the word LIVE in its own header, so the watchdog bypasses
Textual's renderer and overwrites the terminal's first line.
"""

from threading import Event, Thread
from typing import Self

from textual.app import App

from kvctl.dashboard.platform import IN_BROWSER

CHECK_INTERVAL_S = 1.0
MISSED_CHECKS_MAX = 4
"""Checks are counted instead of timed, so that a suspended process does not count as stalled."""
_WARNING = "\x1b7\x1b[H\x1b[0;1;7mSTALLED {:.0f}s\x1b[0m  the screen is out of date\x1b[K\x1b8"
"""Saves the cursor, replaces the first line, and restores the cursor."""


class StallWatchdog:
    """A context manager that expects regular calls to `on_refresh`."""

    def __init__(self, app: App[None]) -> None:
        self._app = app
        self._refreshed = Event()
        self._has_warned = Event()
        self._closed = Event()

    def __enter__(self) -> Self:
        if not IN_BROWSER:
            Thread(target=self._watch, name="stall-watchdog", daemon=True).start()
        return self

    def __exit__(self, *exception: object) -> None:
        self._closed.set()

    def on_refresh(self) -> None:
        """Record that the screen is up to date, and draw over any warning."""
        self._refreshed.set()
        if self._has_warned.is_set():
            self._has_warned.clear()
            self._app.refresh()

    def _watch(self) -> None:
        missed = 0
        while not self._closed.wait(CHECK_INTERVAL_S):
            missed = 0 if self._refreshed.is_set() else missed + 1
            self._refreshed.clear()
            driver = self._app._driver  # Textual has no public way to write from another thread.
            if missed >= MISSED_CHECKS_MAX and driver is not None and self._app.is_running:
                driver.write(_WARNING.format(missed * CHECK_INTERVAL_S))
                self._has_warned.set()
