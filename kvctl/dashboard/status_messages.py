"""Messages in the status bar."""

from __future__ import annotations

from collections.abc import Sequence

from textual.app import App

from kvctl.dashboard.widgets.glyphs import BAD
from kvctl.dashboard.widgets.status_bar import StatusBar
from kvctl.text.command_hints import command_line
from kvctl_node.errors import StoreError


class StatusReporter:
    """Shows messages and errors in an application's status bar."""

    def __init__(self, app: App[None], cluster_option: str) -> None:
        self._app = app
        self.cluster_option = cluster_option
        """The cluster name to show in commands, or "" for the default cluster."""

    def show(
        self,
        message: str,
        style: str = "",
        hint: str = "",
        command: Sequence[str] = (),
        *,
        sticky: bool = False,
    ) -> None:
        """Show a message in the status bar, with the equivalent `kvctl` arguments in `command`.

        The message expires after a while. If `sticky` is set, it remains until the next message.
        """
        line = command_line(command, self.cluster_option)
        self._app.query_one(StatusBar).show_message(message, style, hint, line, sticky=sticky)

    def show_tip(self, tip: str) -> None:
        """Show a tip below the current message, until the next message or for a while."""
        self._app.query_one(StatusBar).show_tip(tip)

    @property
    def message(self) -> str:
        """The message on display, or "" if the last one has expired."""
        return self._app.query_one(StatusBar).message

    def prefix(self, text: str) -> None:
        """Put `text` in front of the current message."""
        self._app.query_one(StatusBar).prefix_message(text)

    def show_error(self, error: StoreError) -> None:
        """Show an error with its hint."""
        self.show(error.message, BAD, error.hint)
