"""A Textual driver for a terminal that is reached through function calls, without threads."""

import asyncio
from collections.abc import Callable
from typing import Any

from textual.app import App
from textual.constants import ESCAPE_DELAY
from textual.driver import Driver
from textual.events import Resize
from textual.geometry import Size

from kvctl.dashboard.browser_input import BrowserInputParser

_MODES = "\x1b[?1049;1000;1003;1006;2004"
"""The alternate screen, mouse buttons and motion, SGR mouse reports, and bracketed paste."""
_HIDE_CURSOR = "\x1b[?25l"
_DISABLE_LINE_WRAP = "\x1b[?7l"
"""A frame that was drawn before the terminal shrank must be clipped instead of wrapped."""


class PageDriver(Driver):
    """Passes each frame to `draw`, and receives input through `feed` and `resize`."""

    def __init__(self, app: App[Any], draw: Callable[[str], None], size: Size) -> None:
        super().__init__(app, size=size)
        self._draw = draw
        self._terminal_size = size
        self._parser = BrowserInputParser()
        self._output: list[str] = []
        self._accepts_input = False

    def write(self, data: str) -> None:
        if not self._output:
            # Textual flushes frames, but not other output.
            asyncio.get_running_loop().call_soon(self.flush)
        self._output.append(data)

    def flush(self) -> None:
        output, self._output = self._output, []
        if output:
            self._draw("".join(output))

    def start_application_mode(self) -> None:
        self._accepts_input = True
        self.write(f"{_MODES}h{_HIDE_CURSOR}{_DISABLE_LINE_WRAP}")
        self.resize(self._terminal_size)

    def disable_input(self) -> None:
        self._accepts_input = False

    def stop_application_mode(self) -> None:
        self.disable_input()
        self.write(f"{_MODES}l")
        self.flush()

    def resize(self, size: Size) -> None:
        """Report the terminal's new size to the application."""
        self._terminal_size = size
        self.process_message(Resize(size, size))

    def feed(self, data: str) -> None:
        """Handle one key, mouse report or paste."""
        if not (self._accepts_input and data):
            return
        for event in self._parser.feed(data):
            self.process_message(event)
        asyncio.get_running_loop().call_later(2 * ESCAPE_DELAY, self._end_unknown_sequence)

    def _end_unknown_sequence(self) -> None:
        for event in self._parser.tick():
            self.process_message(event)
