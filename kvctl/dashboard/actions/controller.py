"""The application layer that confirms, runs and undoes changes to the cluster.

A key press or command becomes an `Action`. Actions run one at a time in a worker thread, so the UI
never blocks and "kill, then undo" happens in that order. An action needs confirmation if it would
cost ranges their read or write quorum, or would write a value that the user did not type. Other
actions run immediately and report how to undo them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from pathlib import Path
from threading import Thread
from typing import TYPE_CHECKING, Any

from kvctl.analysis.feeds.base import Feed
from kvctl.analysis.model.observation import NodeSilent, ProcessStatus
from kvctl.dashboard.actions.action import (
    Action,
    ActionResult,
    describe_consequences,
    predict_quorum_loss,
)
from kvctl.dashboard.actions.commands import ResolvedCommand, resolve_command
from kvctl.dashboard.app_base import ReadOnlyApp
from kvctl.dashboard.dialogs.common import ConfirmDialog
from kvctl.dashboard.dialogs.partition import PartitionDialog
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.api import Cluster

CONFIRM_RETRY_S = 0.1
"""How long to postpone a confirmation dialog while the user is typing."""
UNDO_MAX = 50
FIRST_USE_TIP = "press K to kill a node, X to partition the network, U to undo, ? for help"
_COMMAND_OVERRIDES: dict[tuple[str, ProcessStatus | None], str] = {
    ("pause", ProcessStatus.PAUSED): "resume",
    ("restart", ProcessStatus.DEAD): "start",
    ("restart", ProcessStatus.STOPPED): "start",
}
"""The command to run instead when a key is pressed on a node in the given process state."""


class WritableApp(ReadOnlyApp):
    """A dashboard that can change the cluster."""

    def __init__(
        self,
        feed: Feed,
        *,
        open_cluster: Callable[[], Cluster] | None = None,
        read_only: bool = False,
        usage_marker: Path | None = None,
        **options: Any,
    ) -> None:
        """Create the application. Remaining arguments are passed to `ReadOnlyApp`.

        With `read_only`, only read requests are allowed, and without `open_cluster`, no actions
        are. `usage_marker` is a file that is created after the first change. A tip for new users is
        shown at startup until that file exists.
        """
        super().__init__(feed, **options)
        self._open_cluster = open_cluster
        self._cluster: Cluster | None = None
        self._read_only = read_only or open_cluster is None
        self._usage_marker = usage_marker
        self._undo_stack: list[tuple[Action, ActionResult]] = []
        """The changes that have not been undone, newest last."""
        self._in_flight = 0
        """Number of unfinished actions."""
        self._action_lock = asyncio.Lock()

    def on_mount(self) -> None:
        """Show a tip to new users. Textual also calls the base class's handler."""
        if (
            self._usage_marker is not None
            and not self.is_read_only
            and not self._usage_marker.exists()
        ):
            self.show_status(FIRST_USE_TIP, OK, sticky=True)

    def on_another_cluster(self) -> None:
        """Clear the undo stack, because the old cluster's changes do not apply to the new one."""
        super().on_another_cluster()
        self._undo_stack.clear()

    @property
    def is_read_only(self) -> bool:
        """Whether the dashboard cannot change the cluster."""
        return self._read_only

    def action_partition(self) -> None:
        """Open the partition planner. A read-only dashboard can still preview the effects."""
        if not self.view.nodes:
            self.show_status("no nodes discovered yet", DIM)
            return

        def on_command(words: Sequence[str] | None) -> None:
            if words:
                self.submit_command(*words)

        dialog = PartitionDialog(
            lambda: self.view, self.page.selected_node, cluster=self.cluster_option
        )
        self.push_screen(dialog, on_command)

    def action_add_node(self) -> None:
        """Plan the addition of a node in the selected node's data center."""
        node = self.view.nodes.get(self.page.selected_node)
        dc = node.declared.dc if node else ""
        self.submit_command("node", "add", *(["--dc", dc] if dc else []))

    def action_act(self, command: str) -> None:
        self.submit_command(command)

    def action_to_node(self, command: str) -> None:
        """Run `command` on the selected node.

        If the selection moved without user input, name the node and require a second key press.
        """
        name, table = self.page.selected_node, self.page.selection_table
        node = self.view.nodes.get(name)
        if node is None:
            if self.is_read_only:
                self._notify_read_only()
            else:
                self.show_status("select a node first", DIM)
            return
        if table is not None and table.cursor_drifted and not self.is_read_only:
            table.cursor_drifted = False
            self.show_status(
                f"the selection moved to {name}", WARN, "press the key again to confirm"
            )
            return
        if command in ("pause", "restart") and self._reject_if_busy():
            return
        self.submit_command(*_COMMAND_OVERRIDES.get((command, node.process), command).split(), name)

    def action_undo(self) -> None:
        """Undo the last change, or explain why it cannot be undone."""
        if self.is_read_only:
            self._notify_read_only()
        elif not self._reject_if_busy():
            if not self._undo_stack:
                self.show_status("nothing to undo", DIM)
                return
            action, result = self._undo_stack[-1]
            if result.undo is not None:
                self.submit_action(result.undo, undoes=True)
                return
            self._undo_stack.pop()
            hint = "press U again to undo the change before it" if self._undo_stack else ""
            message = f"cannot undo the last change: {result.irreversible_reason}"
            self.show_status(message, DIM, hint, action.words)

    def _reject_if_busy(self) -> bool:
        """Return True and notify the user if an action is still in flight.

        The meaning of a toggle or undo key depends on the result of that action.
        """
        if self._in_flight:
            self.show_status("the previous action is still in progress", DIM)
        return self._in_flight > 0

    def _notify_read_only(self, action: Action | None = None) -> None:
        if self._replay is not None:
            self.show_status("actions are disabled during a replay", DIM)
        else:
            words = () if action is None else action.words
            hint = "run this command in a shell" if words else ""
            self.show_status("this dashboard is read-only", DIM, hint, words)

    def submit_command(self, *words: str) -> None:
        """Resolve a command such as `kill n2` and submit its action."""
        resolved = self.try_resolve(resolve_command, self.view, *words)
        if isinstance(resolved, Action):
            self.submit_action(resolved)

    def try_resolve(
        self, resolve: Callable[..., ResolvedCommand], *args: Any
    ) -> ResolvedCommand | None:
        """Return `resolve(*args)`, or show the error and return None if it raises `StoreError`."""
        try:
            return resolve(*args)
        except StoreError as error:
            self.show_status(error.message, BAD, error.hint)
            return None

    def submit_action(self, action: Action, *, undoes: bool = False) -> None:
        """Run an action, asking for confirmation first if needed.

        Set `undoes` if the action reverses the last change.
        """
        if self._open_cluster is None or (self.is_read_only and not action.is_read_only):
            self._notify_read_only(action)
            return
        after = predict_quorum_loss(self.view, action)

        def on_confirmation(confirmed: bool | None) -> None:
            if not confirmed:
                self.show_status("canceled", DIM, command=action.words)
                return
            if undoes:
                self._undo_stack.pop()
            self.show_status("in progress...", DIM, command=action.words, sticky=True)
            self._in_flight += 1
            self.run_worker(self._execute(action, is_undo=undoes))

        if after is None and not action.preview:
            on_confirmation(True)
            return
        lines = [*action.preview, *([] if after is None else describe_consequences(after))]
        dialog = ConfirmDialog(
            action.words,
            lines,
            is_harmless=after is None,
            confirmation_text=action.confirmation_text,
            cluster=self.cluster_option,
        )
        self._confirm(dialog, on_confirmation)

    def _confirm(self, dialog: ConfirmDialog, callback: Callable[[bool | None], None]) -> None:
        """Show `dialog` once the user stops typing, so that a stray letter cannot confirm it."""
        if self.is_typing:
            self.set_timer(CONFIRM_RETRY_S, partial(self._confirm, dialog, callback))
        else:
            self.push_screen(dialog, callback)

    async def _execute(self, action: Action, *, is_undo: bool) -> None:
        """Run an action after all earlier ones have finished, and report its result."""
        try:
            async with self._action_lock:
                result = await self._perform_in_thread(action)
        except StoreError as error:
            for page in self.query(Page):
                page.on_refused(action)
            self.show_status(error.message, BAD, error.hint)
            return
        finally:
            self._in_flight -= 1
        if (result.undo is not None or result.irreversible_reason) and not is_undo:
            self._undo_stack = [*self._undo_stack[-(UNDO_MAX - 1) :], (action, result)]
        if self._usage_marker is not None and not action.is_read_only:
            with suppress(OSError):  # at worst, the tip is shown again
                self._usage_marker.touch()
        for node, process in result.processes.items():
            # Update the view now, or the next key press would act on the node's old state.
            self.observe(NodeSilent(self.now_ms, node, process))
        if result.follow_up is not None:
            self.show_status(result.message, DIM, command=action.words)
            self.submit_action(result.follow_up)
        else:
            hint = "press U to undo" if result.undo is not None and not is_undo else ""
            self.show_status(result.message, OK, hint, action.words)
            self.paint()

    async def _perform_in_thread(self, action: Action) -> ActionResult:
        """Perform an action in a daemon thread, so that quitting does not have to wait for it."""
        result = Future[ActionResult]()

        def perform() -> None:
            result.set_running_or_notify_cancel()
            try:
                assert self._open_cluster is not None
                self._cluster = self._cluster or self._open_cluster()
                result.set_result(action.perform(self._cluster))
            except Exception as error:  # noqa: BLE001 - re-raised in the awaiting task
                result.set_exception(error)

        Thread(target=perform, name="action", daemon=True).start()
        return await asyncio.wrap_future(result)
