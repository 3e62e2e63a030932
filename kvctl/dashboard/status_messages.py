"""Messages in the status bar."""

from collections.abc import Callable, Sequence
from typing import Any

from textual.app import App

from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.glyphs import BAD, DIM
from kvctl.dashboard.widgets.status_bar import PageHint, StatusBar
from kvctl.engine.capabilities import UnsupportedError
from kvctl.text.command_hints import as_mentions
from kvctl_node.advice import Hint
from kvctl_node.errors import StoreError

READ_ONLY = "this dashboard is read-only"


def writable_hint(app: App[Any]) -> str:
    """Say how to get a dashboard that can change the cluster."""
    how = "restart the server with `--writable`" if app.is_web else "run `kvctl dashboard`"
    return f"to make changes, {how}"


class StatusReporter:
    """Shows messages and errors in an application's status bar."""

    def __init__(self, app: App[None], shell: ShellCommands) -> None:
        self._app = app
        self.shell = shell

    def show(
        self,
        message: str,
        style: str = "",
        hint: Hint = "",
        command: Sequence[str] = (),
        *,
        page_hint: PageHint | None = None,
        sticky: bool = False,
    ) -> None:
        """Show a message in the status bar, with the equivalent `kvctl` arguments in `command`.

        The message expires after a while. If `sticky` is set, it remains until the next message.
        It may contain stored data, so only `hint` and `command` are adapted to the cluster.
        """
        advice, line = self.shell.advice(hint), self.shell.command(command)
        self._app.query_one(StatusBar).show_message(
            message, style, advice, line, page_hint=page_hint, sticky=sticky
        )

    def withdraw_when_over(self, is_in_effect: Callable[[], bool], replacement: str = "") -> None:
        """Remove or replace the current message once `is_in_effect` changes from True to False."""
        self._app.query_one(StatusBar).withdraw_when_over(is_in_effect, replacement)

    def show_read_only(self, command: Sequence[str] = ()) -> None:
        """Refuse a change, and give the equivalent `kvctl` arguments if there are any."""
        self.show(READ_ONLY, DIM, writable_hint(self._app), command)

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
        # The message of an `UnsupportedError` names the command that failed.
        adapt = as_mentions if isinstance(error, UnsupportedError) else self.shell.prose
        self.show(adapt(error.message), BAD, error.advice)
