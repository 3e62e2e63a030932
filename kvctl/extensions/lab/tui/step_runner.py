"""Execution, undo and redo of lab steps.

A key that kills a node or partitions the network produces an `Action` with kvctl command arguments,
which the lab executes as a step.
"""

from collections.abc import Sequence

from kvctl.dashboard.actions.action import Action, OnProgress
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.exit_report import ExitNotice
from kvctl.dashboard.model.outages import recovery_hint
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.pages.logs import LogsPage
from kvctl.dashboard.widgets.glyphs import DIM, PLAIN
from kvctl.extensions.lab.steps.event_log import describe_entries
from kvctl.extensions.lab.steps.in_flight import quote_arg
from kvctl.extensions.lab.steps.session import Run, StepResult
from kvctl.extensions.lab.tui.cluster_view import LabFeed
from kvctl.extensions.lab.tui.diagram import entry_style
from kvctl.extensions.lab.tui.guide import GuidePane
from kvctl.extensions.lab.tui.lookup_runner import InlineLookupRunner
from kvctl.extensions.lab.tui.lookups import LabLookups
from kvctl.extensions.lab.tui.mode import LabMode
from kvctl.extensions.lab.tui.page import LabPage
from kvctl.extensions.lab.tui.precompute import UndoPrecomputer
from kvctl.text.dots import format_dot
from kvctl.text.plural import pluralize
from kvctl_node.advice import command_arguments
from kvctl_node.errors import StoreError


class StepRunner:
    """The lab's `ActionRunner`, which applies steps to a run and displays their effects."""

    is_read_only = False

    def __init__(
        self, app: KvctlApp, lab: Run, mode: LabMode, feed: LabFeed, lookups: LabLookups
    ) -> None:
        self.precomputer = UndoPrecomputer(lab)
        self._app = app
        self._lab = lab
        self._mode = mode
        self._feed = feed
        self._lookups = lookups

    def try_take(self, line: str) -> bool:
        """Execute a step and display its effects or its error. Return True if it succeeded."""
        try:
            self.take(line)
        except StoreError as error:
            self._app.status.show_error(error)
            return False
        return True

    def take(self, line: str) -> None:
        """Execute a step and display its effects. Raise `StoreError` if it is impossible."""
        result = self._mode.take(line)
        if result is not None:
            self._show_step(result)

    def _show_step(self, result: StepResult) -> None:
        """Show a step's first event in the notice line. The lab page lists all of them."""
        (first, entry), *others = describe_entries(result.entries)
        more = f" ({pluralize(len(others), 'more event')} on page 9)" if others else ""
        self._redraw(f"{first}{more}", PLAIN if entry is None else entry_style(entry))

    def _redraw(self, notice: str, style: str) -> None:
        self._mode.on_run_changed()
        self.show_guide()
        self.precomputer.on_step()
        self._feed.publish()
        for page in self._app.query(Page):
            page.invalidate_lookup()  # Its interval never ends, because time stands still.
            page.revision += 1
        is_on_lab_page = self._app.page.NAME == LabPage.NAME  # Its history shows the same text.
        self._app.status.show("" if is_on_lab_page else notice, style)
        self._app.paint()  # A lookup can depend on the row under the cursor.
        InlineLookupRunner(self._app.monitor, self._lookups).look_up_now(self._app.page)
        self._app.paint()

    def show_guide(self) -> None:
        """Display the mode's current text and buttons."""
        if self._mode.guide is not None:
            self._app.query_one(GuidePane).show(self._mode.guide)

    def undo(self) -> None:
        """Undo the last step."""
        if not self._lab.history:
            self._app.status.show("no steps to undo", DIM)
            return
        line = self._lab.lines[-1]
        self._lab.undo()
        self.precomputer.on_step()
        self._lookups.reset_log()
        for page in self._app.query(LogsPage):
            page.reset_lookups()
        self._app.call_later(self._show_undo, line, len(self._lab.history))

    def redo(self) -> None:
        """Redo the last step that was undone."""
        try:
            result = self._lab.redo()
        except StoreError as error:
            self._app.status.show_error(error)
            return
        if result is None:
            self._app.status.show("no steps to redo", DIM)
        else:
            self._show_step(result)

    def _show_undo(self, line: str, steps_left: int) -> None:
        """Display the result of an undo.

        If several undos are queued, only the last one redraws, because a redraw may replay the run.
        """
        if steps_left == len(self._lab.history):
            self._redraw(f"undid `{line}`", DIM)

    def submit(self, action: Action) -> None:
        """Execute a dashboard action as one lab step, or as one for each of its parts.

        As on a real cluster, a part that fails stops the rest, so its message stays on screen.
        """
        for part in action.parts or (action,):
            steps_before = len(self._lab.history)
            self._take_action(part)
            if len(self._lab.history) == steps_before:
                break

    def _take_action(self, action: Action) -> None:
        """Execute a single action as a lab step.

        If the action is not available as a step, point the user to the closest equivalent.
        """
        match action.words:
            case ("node", "add", *options):
                self.try_take(" ".join(("add", *options)).removesuffix(" --plan"))
            case ("node", "rm", name, *_):
                self.try_take(f"remove {name}")
            case ("repair", name):
                self._app.open_command_prompt(f"repair {name} ")
            case ("heal",):
                hint = recovery_hint(self._app.view, one_node_per_command=True)
                if self.try_take("heal") and hint and self._app.page.NAME != LabPage.NAME:
                    self._app.status.show("healed all links", PLAIN, hint)
            case ("clock", name, "--skew", offset):
                self.try_take(f"clock {name} {offset}")
            case ("disk", name, "--full"):
                self.try_take(f"disk {name} full")
            case ("disk", name, "--delay", delay):
                hint = f"type `:slow {name} {delay}` to slow down the whole node"
                self._app.status.show("slow disks are not available in the lab", DIM, hint)
            case ("handoff", *_):
                self._app.status.show(
                    "the lab delivers hints only as time advances",
                    DIM,
                    "type `:time` to advance the clock",
                )
            case ("resolve", key, "--pick" | "--value" as rule, choice) if (
                step := self._resolution_step(key, rule, choice)
            ):
                action.on_done(self.try_take(step))
            case () | ("resolve", *_):
                hint = "type `:put KEY VALUE` to replace the siblings with a new value"
                self._app.status.show("write the key again to resolve its siblings", DIM, hint)
            case words:
                self.try_take(" ".join(quote_arg(word) for word in words if word != "--drop"))

    def _resolution_step(self, key: str, rule: str, choice: str) -> str:
        """Return the write that resolves a key, or "" if a step cannot hold its value."""
        value: str | None = choice
        if rule == "--pick":
            scan = self._app.view.siblings
            conflicts = scan.keys if scan else ()
            versions = {}
            for conflict in conflicts:
                if conflict.key == key:
                    for version in conflict.versions:
                        versions[format_dot(version.dot)] = version
            if choice not in versions or not versions[choice].is_complete_text:
                return ""
            value = versions[choice].value
        if value is None:
            return " ".join(map(quote_arg, command_arguments("del", [key])))
        return " ".join(map(quote_arg, command_arguments("put", [key, value])))

    def finish(self, announce: OnProgress) -> Sequence[ExitNotice]:
        """Return no warnings, because a step never outlasts its key press."""
        return ()

    def refuse(self, words: Sequence[str]) -> bool:
        """Return False, because an impossible step reports its own error."""
        return False

    def reject_if_busy(self) -> bool:
        """Return False, because steps complete synchronously."""
        return False

    def show_first_use_tip(self) -> None:
        """Do nothing, because the tip describes keys for a real cluster."""
