"""The ways to reach a key's page: a typed key, the selected row, or a filter without matches."""

from collections.abc import Callable

from textual.app import App

from kvctl.dashboard.actions.action import abbreviate
from kvctl.dashboard.navigator import Navigator
from kvctl.dashboard.screens import is_typing
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import BAD, DIM


class KeyOpener:
    """Opens the key page."""

    def __init__(self, app: App[None], navigator: Navigator, status: StatusReporter) -> None:
        self._app = app
        self._navigator = navigator
        self._status = status
        self._offer: str | None = None
        """The status message that last offered a filter as a key."""

    def inspect(self, key: str, on_return: Callable[[], None] | None = None) -> bool:
        """Open the page of `key`, and return True, unless the key is empty or invalid.

        `on_return` is as for `Navigator.show_page`.
        """
        self._withdraw_offer()
        try:
            key.encode()
        except UnicodeEncodeError:
            self._status.show("a key must be valid UTF-8", BAD)
            return False
        if key:
            self._navigator.show_key(key, on_return)
        return bool(key)

    def locate(self, key: str) -> None:
        """Open the page of `key`, and mark the key on the ring. An empty key removes the mark."""
        if self.inspect(key) or not key:
            self._navigator.mark_key(key)

    @property
    def defers_to_page(self) -> bool:
        """Whether the current page's own binding for `I` applies."""
        has_binding = any(key.name == "I" for key in self._navigator.page.KEYS)
        return has_binding and not self._navigator.unmatched_filter

    def set_filter(self, text: str) -> None:
        """Filter the current page. If no row matches, offer to open the text as a key."""
        self._navigator.set_filter(text)
        self._withdraw_offer()
        if self._navigator.unmatched_filter:
            self._offer = f"no row matches '{abbreviate(text)}'"
            keys = "Enter, then I" if is_typing(self._app) else "I"
            self._status.show(self._offer, DIM, f"press {keys} to open it as a key")

    def step_back(self) -> None:
        """Go back one step, which may clear the filter that was offered as a key."""
        self._navigator.step_back()
        self._withdraw_offer()

    def _withdraw_offer(self) -> None:
        if self._status.message == self._offer:
            self._status.show("")
