"""The lab application, in which dashboard keys and typed commands become steps.

The lab reuses the dashboard's pages. A key that kills a node or partitions the network produces an
`Action` with kvctl command arguments, which the lab executes as a step.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from threading import Event
from typing import ClassVar

from textual.binding import Binding, BindingType

from kvctl.analysis.model.observation import Observation
from kvctl.dashboard.actions.action import Action
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.pages import PAGES
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.pages.logs import LogsPage
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK
from kvctl.dashboard.widgets.narration_pane import Narration
from kvctl.lab.steps.grammar import STEPS
from kvctl.lab.steps.in_flight import quote_arg
from kvctl.lab.steps.session import Run, StepResult
from kvctl.lab.tui.lookups import LabLookups
from kvctl.lab.tui.page import LabPage
from kvctl.lab.tui.precompute import UndoPrecomputer
from kvctl.lab.tui.view import LabFeed
from kvctl.text.plural import pluralize
from kvctl_node.errors import StoreError

SAVE = ("save FILE", "Save the run as a lab script.")


class LabApp(KvctlApp):
    """A dashboard that displays and controls one run."""

    TITLE = "kvctl lab"
    PAGES: ClassVar[Mapping[str, str]] = {
        **PAGES,
        "9": LabPage.NAME,
    }
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("9", f"show_page('{LabPage.NAME}')", LabPage.NAME, show=False)
    ]

    def __init__(
        self,
        lab: Run,
        *,
        ascii: bool = False,
        paints_per_s: int = 3,
        narration: Narration | None = None,
    ) -> None:
        self.lab = lab
        self._precomputer = UndoPrecomputer(lab)
        self._lab_feed = LabFeed(lab)
        self._lab_lookups = LabLookups(lab)
        super().__init__(
            self._lab_feed,
            clock=lambda: lab.cluster.wall_ms,
            ascii=ascii,
            paints_per_s=paints_per_s,
            story=narration,
        )
        self.page = LabPage(lab)
        self.is_open = Event()
        """Set once the UI is ready for another thread to submit steps."""

    def on_mount(self) -> None:
        """Start the idle-time worker. Textual also calls the base class's handler."""
        self.run_worker(self._precomputer.run())
        self.call_after_refresh(self.is_open.set)

    def page_class(self, name: str) -> type[Page]:
        return LabPage if name == LabPage.NAME else super().page_class(name)

    @property
    def is_read_only(self) -> bool:
        """False, because the lab always accepts steps."""
        return False

    # ------------------------------------------------------------ steps

    def action_step(self, line: str) -> None:
        """Execute a step and display its effects or its error."""
        try:
            self.take_step(line)
        except StoreError as error:
            self.show_status(error.message, BAD, error.hint)

    def take_step(self, line: str) -> None:
        """Execute a step and display its effects. Raise `StoreError` if it is impossible."""
        self._show_step(self.lab.take(line))

    def on_lab_page_takes(self, event: LabPage.Takes) -> None:
        if event.is_whole:
            self.action_step(event.line)
        else:
            self.action_type_step(f"{event.line} ")

    def _show_step(self, result: StepResult) -> None:
        """Show a step's first event in the notice line. The lab page lists all of them."""
        first, *others = result.events
        more = f" ({pluralize(len(others), 'more event')} on page 9)" if others else ""
        self._redraw(f"{first}{more}", OK)

    def _redraw(self, notice: str, style: str) -> None:
        self._precomputer.on_step()
        self._lab_feed.publish()
        for page in self.query(Page):
            page.revision += 1
        is_on_lab_page = self.page.NAME == LabPage.NAME  # Its history shows the same text.
        self.show_status("" if is_on_lab_page else notice, style)
        self.paint()

    def action_type_step(self, prefix: str) -> None:
        """Open the command prompt with the beginning of a step filled in."""
        self._open_command_prompt(prefix)

    def action_seek(self, steps: int) -> None:
        """Undo one step if `steps` is negative, otherwise redo one."""
        if steps < 0:
            if not self.lab.history:
                self.show_status("no steps to undo", DIM)
                return
            line = self.lab.lines[-1]
            self.lab.undo()
            self._precomputer.on_step()
            self._lab_lookups.reset_log()
            for page in self.query(LogsPage):
                page.reset_lookups()
            self.call_later(self._show_undo, line, len(self.lab.history))
        else:
            try:
                result = self.lab.redo()
            except StoreError as error:
                self.show_status(error.message, BAD, error.hint)
                return
            if result is None:
                self.show_status("no steps to redo", DIM)
            else:
                self._show_step(result)

    def _show_undo(self, line: str, steps_left: int) -> None:
        """Redraw only after the last of several queued undos, since each may replay the run."""
        if steps_left == len(self.lab.history):
            self._redraw(f"undid `{line}`", DIM)

    def action_undo(self) -> None:
        self.action_seek(-1)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Enable the arrow keys for undo and redo, as when replaying a recording."""
        if action == "seek":
            return not self.is_typing and len(self.screen_stack) == 1
        return super().check_action("command" if action == "type_step" else action, parameters)

    def submit_action(self, action: Action, *, undoes: bool = False) -> None:
        """Execute a dashboard action as a step, or point the user to the closest equivalent."""
        match action.words:
            case ("node", "add", *options):
                self.action_step(" ".join(("add", *options)).removesuffix(" --plan"))
            case ("node", "rm", name, *_):
                self.action_step(f"remove {name}")
            case ("repair", name):
                self.action_type_step(f"repair {name} ")
            case ("handoff", *_):
                self.show_status("hints are delivered as time advances", DIM, "type `:time`")
            case () | ("resolve", *_):
                hint = "type `:put KEY VALUE` to overwrite them"
                self.show_status("the lab resolves siblings with a write", DIM, hint)
            case words:
                self.action_step(" ".join(quote_arg(word) for word in words if word != "--drop"))

    # ------------------------------------------------------------ typed commands

    def command_usages(self) -> Sequence[tuple[str, str]]:
        return (*((kind.usage, kind.summary) for kind in STEPS.values()), SAVE)

    def complete_command(self, text: str) -> str:
        before, _, word = text.rpartition(" ")
        choices: Iterable[str] = self.lab.cluster.hosts if before else (*STEPS, "save")
        completion = next((choice for choice in choices if word and choice.startswith(word)), "")
        return f"{before} {completion}".lstrip() if completion else ""

    def run_command(self, text: str) -> None:
        """Handle a typed step, page name, `save FILE` or `quit`."""
        first, _, rest = text.partition(" ")
        if text in self.PAGES.values():
            self.action_show_page(text)
        elif first == "save":
            self._save(rest)
        elif text in ("quit", "q"):
            self.exit()
        elif text:
            self.action_step(text.removeprefix("config "))  # The `c` key types `config set`.

    def _save(self, path: str) -> None:
        if not path:
            self.show_status("missing file name", BAD, "usage: save FILE")
            return
        try:
            with Path(path).open("x", encoding="utf-8") as file:
                file.write(self.lab.text)
        except OSError as error:
            self.show_status(f"cannot write {path}: {error.strerror}", BAD)
        else:
            self.show_status(f"saved {path}", OK, f"run `kvctl lab {path}` to reopen it")

    # ------------------------------------------------------------ lookups

    async def look_up(self) -> None:
        """Run the current page's lookup inline. Lab lookups never block, so no thread is needed."""
        lookup = self.page.lookup(self.view)
        if lookup is None or not self.page.is_attached:
            return
        result = lookup(self._lab_lookups)
        if isinstance(result, Observation):
            self.observe(result)
        self.page.receive_lookup(result)
