"""The Textual driver of a browser tab's process, which must quit normally without its server.

The server stops reading the tab's output when the browser disconnects, and a killed server cannot
ask the tab to quit. Output is therefore written by a separate thread, so that it never blocks the
event loop, and the end of the input quits the application.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from threading import Thread
from typing import Any

from textual.app import App
from textual.drivers import web_driver
from textual.drivers.web_driver import WebDriver
from textual.messages import ExitApp

from kvctl.dashboard.browser_input import BrowserInputParser

FLUSH_TIMEOUT_S = 1.0


class TabDriver(WebDriver):
    """A driver for which a closed or blocked connection to the server is harmless."""

    def __init__(self, app: App[Any], **options: Any) -> None:
        super().__init__(app, **options)
        self._writes = SimpleQueue[Callable[[], None] | None]()
        self._writer = Thread(target=self._write_in_order, name="tab-output", daemon=True)
        self._writer.start()

    def write(self, data: str) -> None:
        self._writes.put(partial(super().write, data))

    def write_meta(self, data: dict[str, object]) -> None:
        self._writes.put(partial(super().write_meta, data))

    def _write_in_order(self) -> None:
        with suppress(BrokenPipeError):  # The server has exited, which also ends the input.
            for write in iter(self._writes.get, None):
                write()

    def run_input_thread(self) -> None:
        """Dispatch the input, and quit when it ends."""
        # The base class offers no hook to replace its parser.
        vars(web_driver)["XTermParser"] = BrowserInputParser
        super().run_input_thread()
        if not self.exit_event.is_set():
            self.send_message(ExitApp())

    def close(self) -> None:
        """Wait briefly for the remaining output, which tells the page that the session is over."""
        self._writes.put(None)
        self._writer.join(FLUSH_TIMEOUT_S)
