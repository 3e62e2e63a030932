"""The changes that U undoes, newest first.

A change stays on the stack until its undo has succeeded, or can never succeed. If an undo keeps
failing, the user can skip it to reach the older changes, which may be the cause of the failure.
"""

from collections.abc import Callable
from dataclasses import dataclass

from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.dashboard.actions.key_requests import ChangedMeanwhileError
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import BAD, DIM
from kvctl_node.advice import Advice
from kvctl_node.errors import StoreError

UNDO_MAX = 50


@dataclass(eq=False)
class Change:
    """An action that has changed the cluster."""

    action: Action
    result: ActionResult
    has_undo_failed: bool = False


class UndoStack:
    """Chooses the change to undo, and reports why an undo did not happen."""

    def __init__(self, status: StatusReporter, submit: Callable[[Action, Change], None]) -> None:
        """Create an empty stack. `submit` runs the action that undoes a change."""
        self._status = status
        self._submit = submit
        self._changes: list[Change] = []

    def record(self, action: Action, result: ActionResult) -> None:
        """Drop the changes that an action has reversed, and add it if it has changed anything."""
        self._changes = [
            change
            for change in self._changes
            if change.result.undo is None or not result.supersedes(change.result.undo)
        ]
        if result.undo is not None or result.irreversible_reason:
            self._changes.append(Change(action, result))
            del self._changes[:-UNDO_MAX]

    def clear(self) -> None:
        self._changes.clear()

    def discard(self, change: Change) -> None:
        """Remove a change, which is already gone if the cluster has been erased."""
        if change in self._changes:
            self._changes.remove(change)

    def undo_last(self) -> None:
        """Undo the last change, or explain why it cannot be undone."""
        if not self._changes:
            self._status.show("nothing to undo", DIM)
            return
        change = self._changes[-1]
        if change.result.undo is not None:
            self._submit(change.result.undo, change)
        else:
            self.discard(change)
            message = f"cannot undo the last change: {change.result.irreversible_reason}"
            self._status.show(message, DIM, self._next_hint, change.action.words)

    def on_failure(self, change: Change, error: StoreError) -> None:
        """Report a failed undo. If it has failed before, offer to undo an older change instead."""
        if isinstance(error, ChangedMeanwhileError) or change not in self._changes:
            self.discard(change)
            self._status.show(error.message, BAD, self._next_hint)
            return
        hint = Advice.join(error.advice, "press U to try again")
        self._status.show_error(StoreError(f"undo failed: {error.message}", hint))
        if change.has_undo_failed:
            self._offer_older(change)
        change.has_undo_failed = True

    def _offer_older(self, failed: Change) -> None:
        for change in reversed(self._changes[: self._changes.index(failed)]):
            if (undo := change.result.undo) is not None:
                question = (
                    f"This change still cannot be undone: {failed.result.message}.",
                    f"Leave it for later, and undo an earlier one: {change.result.message}?",
                )
                self._submit(undo._replace(preview=(*question, *undo.preview)), change)
                return

    @property
    def _next_hint(self) -> str:
        return "press U again to undo the previous change" if self._changes else ""
