"""The keys that change the cluster, each of which builds a command from the selection."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace
from textual.app import App
from textual.widget import AwaitMount

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.dashboard.actions.commands import resolve_command
from kvctl.dashboard.actions.controller import ActionRunner, notify_read_only
from kvctl.dashboard.dialogs.link import LinkDialog
from kvctl.dashboard.dialogs.partition import PartitionDialog
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.keymap import GLOBAL_KEYS
from kvctl.dashboard.model.outages import recovery_hint
from kvctl.dashboard.navigator import Navigator
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import DIM, WARN
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.engine.base import Engine

_COMMAND_OVERRIDES: dict[tuple[str, ProcessStatus | None], str] = {
    ("pause", ProcessStatus.PAUSED): "resume",
    ("restart", ProcessStatus.DEAD): "start",
    ("restart", ProcessStatus.STOPPED): "start",
}
"""The command to run instead when a key is pressed on a node in the given process state."""


class _NodeRequest(NamedTuple):
    """What a key would do to the selected node, and the situation in which it was pressed."""

    key_command: str
    """The command that the key is bound to."""
    command: str
    """The command to run, given the state of the node's process."""
    node: str
    page: str
    warning: str

    @property
    def question(self) -> str:
        return f"{self.command} {self.node}?"


class Shortcuts:
    """Translates key presses to commands, and submits their actions."""

    def __init__(
        self,
        app: App[None],
        monitor: FeedMonitor,
        navigator: Navigator,
        status: StatusReporter,
        actions: ActionRunner,
    ) -> None:
        self._app = app
        self._monitor = monitor
        self._navigator = navigator
        self._status = status
        self._actions = actions
        self._unconfirmed: _NodeRequest | None = None
        """The request that the status bar asks the user to confirm."""

    def submit_command(self, *words: str) -> None:
        """Resolve a command such as `kill n2` and submit its action."""
        try:
            resolved = resolve_command(self._monitor.view, *words)
        except StoreError as error:
            self._status.show_error(error)
            return
        if isinstance(resolved, Action):
            self._actions.submit(
                self._with_recovery_hint(resolved) if words == ("heal",) else resolved
            )

    def _with_recovery_hint(self, heal: Action) -> Action:
        """Make a heal point to the command that ends an outage, since healing starts no nodes."""
        hint = recovery_hint(self._monitor.view)

        def perform(engine: "Engine") -> ActionResult:
            return heal.perform(engine)._replace(hint=hint)

        return heal._replace(perform=perform) if hint else heal

    def plan_partition(self) -> None:
        """Open the partition planner. A read-only dashboard can still preview the effects."""
        if not self._actions.refuse(["partition"]):
            self._plan_fault(partial(PartitionDialog, can_apply=not self._actions.is_read_only))

    async def plan_link_fault(self) -> None:
        """Open the form that adds latency or loss, and wait until it can receive typed text."""
        if self._actions.refuse(["link"]):
            return
        if self._actions.is_read_only:
            notify_read_only(self._status, self._monitor)
        elif (mounted := self._plan_fault(LinkDialog)) is not None:
            await mounted

    def _plan_fault(self, create: Callable[..., PartitionDialog | LinkDialog]) -> AwaitMount | None:
        if not self._monitor.view.nodes:
            self._status.show("no nodes have been discovered yet", DIM)
            return None

        def on_command(words: Sequence[str] | None) -> None:
            if words:
                if isinstance(dialog, PartitionDialog):
                    self._monitor.view = replace(
                        self._monitor.view, side_letters=dialog.pane.letters
                    )
                self.submit_command(*words)

        dialog = create(
            lambda: self._monitor.view,
            self._navigator.page.selected_node,
            shell=self._status.shell,
        )
        return self._app.push_screen(dialog, on_command)

    def add_node(self) -> None:
        """Plan the addition of a node in the selected node's data center."""
        node = self._monitor.view.nodes.get(self._navigator.page.selected_node)
        dc = node.declared.dc if node else ""
        self.submit_command("node", "add", *(["--dc", dc] if dc else []))

    def run_on_selected_node(self, command: str) -> None:
        """Run `command` on the selected node.

        If the user may have another node in mind, ask for a second key press.
        """
        if self._monitor.refuse_if_rewound():
            return
        self.withdraw_outdated_question()
        request, asked = self._node_request(command), self._unconfirmed
        if request is None:
            if self._actions.is_read_only:
                notify_read_only(self._status, self._monitor)
            else:
                self._status.show("select a node first", DIM)
            return
        is_harmless = self._actions.is_read_only or request.command in ("start", "resume")
        if request.warning and not is_harmless and request != asked:
            self._ask(request)
            return
        self._withdraw_question()
        if command in ("pause", "restart") and self._actions.reject_if_busy():
            return
        self.submit_command(*request.command.split(), request.node)

    def _node_request(self, command: str) -> _NodeRequest | None:
        page = self._navigator.page
        name = page.selected_node
        node = self._monitor.view.nodes.get(name)
        if node is None:
            return None
        resolved = _COMMAND_OVERRIDES.get((command, node.process), command)
        return _NodeRequest(command, resolved, name, page.NAME, page.selection_warning)

    def _ask(self, request: _NodeRequest) -> None:
        action = f"to_node('{request.key_command}')"
        key = next(key.name for key in GLOBAL_KEYS if key.action == action)
        self._unconfirmed = request
        self._status.show(
            request.question, WARN, f"{request.warning}; press {key} again to confirm"
        )

    def withdraw_outdated_question(self) -> None:
        """Drop the pending confirmation if it is no longer on display, or no longer applies."""
        asked = self._unconfirmed
        if asked is not None and (
            self._status.message != asked.question or self._node_request(asked.key_command) != asked
        ):
            self._withdraw_question()

    def _withdraw_question(self) -> None:
        asked, self._unconfirmed = self._unconfirmed, None
        if asked is not None and self._status.message == asked.question:
            self._status.show("")
