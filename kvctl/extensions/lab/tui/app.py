"""The lab application: the dashboard, extended with the lab page and its key bindings."""

from collections.abc import Mapping
from pathlib import Path
from tempfile import gettempdir
from threading import Event
from typing import ClassVar

from textual.app import ComposeResult
from textual.binding import Binding, BindingType

from kvctl.dashboard.actions.controller import ActionRunner
from kvctl.dashboard.actions.example_conflict import KEY_PREFIX, SIBLINGS_HINT, choose_coordinators
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.command_interpreter import CommandInterpreter
from kvctl.dashboard.export import write_new_file
from kvctl.dashboard.lookup_runner import LookupRunner
from kvctl.dashboard.pages import PAGES
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.painter import PAINTS_PER_S
from kvctl.dashboard.platform import IN_BROWSER
from kvctl.dashboard.screens import is_typing
from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.dashboard.widgets.narration_pane import Narration
from kvctl.dashboard.widgets.status_bar import PageHint
from kvctl.errors import HomeError
from kvctl.extensions.lab.puzzles.puzzle import Puzzle
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.cluster_view import LabFeed
from kvctl.extensions.lab.tui.guide import GuidePane
from kvctl.extensions.lab.tui.interpreter import LabInterpreter
from kvctl.extensions.lab.tui.key_page import LabKeyPage
from kvctl.extensions.lab.tui.lookup_runner import InlineLookupRunner
from kvctl.extensions.lab.tui.lookups import LabLookups
from kvctl.extensions.lab.tui.mode import FreePlay, LabMode
from kvctl.extensions.lab.tui.page import LabPage
from kvctl.extensions.lab.tui.step_runner import StepRunner
from kvctl_node.advice import command_line


class LabApp(KvctlApp):
    """A dashboard that displays and controls one run."""

    TITLE = "kvctl lab"
    PAGES: ClassVar[Mapping[str, str]] = {
        **PAGES,
        "9": LabPage.NAME,
    }
    FOOTER_KEYS = ("?", "q", ":", "U", "K", "X", "H", "/")
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("9", f"show_page('{LabPage.NAME}')", LabPage.NAME, show=False)
    ]

    def __init__(
        self,
        lab: Run,
        *,
        mode: LabMode | None = None,
        ascii: bool = False,
        paints_per_s: int = PAINTS_PER_S,
        narration: Narration | None = None,
    ) -> None:
        self.lab = lab
        self._lab_mode = mode or FreePlay(lab)
        self._lab_lookups = LabLookups(lab)
        feed = LabFeed(lab)
        self.steps = StepRunner(self, lab, self._lab_mode, feed, self._lab_lookups)
        super().__init__(
            feed,
            clock=lambda: lab.cluster.wall_ms,
            ascii=ascii,
            paints_per_s=paints_per_s,
            narration=narration,
        )
        self._saved_text = lab.text
        """The run as it was opened or last saved."""
        self.is_open = Event()
        """Set once the UI is ready for another thread to submit steps."""
        self.chosen_puzzle: Puzzle | None = None
        """The puzzle to open after the application has exited."""

    def compose(self) -> ComposeResult:
        if self._lab_mode.guide is not None:
            yield GuidePane(self._lab_mode.guide)
        yield from super().compose()

    def create_first_page(self) -> Page:
        return LabPage(self.lab, is_guided=self._lab_mode.guide is not None)

    def create_lookup_runner(self, *_: object, **__: object) -> LookupRunner:
        return InlineLookupRunner(self.monitor, self._lab_lookups)

    def create_action_runner(self, *_: object, **__: object) -> ActionRunner:
        return self.steps

    def create_interpreter(self) -> CommandInterpreter:
        return LabInterpreter(self, self.lab, self._lab_mode, self.steps, self._on_saved)

    def _on_saved(self) -> None:
        self._saved_text = self.lab.text

    def save_work(self) -> str:
        """Save a run that has changed. The browser has already stored it after each step."""
        if IN_BROWSER or self.lab.text == self._saved_text:
            return ""
        try:
            path = write_new_file("kvctl-run", "lab", self.lab.text)
        except HomeError:  # The working directory may be read-only.
            try:
                path = write_new_file("kvctl-run", "lab", self.lab.text, Path(gettempdir()))
            except HomeError as error:
                return f"your steps could not be saved: {error.message}"
        return f"your steps were saved; run `{command_line(['lab', path])}` to reopen them"

    def page_class(self, name: str) -> type[Page]:
        return LabKeyPage if name == LabKeyPage.NAME else super().page_class(name)

    def on_mount(self) -> None:
        """Start the idle-time worker. Textual also calls the base class's handler."""
        self.run_worker(self.steps.precomputer.run())
        self.call_after_refresh(self.is_open.set)

    def on_lab_page_takes(self, event: LabPage.Takes) -> None:
        if event.is_whole:
            self.action_step(event.line)
        else:
            self.action_type_step(f"{event.line} ")

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Enable the arrow keys for undo and redo, as when replaying a recording."""
        if action == "seek":
            is_taken = is_typing(self) or self.page.uses_arrow_keys
            return not is_taken and len(self.screen_stack) == 1
        return super().check_action("command" if action == "type_step" else action, parameters)

    def action_step(self, line: str) -> None:
        self.steps.try_take(line)

    def action_on_message(self, verb: str) -> None:
        self.query_one(LabPage).action_on_message(verb)

    def action_type_step(self, prefix: str) -> None:
        """Open the command prompt with the beginning of a step filled in."""
        self.open_command_prompt(prefix)

    def action_set_capacity(self, node: str) -> None:
        self.open_command_prompt(f"capacity {node}=")

    async def action_link(self) -> None:
        hint = "select a message on page 9, then press l to delay it or x to drop it"
        self.status.show("the link fault dialog is not available in the lab", DIM, hint)

    def action_create_conflict(self) -> None:
        """Write a key twice without reading it, and deliver the messages."""
        key = f"{KEY_PREFIX}{len(self.lab.history) + 1}"
        coordinators = choose_coordinators(self.view, key)
        lines = []
        for value, coordinator in zip(("eggs", "bread"), coordinators, strict=True):
            via = f" --via {coordinator}" if coordinator else ""
            lines.append(f"put {key} {value} --blind{via}")
        for line in (*lines, "settle"):
            if not self.steps.try_take(line):
                return
        self.status.show(f"wrote {key} twice, concurrently", page_hint=SIBLINGS_HINT)

    def action_traffic(self) -> None:
        self.status.show(
            "background traffic is not available in the lab",
            DIM,
            "type `:fill 50` to write 50 keys, or `:bench` to run a workload",
        )

    def action_browse(self) -> None:
        self.status.show(
            "the key browser is not available in the lab",
            DIM,
            page_hint=PageHint("9", "see the keys on each node"),
        )

    def action_seek(self, steps: int) -> None:
        """Undo one step if `steps` is negative, otherwise redo one."""
        if steps < 0:
            self.steps.undo()
        else:
            self.steps.redo()
