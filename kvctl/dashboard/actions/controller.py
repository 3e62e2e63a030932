"""The acting half of the application: changes to the cluster, and undoing them.

A key or a command becomes an `Action`, which runs in a thread: the screen never waits for it, and
"kill, then undo" happens in that order. An action needs confirmation if it would leave ranges
without a write quorum or without reads, or would write a value that nobody typed. All others run at
once and say how to undo them.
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
"""Time between attempts to ask somebody who is typing."""
UNDO_MAX = 50
FIRST_STEPS = "press K to kill a node, X to partition the network, U to undo, ? for help"
_INSTEAD: dict[tuple[str, ProcessWord | None], str] = {
    ("pause", ProcessWord.PAUSED): "resume",
    ("restart", ProcessWord.DEAD): "start",
    ("restart", ProcessWord.STOPPED): "start",
}
"""What a key does to a node whose process is in this state."""


class ActingApp(WatchingApp):
    """Changes the cluster that it shows."""

    def __init__(
        self,
        feed: Feed,
        *,
        open_cluster: Callable[[], Cluster] | None = None,
        read_only: bool = False,
        used_mark: Path | None = None,
        **watching: Any,
    ) -> None:
        """`read_only`: only actions that read are allowed; without `open_cluster` none is.
        `used_mark`: a file that exists after the first action; without it the dashboard shows a
        hint. The rest is `WatchingApp`'s."""
        super().__init__(feed, **watching)
        self._open_cluster = open_cluster
        self._cluster: Cluster | None = None
        self._read_only = read_only or open_cluster is None
        self._used_mark = used_mark
        self._changes: list[tuple[Action, ActionResult]] = []
        """What was done and not undone, the newest last."""
        self._under_way = 0
        """Number of unfinished actions."""
        self._in_turn = asyncio.Lock()

    def on_mount(self) -> None:
        """Help somebody who is new; Textual also calls the base class."""
        if self._used_mark is not None and not self.is_read_only and not self._used_mark.exists():
            self.notify_line(FIRST_STEPS, OK, stays=True)

    def on_another_cluster(self) -> None:
        """Forget the changes to the old cluster, which cannot be undone in the new one."""
        super().on_another_cluster()
        self._changes.clear()

    @property
    def is_read_only(self) -> bool:
        """Whether the dashboard cannot change the cluster."""
        return self._read_only

    def action_partition(self) -> None:
        """Plan a partition. A read-only dashboard still shows its effects."""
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
        """Plan one more server, in the data center of the selected node."""
        node = self.view.nodes.get(self.page.selected_node)
        dc = node.declared.dc if node else ""
        self.act("node", "add", *(["--dc", dc] if dc else []))

    def action_act(self, command: str) -> None:
        self.act(command)

    def action_to_node(self, command: str) -> None:
        """Act on the selected node, unless the cursor came to it by itself: then name it first."""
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
        """Undo the last change, or say that it cannot be undone."""
        if self.is_read_only:
            self._say_read_only()
        elif not self._is_under_way():
            if not self._changes:
                self.notify_line("nothing to undo", DIM)
                return
            action, done = self._changes[-1]
            if done.undo is not None:
                self.do(done.undo, undoes=True)
                return
            self._changes.pop()
            hint = "press U again to undo the change before it" if self._changes else ""
            sentence = f"cannot undo the last change: {done.final}"
            self.notify_line(sentence, DIM, hint, action.words)

    def _is_under_way(self) -> bool:
        """Whether an action is not finished, which is then said. What a key does that turns
        something round is known only after it."""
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
        """Do what a command means."""
        meant = self.understood(meaning, self.view, *words)
        if isinstance(meant, Action):
            self.do(meant)

    def understood(self, read: Callable[..., Meaning], *given: Any) -> Meaning | None:
        """What `read` makes of what it is given; None if it refuses, which is then said."""
        try:
            return read(*given)
        except StoreError as error:
            self.notify_line(error.message, BAD, error.hint)
            return None

    def do(self, action: Action, *, undoes: bool = False) -> None:
        """Run an action, or first ask for confirmation. `undoes`: it undoes the last change."""
        if self._open_cluster is None or (self.is_read_only and not action.only_reads):
            self._say_read_only(action)
            return
        after = worsened(self.view, action)

        def on_answer(answer: bool | None) -> None:
            if not answer:
                self.notify_line("canceled", DIM, command=action.words)
                return
            if undoes:
                self._changes.pop()
            self.notify_line("in progress...", DIM, command=action.words, stays=True)
            self._under_way += 1
            self.run_worker(self._carry_out(action, is_undo=undoes))

        if after is None and not action.preview:
            on_answer(True)
            return
        lines = [*action.preview, *([] if after is None else consequences(after))]
        dialog = ConfirmDialog(
            action.words,
            lines,
            is_harmless=after is None,
            typed=action.typed,
            cluster=self.cluster_option,
        )
        self._ask(dialog, on_answer)

    def _ask(self, dialog: ConfirmDialog, on_answer: Callable[[bool | None], None]) -> None:
        """Ask, but not while a text is typed, whose next letter would answer."""
        if self.is_typing:
            self.set_timer(ASK_AGAIN_S, partial(self._ask, dialog, on_answer))
        else:
            self.push_screen(dialog, on_answer)

    async def _carry_out(self, action: Action, *, is_undo: bool) -> None:
        """Perform an action after those before it, and say what came of it."""
        try:
            async with self._in_turn:
                done = await self._performed(action)
        except StoreError as error:
            for page in self.query(Page):
                page.on_refused(action)
            self.notify_line(error.message, BAD, error.hint)
            return
        finally:
            self._under_way -= 1
        if (done.undo is not None or done.final) and not is_undo:
            self._changes = [*self._changes[-(UNDO_MAX - 1) :], (action, done)]
        if self._used_mark is not None and not action.only_reads:
            with suppress(OSError):  # then the hint appears once more
                self._used_mark.touch()
        for node, process in done.processes.items():
            # Else the next key would go by what the node was before.
            self.observe(NodeSilent(self.now_ms, node, process))
        if done.then is not None:
            self.notify_line(done.sentence, DIM, command=action.words)
            self.do(done.then)
        else:
            hint = "press U to undo" if done.undo is not None and not is_undo else ""
            self.notify_line(done.sentence, OK, hint, action.words)
            self.paint()

    async def _performed(self, action: Action) -> ActionResult:
        """The result of an action. It runs in a daemon thread: who leaves need not wait for it."""
        result = Future[ActionResult]()

        def perform() -> None:
            result.set_running_or_notify_cancel()
            try:
                assert self._open_cluster is not None
                self._cluster = self._cluster or self._open_cluster()
                result.set_result(action.perform(self._cluster))
            except Exception as error:  # noqa: BLE001 - the top of a thread: raised in the other
                result.set_exception(error)

        Thread(target=perform, name="action", daemon=True).start()
        return await asyncio.wrap_future(result)
