"""Opening the key browser, whose modules are imported on first use to keep startup fast."""

# ruff: noqa: PLC0415

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from textual.app import App

from kvctl.dashboard.edits import CONTINUE_HINT, Edits
from kvctl.dashboard.exit_report import Draft
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.key_opener import KeyOpener
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import DIM, WARN

if TYPE_CHECKING:
    from kvctl.dashboard.key_browser.dialog import BrowserPosition
    from kvctl.engine.base import Engine


class BrowserLauncher:
    """Opens the key browser, and returns to it from the page of a key that it listed."""

    def __init__(
        self,
        app: App[None],
        monitor: FeedMonitor,
        status: StatusReporter,
        key_opener: KeyOpener,
        open_engine: "Callable[[], Engine] | None",
        *,
        read_only: bool,
    ) -> None:
        self._app = app
        self._monitor = monitor
        self._status = status
        self._key_opener = key_opener
        self._open_engine = open_engine
        self._read_only = read_only
        self.edits = Edits(app)

    def adopt(self, draft: Draft, message: str) -> None:
        """Keep an earlier dashboard's draft, and show `message` until it is saved or discarded."""
        self.edits.adopt(draft)
        self._status.show(message, WARN, CONTINUE_HINT, sticky=True)
        self._status.withdraw_when_over(lambda: draft.key in self.edits.unsaved)

    def open(self, position: "BrowserPosition | None" = None) -> None:
        """Show the key browser, or explain that there is no cluster to browse."""
        if self._open_engine is None:
            self._status.show("the key browser requires a live cluster", DIM)
            return
        if self._monitor.refuse_if_rewound():
            return
        from kvctl.dashboard.key_browser.dialog import KeyBrowser
        from kvctl.dashboard.key_browser.requests import KeyStore

        browser = KeyBrowser(
            KeyStore(self._open_engine),
            self._monitor,
            self.edits,
            read_only=self._read_only,
            shell=self._status.shell,
            position=position,
        )
        self._app.push_screen(browser, self._inspect)

    def _inspect(self, position: "BrowserPosition | None") -> None:
        if position is not None:
            self._key_opener.inspect(position.key, on_return=partial(self.open, position))
