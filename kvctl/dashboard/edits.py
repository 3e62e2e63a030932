"""The edits of the key browser and the conflicts page, which outlive their screens.

An edit is kept as a draft from the moment that the editor opens until it has been saved or
discarded. Either editor can continue it. The outcome of the key browser's write is reported by the
key browser if that is still open, by a notification if it is not, and by an exit notice if the
dashboard quits first. The conflicts page saves with an action, which reports its own outcome.
"""

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from textual.app import App

from kvctl.dashboard.actions.action import Action, ActionResult, OnProgress, abbreviate
from kvctl.dashboard.actions.tasks import failure_warning, run_in_thread
from kvctl.dashboard.exit_report import Draft, ExitNotice
from kvctl.text.width import stabilize_width
from kvctl_node.advice import Advice
from kvctl_node.errors import IndeterminateError, StoreError

if TYPE_CHECKING:
    from kvctl.client import GetResult, PutResult
    from kvctl.dashboard.dialogs.edit import EditDialog
    from kvctl.engine.base import Engine

UNCHANGED = "nothing was changed"
CONTINUE_HINT = "press b, then u to continue it"
FAILURE_SHOWN_S = 30.0


class Edit(NamedTuple):
    """An edit that has not been saved."""

    draft: Draft
    base: "GetResult | None" = None
    """The counter or set that was edited. Saving sends the difference from it."""

    @property
    def data_type(self) -> str:
        return "value" if self.base is None else str(self.base.type)


class Write(NamedTuple):
    """A save, or a delete if there is no edit."""

    key: str
    edit: Edit | None
    confirmation: str
    """The message that reports its success."""

    @property
    def name(self) -> str:
        return f"the {'delete' if self.edit is None else 'save'} of {abbreviate(self.key)}"


class Edits:
    """The unsaved edits and unfinished writes of one dashboard."""

    def __init__(self, app: App[None]) -> None:
        self._app = app
        self.unsaved: dict[str, Edit] = {}
        """The edits whose editor has closed, by key."""
        self._open: tuple[EditDialog, Edit] | None = None
        """The open editor, and the edit with which it began."""
        self._in_flight: dict[Future[PutResult | None], Write] = {}

    @property
    def resumable_keys(self) -> list[str]:
        """The keys with an unsaved edit that is not being saved now, oldest first."""
        saving = {write.key for write in self._in_flight.values()}
        return [key for key in list(self.unsaved) if key not in saving]

    def adopt(self, draft: Draft) -> None:
        """Keep an earlier dashboard's draft, unless the key has a newer one."""
        self.unsaved.setdefault(draft.key, Edit(draft))

    def open_editor(
        self, editor: "EditDialog", initial: Edit, on_close: Callable[[Edit | None], object]
    ) -> None:
        """Show an editor. `on_close` receives the edit to save, or None if it was discarded."""

        def close(text: str | None) -> None:
            self._open, key = None, initial.draft.key
            if text is None:
                self.unsaved.pop(key, None)
            else:
                self.unsaved[key] = initial._replace(draft=editor.draft)
            on_close(self.unsaved.get(key))

        self._open = editor, initial
        self._app.push_screen(editor, close)

    def saving(self, edit: Edit, action: Action) -> Action:
        """Return `action`, extended to drop `edit` if it succeeds, and otherwise to point to it."""

        def on_done(succeeded: bool) -> None:
            if succeeded and self.unsaved.get(edit.draft.key) is edit:
                del self.unsaved[edit.draft.key]

        def perform(engine: "Engine") -> ActionResult:
            try:
                result = action.perform(engine)
            except StoreError as error:
                if self._app.is_running:
                    error.advice = Advice.join("your edit was kept", CONTINUE_HINT, error.advice)
                raise
            on_done(True)  # After a quit, nothing else would call it.
            return result

        return action._replace(perform=perform, on_done=on_done)

    async def follow(
        self, write: Write, request: "Future[PutResult | None]", is_watched: Callable[[], bool]
    ) -> "PutResult | None":
        """Return the result of a write. Its outcome is not lost if the caller is canceled.

        `is_watched` returns whether the caller is still there to report it.
        """
        outcome, is_recorded = run_in_thread(request.result), asyncio.Event()
        self._in_flight[outcome] = write

        async def record() -> None:
            with suppress(Exception):  # `_conclude` reports it.
                await asyncio.wrap_future(outcome)
            if self._app.is_running:
                notice = self._conclude(outcome)
                if not is_watched():
                    self._notify(notice)
                is_recorded.set()

        self._app.run_worker(record())
        await is_recorded.wait()
        return outcome.result()

    def _conclude(self, outcome: "Future[PutResult | None]") -> ExitNotice:
        """Wait for a write, drop its edit unless that can be saved again, and describe the end."""
        write, error = self._in_flight.pop(outcome), outcome.exception()
        edit = write.edit
        if edit is not None and self.unsaved.get(write.key) is edit:
            is_counter = edit.data_type == "counter"
            # Saving a counter again could repeat an increment that has been applied.
            if error is None or (is_counter and isinstance(error, IndeterminateError)):
                del self.unsaved[write.key]
        if error is not None:
            return ExitNotice(failure_warning(write.name, error).message)
        return ExitNotice(write.confirmation if outcome.result() else UNCHANGED, is_success=True)

    def _notify(self, notice: ExitNotice) -> None:
        self._app.notify(
            stabilize_width(notice.message),
            severity="information" if notice.is_success else "error",
            timeout=None if notice.is_success else FAILURE_SHOWN_S,
            markup=False,
        )

    def finish(self, announce: OnProgress) -> Iterator[ExitNotice]:
        """Wait for the writes after a quit, and report them and the edits that remain unsaved."""
        for outcome, write in list(self._in_flight.items()):
            if not outcome.done():
                announce(f"waiting for {write.name} to finish...")
            yield self._conclude(outcome)
        if self._open is not None:
            editor, initial = self._open
            if editor.draft != initial.draft:
                self.unsaved[editor.draft.key] = initial._replace(draft=editor.draft)
        for key, (draft, base) in self.unsaved.items():
            # Without its base, the draft of a counter or a set would undo concurrent updates.
            message = f"the edit of {abbreviate(key)} was left unsaved"
            yield ExitNotice(message, draft=draft if base is None else None)
