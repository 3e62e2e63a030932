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
from kvctl.analysis.model.observation import NodeSilent, ProcessWord
from kvctl.dashboard.actions.action import Action, ActionResult, consequences, worsened
from kvctl.dashboard.actions.commands import Meaning, meaning
from kvctl.dashboard.app_base import WatchingApp
from kvctl.dashboard.dialogs.common import ConfirmDialog
from kvctl.dashboard.dialogs.partition import PartitionDialog
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.api import Cluster

ASK_AGAIN_S = 0.1
"""How long to postpone a confirmation dialog while the user is typing."""
UNDO_MAX = 50
FIRST_STEPS = "press K to kill a node, X to partition the network, U to undo, ? for help"
_INSTEAD: dict[tuple[str, ProcessWord | None], str] = {
    ("pause", ProcessWord.PAUSED): "resume",
    ("restart", ProcessWord.DEAD): "start",
    ("restart", ProcessWord.STOPPED): "start",
}
"""The command to run instead when a key is pressed on a node in the given process state."""


class ActingApp(WatchingApp):
    """A dashboard that can change the cluster."""

    def __init__(
        self,
        feed: Feed,
        *,
        open_cluster: Callable[[], Cluster] | None = None,
        read_only: bool = False,
        used_mark: Path | None = None,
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
        self._used_mark = used_mark
        self._changes: list[tuple[Action, ActionResult]] = []
        """The changes that have not been undone, newest last."""
        self._under_way = 0
        """Number of unfinished actions."""
        self._in_turn = asyncio.Lock()

    def on_mount(self) -> None:
        """Show a tip to new users. Textual also calls the base class's handler."""
        if self._used_mark is not None and not self.is_read_only and not self._used_mark.exists():
            self.notify_line(FIRST_STEPS, OK, stays=True)

    def on_another_cluster(self) -> None:
        """Clear the undo stack, because the old cluster's changes do not apply to the new one."""
        super().on_another_cluster()
        self._changes.clear()

    @property
    def is_read_only(self) -> bool:
        """Whether the dashboard cannot change the cluster."""
        return self._read_only

    def action_partition(self) -> None:
        """Open the partition planner. A read-only dashboard can still preview the effects."""
        if not self.view.nodes:
            self.notify_line("no nodes discovered yet", DIM)
            return

        def on_command(words: Sequence[str] | None) -> None:
            if words:
                self.act(*words)

        dialog = PartitionDialog(
            lambda: self.view, self.page.selected_node, cluster=self.cluster_option
        )
        self.push_screen(dialog, on_command)

    def action_add_node(self) -> None:
        """Plan the addition of a node in the selected node's data center."""
        node = self.view.nodes.get(self.page.selected_node)
        dc = node.declared.dc if node else ""
        self.act("node", "add", *(["--dc", dc] if dc else []))

    def action_act(self, command: str) -> None:
        self.act(command)

    def action_to_node(self, command: str) -> None:
        """Run `command` on the selected node.

        If the selection moved without user input, name the node and require a second key press.
        """
        name, table = self.page.selected_node, self.page.choosing_table
        node = self.view.nodes.get(name)
        if node is None:
            if self.is_read_only:
                self._say_read_only()
            else:
                self.notify_line("select a node first", DIM)
            return
        if table is not None and table.has_strayed and not self.is_read_only:
            table.has_strayed = False
            self.notify_line(
                f"the selection moved to {name}", WARN, "press the key again to confirm"
            )
            return
        if command in ("pause", "restart") and self._is_under_way():
            return
        self.act(*_INSTEAD.get((command, node.process), command).split(), name)

    def action_undo(self) -> None:
        """Undo the last change, or explain why it cannot be undone."""
        if self.is_read_only:
            self._say_read_only()
        elif not self._is_under_way():
            if not self._changes:
                self.notify_line("nothing to undo", DIM)
                return
            action, result = self._changes[-1]
            if result.undo is not None:
                self.do(result.undo, undoes=True)
                return
            self._changes.pop()
            hint = "press U again to undo the change before it" if self._changes else ""
            message = f"cannot undo the last change: {result.final}"
            self.notify_line(message, DIM, hint, action.words)

    def _is_under_way(self) -> bool:
        """Return True and notify the user if an action is still in flight.

        The meaning of a toggle or undo key depends on the result of that action.
        """
        if self._under_way:
            self.notify_line("the previous action is still in progress", DIM)
        return self._under_way > 0

    def _say_read_only(self, action: Action | None = None) -> None:
        if self._replay is not None:
            self.notify_line("actions are disabled during a replay", DIM)
        else:
            words = () if action is None else action.words
            hint = "run this command in a shell" if words else ""
            self.notify_line("this dashboard is read-only", DIM, hint, words)

    def act(self, *words: str) -> None:
        """Resolve a command such as `kill n2` and submit its action."""
        resolved = self.understood(meaning, self.view, *words)
        if isinstance(resolved, Action):
            self.do(resolved)

    def understood(self, read: Callable[..., Meaning], *args: Any) -> Meaning | None:
        """Return `resolve(*args)`, or show the error and return None if it raises `StoreError`."""
        try:
            return read(*args)
        except StoreError as error:
            self.notify_line(error.message, BAD, error.hint)
            return None

    def do(self, action: Action, *, undoes: bool = False) -> None:
        """Run an action, asking for confirmation first if needed.

        Set `undoes` if the action reverses the last change.
        """
        if self._open_cluster is None or (self.is_read_only and not action.only_reads):
            self._say_read_only(action)
            return
        after = worsened(self.view, action)

        def on_confirmation(confirmed: bool | None) -> None:
            if not confirmed:
                self.notify_line("canceled", DIM, command=action.words)
                return
            if undoes:
                self._changes.pop()
            self.notify_line("in progress...", DIM, command=action.words, stays=True)
            self._under_way += 1
            self.run_worker(self._carry_out(action, is_undo=undoes))

        if after is None and not action.preview:
            on_confirmation(True)
            return
        lines = [*action.preview, *([] if after is None else consequences(after))]
        dialog = ConfirmDialog(
            action.words,
            lines,
            is_harmless=after is None,
            typed=action.typed,
            cluster=self.cluster_option,
        )
        self._ask(dialog, on_confirmation)

    def _ask(self, dialog: ConfirmDialog, on_answer: Callable[[bool | None], None]) -> None:
        """Show `dialog` once the user stops typing, so that a stray letter cannot confirm it."""
        if self.is_typing:
            self.set_timer(ASK_AGAIN_S, partial(self._ask, dialog, on_answer))
        else:
            self.push_screen(dialog, on_answer)

    async def _carry_out(self, action: Action, *, is_undo: bool) -> None:
        """Run an action after all earlier ones have finished, and report its result."""
        try:
            async with self._in_turn:
                result = await self._performed(action)
        except StoreError as error:
            for page in self.query(Page):
                page.on_refused(action)
            self.notify_line(error.message, BAD, error.hint)
            return
        finally:
            self._under_way -= 1
        if (result.undo is not None or result.final) and not is_undo:
            self._changes = [*self._changes[-(UNDO_MAX - 1) :], (action, result)]
        if self._used_mark is not None and not action.only_reads:
            with suppress(OSError):  # at worst, the tip is shown again
                self._used_mark.touch()
        for node, process in result.processes.items():
            # Update the view now, or the next key press would act on the node's old state.
            self.observe(NodeSilent(self.now_ms, node, process))
        if result.then is not None:
            self.notify_line(result.sentence, DIM, command=action.words)
            self.do(result.then)
        else:
            hint = "press U to undo" if result.undo is not None and not is_undo else ""
            self.notify_line(result.sentence, OK, hint, action.words)
            self.paint()

    async def _performed(self, action: Action) -> ActionResult:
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
