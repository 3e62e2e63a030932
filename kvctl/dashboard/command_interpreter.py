"""Execution of the commands typed at the `:` prompt."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol

from textual.app import App

from kvctl.dashboard.actions.action import OnDone, ignore_outcome
from kvctl.dashboard.actions.commands import usages
from kvctl.dashboard.actions.controller import ActionRunner
from kvctl.dashboard.command_line import command_values, complete_line, parse_command
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.navigator import Navigator
from kvctl.dashboard.pages.overview import OverviewPage
from kvctl.dashboard.status_messages import StatusReporter
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.engine.base import Engine


class CommandInterpreter(Protocol):
    """The command language of the prompt."""

    def usages(self) -> Sequence[tuple[str, str]]:
        """Return the usage line and summary of each command that can be typed."""

    def complete(self, text: str) -> str:
        """Return `text` with its last word completed, or "" if there is no completion."""

    def values_of(self, words: list[str]) -> Sequence[str]:
        """Return the words that are values. Raise `InvalidRequestError` for a malformed command."""

    def run(self, text: str, on_done: OnDone = ignore_outcome) -> None:
        """Run a typed command, and call `on_done` when it has finished."""


class DashboardInterpreter:
    """Interprets page names and `kvctl` commands."""

    def __init__(
        self,
        app: App[None],
        monitor: FeedMonitor,
        navigator: Navigator,
        status: StatusReporter,
        actions: ActionRunner,
        *,
        engine: "Engine | None",
    ) -> None:
        self._engine = engine
        self._app = app
        self._monitor = monitor
        self._navigator = navigator
        self._status = status
        self._actions = actions

    def usages(self) -> Sequence[tuple[str, str]]:
        """Return the usage line and summary of each command that can be typed."""
        return usages(self._engine, read_only=self._actions.is_read_only)

    def complete(self, text: str) -> str:
        """Return `text` with its last word completed, or "" if there is no completion."""
        return complete_line(text, self._monitor.view, self._navigator.names)

    def values_of(self, words: list[str]) -> Sequence[str]:
        """Return the words that are values. Raise `InvalidRequestError` for a malformed command."""
        return command_values(words)

    def run(self, text: str, on_done: OnDone = ignore_outcome) -> None:
        """Run a typed command, and call `on_done` when it has finished."""
        if not text:
            on_done(True)
            return
        pages = self._navigator.names
        try:
            resolved = parse_command(text, self._monitor.view, pages)
        except StoreError as error:
            self._status.show_error(error)
            on_done(False)
            return
        if isinstance(resolved, str):
            self._app.call_next(self._app.run_action, resolved)
            self._app.call_next(on_done, True)
        elif self._monitor.refuse_if_rewound():
            on_done(False)
        else:
            self._app.query_one(OverviewPage).locate("")  # let the ring show the new operation
            self._actions.submit(resolved._replace(on_done=on_done))
            if resolved.words[0] == "merkle":
                self._navigator.show_page("merkle")
                self._navigator.page.show_pair(*resolved.words[1:])
                self._navigator.set_filter("")
