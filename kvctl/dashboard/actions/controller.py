"""Confirmation, execution and undo of changes to the cluster.

A key press or command becomes an `Action`. Actions run one at a time in a worker thread, so the UI
never blocks and "kill, then undo" happens in that order. An action needs confirmation if it would
cost ranges their read or write quorum, or would write a value that the user did not type. Other
actions run immediately and report how to undo them. An action that the engine does not support is
refused, and the long part of an action runs as a task beside the queue. A confirmed action does not
depend on the event loop, so it also runs if the dashboard quits first (see `exit_report`).
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from textual.app import App

from kvctl.analysis.cluster_view.observation import NodeSilent, ProcessStatus
from kvctl.dashboard.actions.action import (
    Action,
    ActionResult,
    OnProgress,
    predict_quorum_loss,
    recheck_confirmation,
)
from kvctl.dashboard.actions.context_menu import Menu
from kvctl.dashboard.actions.syntax import check_capabilities
from kvctl.dashboard.actions.tasks import TaskRunner, failure_warning, run_in_thread
from kvctl.dashboard.actions.undo import Change, UndoStack
from kvctl.dashboard.defects import as_store_error
from kvctl.dashboard.dialogs.common import ConfirmDialog, ReportDialog
from kvctl.dashboard.exit_report import ExitNotice
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.model.outage_level import OUTAGE_ERRORS, Outage, outage_level
from kvctl.dashboard.model.partition_detection import explain_timeout
from kvctl.dashboard.screens import Dialog, is_typing
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK
from kvctl.engine.capabilities import BuiltinOnly, Capability
from kvctl.engine.roles import ClusterControl, MembershipControl, NodeControl, Settings
from kvctl_node.advice import Advice
from kvctl_node.errors import StoreError
from kvctl_node.shell_quoting import shell_join

if TYPE_CHECKING:
    from kvctl.engine.base import Engine

RECOVERED = "the last action failed, but the cluster has since recovered; try again"
CONFIRM_RETRY_S = 0.1
"""How long to postpone a confirmation dialog while the user is typing."""
FIRST_USE_TIP = "press K to kill a node, X to partition, C to create a conflict, ? for help"
_TIP_WITHOUT_SIBLINGS = "press K to kill a node, X to partition, ? for help"
_NEED_THE_LOCK = (ClusterControl, NodeControl, MembershipControl)
_DELETE_PREVIEW = ("The key will be deleted. This cannot be undone.",)


class ActionRunner(Protocol):
    """Applies actions to the cluster on display, whether it is real or simulated."""

    is_read_only: bool
    """Whether the dashboard cannot change the cluster."""

    def finish(self, announce: OnProgress) -> Iterable[ExitNotice]:
        """Wait for the confirmed actions after a quit, and report how each one has ended."""

    def submit(self, action: Action) -> None:
        """Run an action, asking for confirmation first if needed."""

    def refuse(self, words: Sequence[str]) -> bool:
        """Return True and show the reason if a command is unsupported or cannot run yet."""

    def undo(self) -> None:
        """Undo the last change, or explain why it cannot be undone."""

    def reject_if_busy(self) -> bool:
        """Return True and notify the user if an action is still in flight."""

    def show_first_use_tip(self) -> None:
        """Show a tip if the user has never changed a cluster."""


class ReplayActionRunner:
    """Rejects every action, because there is no cluster."""

    is_read_only = True

    def __init__(self, monitor: FeedMonitor, status: StatusReporter) -> None:
        self._monitor = monitor
        self._status = status

    def finish(self, announce: OnProgress) -> Iterable[ExitNotice]:
        return ()

    def submit(self, action: Action) -> None:
        notify_read_only(self._status, self._monitor, action)
        action.on_done(False)

    def undo(self) -> None:
        notify_read_only(self._status, self._monitor)

    def refuse(self, words: Sequence[str]) -> bool:
        return False

    def reject_if_busy(self) -> bool:
        return False

    def show_first_use_tip(self) -> None:
        pass


class EngineActionRunner:
    """Runs actions on a cluster's engine and keeps the undo stack."""

    def __init__(
        self,
        app: App[None],
        monitor: FeedMonitor,
        status: StatusReporter,
        *,
        repaint: Callable[[], None],
        open_engine: "Callable[[], Engine]",
        read_only: bool,
        usage_marker: Path | None,
    ) -> None:
        """Create the runner. If `read_only` is set, only read requests are allowed.

        `usage_marker` is a file that is created after the first change. A tip for new users is
        shown at startup until that file exists.
        """
        self._app = app
        self._monitor = monitor
        self._status = status
        self._repaint = repaint
        self._open_engine = open_engine
        self._engine = open_engine()
        """An engine that is only asked for its capabilities, and so never connects."""
        self._tasks = TaskRunner(app, status, open_engine)
        self.is_read_only = read_only
        # The tip is about killing nodes.
        self._usage_marker = usage_marker if self._engine.supports(NodeControl) else None
        self._undo_stack = UndoStack(status, self.submit)
        self._in_flight: dict[Future[ActionResult], Action] = {}
        """The confirmed actions whose result has not been reported, oldest first."""
        self._report_lock = asyncio.Lock()
        # The old cluster's changes do not apply to the new one.
        monitor.on_cluster_erased(self._undo_stack.clear)

    def finish(self, announce: OnProgress) -> Iterator[ExitNotice]:
        """Wait for the confirmed actions after a quit, and report how each one has ended."""
        unstarted = []
        for outcome, action in self._in_flight.items():
            if action.is_read_only:
                continue
            name = f"`{shell_join(*action.words)}`" if action.words else "a write"
            if not outcome.done():
                announce(f"waiting for {name} to finish...")
            if (exception := outcome.exception() or outcome.result().error) is not None:
                yield failure_warning(name, exception)
            elif outcome.result().follow_up is not None:
                yield ExitNotice(f"{name} changed nothing, because it needed a confirmation")
            elif (task := outcome.result().task) is not None:
                unstarted.append(task)
            else:
                yield ExitNotice(outcome.result().message, is_success=True)
        yield from self._tasks.finish(unstarted, announce)

    def refuse(self, words: Sequence[str]) -> bool:
        """Return True and show the reason if a command is unsupported or cannot run yet."""
        if self._monitor.refuse_if_rewound():
            return True
        try:
            command = check_capabilities(self._engine, words)
            if command.needs is Settings:  # The dashboard changes only the quorums.
                self._engine.require(BuiltinOnly("changing the default quorums"))
            if command.needs in _NEED_THE_LOCK:
                self._tasks.check_unlocked(command.path)
        except StoreError as error:
            self._status.show_error(error)
            return True
        return False

    def show_first_use_tip(self) -> None:
        """Show a tip if the user has never changed a cluster."""
        if (
            self._usage_marker is not None
            and not self.is_read_only
            and not self._usage_marker.exists()
        ):
            has_siblings = self._engine.supports(Capability.SIBLINGS)
            tip = FIRST_USE_TIP if has_siblings else _TIP_WITHOUT_SIBLINGS
            self._status.show("tip:", OK, tip, sticky=True)

    def undo(self) -> None:
        """Undo the last change, or explain why it cannot be undone."""
        if self.is_read_only:
            notify_read_only(self._status, self._monitor)
        elif not (self._monitor.refuse_if_rewound() or self.reject_if_busy()):
            self._undo_stack.undo_last()

    def reject_if_busy(self) -> bool:
        """Return True and notify the user if an action is still in flight.

        The meaning of a toggle or undo key depends on the result of that action.
        """
        if self._in_flight:
            self._status.show("the previous action is still in progress", DIM)
        return bool(self._in_flight)

    def submit(self, action: Action, undoes: Change | None = None) -> None:
        """Run an action, asking for confirmation first if needed.

        `undoes` is the change that the action reverses, if any.
        """
        if self._monitor.refuse_if_rewound() or (action.words and self.refuse(action.words)):
            action.on_done(False)
            return
        if self.is_read_only and not action.is_read_only:
            notify_read_only(self._status, self._monitor, action)
            action.on_done(False)
            return
        if action.words[:1] == ("del",) and not self._engine.supports(Capability.SIBLINGS):
            action = action._replace(preview=_DELETE_PREVIEW)  # Concurrent writes are lost too.
        view = self._monitor.view
        after = predict_quorum_loss(view, action)

        def on_confirmation(confirmed: bool | None) -> None:
            if not confirmed:
                is_obsolete = recheck_confirmation(action, view, self._monitor.view) is None
                reason = " because the cluster has changed" if is_obsolete else ""
                self._status.show(f"canceled{reason}", DIM, command=action.words)
                action.on_done(False)
                return
            self._status.show("in progress...", DIM, command=action.words, sticky=True)
            outcome = run_in_thread(partial(self._perform, action), after=list(self._in_flight))
            self._in_flight[outcome] = action
            self._app.run_worker(self._follow(outcome, undoes))

        if after is None and not action.preview:
            on_confirmation(True)
            return
        dialog = ConfirmDialog(
            action.words,
            recheck_confirmation(action, view, view) or (),
            is_harmless=after is None,
            confirmation_text=action.confirmation_text,
            capacity_prompt=action.capacity_prompt,
            shell=self._status.shell,
            recheck=lambda: recheck_confirmation(action, view, self._monitor.view),
        )
        self._open_dialog(dialog, on_confirmation)

    def _open_dialog[DialogResult](
        self, dialog: Dialog[DialogResult], callback: Callable[[DialogResult | None], None] | None
    ) -> None:
        """Show `dialog` once the user stops typing, so that a stray letter cannot act on it."""
        if is_typing(self._app):
            self._app.set_timer(CONFIRM_RETRY_S, partial(self._open_dialog, dialog, callback))
        else:
            self._app.push_screen(dialog, callback)

    async def _follow(self, outcome: Future[ActionResult], undoes: Change | None) -> None:
        """Report the result of an action after those of all earlier ones."""
        async with self._report_lock:
            view_at_start = self._monitor.view
            with suppress(Exception):  # `outcome.result` raises it again.
                await asyncio.wrap_future(outcome)
        if not self._app.is_running:
            return
        action = self._in_flight.pop(outcome)
        try:
            result = outcome.result()
            if result.task is not None:
                self._tasks.check_can_start(result.task)
        except Exception as exception:  # noqa: BLE001 - reported to the user
            error = as_store_error(exception)
            explain_timeout(error, view_at_start, self._monitor.view)
            if undoes is None:
                self._report_failure(error)
            else:
                self._undo_stack.on_failure(undoes, error)
            action.on_done(False)
            return
        if undoes is None:
            self._undo_stack.record(action, result)
        else:
            self._undo_stack.discard(undoes)
        if self._usage_marker is not None and not action.is_read_only:
            with suppress(OSError):  # at worst, the tip is shown again
                self._usage_marker.touch()
        for node, process in result.processes.items():
            # Update the view now, or the next key press would act on the node's old state.
            if process is not ProcessStatus.RUNNING or node in self._monitor.view.silent:
                self._monitor.observe(NodeSilent(self._monitor.now_ms, node, process))
        self._report(action, result, is_undo=undoes is not None)

    def _report_failure(self, error: StoreError) -> None:
        """Show an action's error. One that describes an outage is replaced when the outage ends.

        It is not just removed, because the user may not have seen it yet.
        """
        self._status.show_error(error)
        if isinstance(error, OUTAGE_ERRORS):
            self._status.withdraw_when_over(self._is_cluster_impaired, RECOVERED)

    def _is_cluster_impaired(self) -> bool:
        return outage_level(self._monitor.view) is not Outage.NONE

    def _report(self, action: Action, result: ActionResult, *, is_undo: bool) -> None:
        """Show an action's result, and start its follow-up or its task."""
        if result.error is not None:
            message = f"{result.message}, then failed: {result.error.message}"
            self._status.show(message, BAD, "press U to undo", action.words)
            action.on_done(False)
        elif result.follow_up is not None:
            self._status.show(result.message, DIM, command=action.words)
            self.submit(result.follow_up._replace(on_done=action.on_done))
        else:
            undo = "press U to undo" if result.undo is not None and not is_undo else ""
            hint = Advice.join(result.hint, undo)
            self._status.show(result.message, OK, hint, action.words, page_hint=result.page_hint)
            self._status.withdraw_when_over(lambda: result.is_in_effect(self._monitor.view))
            self._repaint()
            if lines := result.report(self._status.shell):
                report = ReportDialog(Menu(" ".join(action.words), lines), self._status.shell)
                self._open_dialog(report, None)
            if result.task is None:
                action.on_done(True)
            else:
                self._tasks.start(action, result.task)

    def _perform(self, action: Action) -> ActionResult:
        """Perform an action in the calling thread, with an engine of its own."""
        with closing(self._open_engine()) as engine:
            return action.perform(engine)


def notify_read_only(
    status: StatusReporter, monitor: FeedMonitor, action: Action | None = None
) -> None:
    """Explain why the dashboard cannot change the cluster."""
    if monitor.replay is not None:
        status.show("actions are disabled during a replay", DIM)
    else:
        status.show_read_only(() if action is None else action.words)
