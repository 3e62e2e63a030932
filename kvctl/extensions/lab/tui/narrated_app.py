"""The lab's mode for a script with comments, which are shown as its steps run."""

from rich.text import Text

from kvctl.dashboard.painter import PAINTS_PER_S
from kvctl.extensions.lab.examples import INTRO
from kvctl.extensions.lab.puzzles.puzzle import all_puzzles
from kvctl.extensions.lab.steps.script import Script
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.extensions.lab.tui.guide import Choice, Guide
from kvctl.extensions.lab.tui.mode import FreePlay

HOW_TO_STEP = "Click Next or press the right arrow key to run each step."
OFF_SCRIPT = "You have taken your own steps. Keep experimenting, or click Resume to undo them."


def create_script_app(script: Script, run: Run, *, paints_per_s: int = PAINTS_PER_S) -> LabApp:
    """Return a lab application for a run of `script`, with narration if its steps have comments."""
    if any(script.notes[1:]):
        return NarratedLabApp(run, Narrator(script, run), paints_per_s)
    return LabApp(run, paints_per_s=paints_per_s)


class Narrator(FreePlay):
    """A `LabMode` that tracks the run's position in a script."""

    def __init__(self, script: Script, run: Run) -> None:
        super().__init__(run)
        self._script = script
        self._steps = [line.text for line in script.lines]
        self.leads_to_puzzle = script.source == INTRO
        self.on_run_changed()

    @property
    def position(self) -> int:
        """The number of steps for which the run has followed the script."""
        matches = (a == b for a, b in zip(self._run.lines, self._steps, strict=False))
        return [*matches, False].index(False)

    @property
    def remaining(self) -> list[str]:
        """The script's steps after `position`, with the next one last."""
        return self._steps[self.position :][::-1]

    def on_run_changed(self) -> None:
        """Show the comment for the last step, or else the nearest one before it."""
        position, run = self.position, self._run
        note = next(filter(None, self._script.notes[position::-1]), "")
        lines, label = [note, *([] if position else [HOW_TO_STEP])], "Next"
        if not self.remaining:
            label = "Start puzzle 1" if self.leads_to_puzzle else label
        elif position < len(run.history):
            lines, label = [OFF_SCRIPT], "Resume"
        elif not run.redo_stack:  # The user has taken the script's step by hand.
            run.redo_stack = self.remaining
        can_go_on = bool(self.remaining) or self.leads_to_puzzle
        self.guide = Guide(
            f"{self._script.source}: step {position} of {len(self._steps)}",
            tuple(map(Text, lines)),
            (
                Choice("Back", "app.seek(-1)", bool(run.history)),
                Choice(label, "app.go_on", can_go_on, is_primary=can_go_on),
            ),
        )


class NarratedLabApp(LabApp):
    """A lab application in which `n` continues the script."""

    def __init__(self, run: Run, narrator: Narrator, paints_per_s: int) -> None:
        super().__init__(run, mode=narrator, paints_per_s=paints_per_s)
        self._narrator = narrator

    def action_go_on(self) -> None:
        """Return to the script, run its next step, or open the puzzle that follows it."""
        narrator = self._narrator
        if narrator.remaining:
            own_steps = len(self.lab.history) - narrator.position
            for _ in range(own_steps):
                self.steps.undo()
            self.lab.redo_stack = narrator.remaining
            if not own_steps:
                self.steps.redo()
        elif narrator.leads_to_puzzle:
            self.chosen_puzzle = all_puzzles()[0]
            self.exit()
