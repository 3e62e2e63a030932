"""The lab application for puzzles, with a pane that shows the task and the goal's status."""

from __future__ import annotations

from collections.abc import Sequence

from rich.text import Text

from kvctl.dashboard.widgets.glyphs import OK
from kvctl.dashboard.widgets.narration_pane import Story
from kvctl.lab.puzzles.attempt import Attempt
from kvctl.lab.puzzles.progress import Progress
from kvctl.lab.tui.app import LabApp

HINT = ("hint", "Show the next hint.")
TYPED = (
    "Use the keys below, or type a step such as `:get cart --via n2`, `:wipe n1`, `:cut n1 n2` "
    "or `:settle 10s`."
)


class PuzzleApp(LabApp):
    """A lab application that evaluates a puzzle's goal after every step."""

    def __init__(self, attempt: Attempt, progress: Progress, *, paints_per_s: int = 3) -> None:
        self.attempt, self._progress = attempt, progress
        self._pane = Story()
        self._hints: list[str] = []
        self._pane.title = f"{attempt.puzzle.number}. {attempt.puzzle.title}"
        super().__init__(attempt.run, story=self._pane, paints_per_s=paints_per_s)
        self._judge()

    def take_step(self, line: str) -> None:
        taken = self.attempt.take(line)
        if taken is not None:
            self._show_step(taken)

    def _show_now(self, said: str, style: str) -> None:
        super()._show_now(said, style)
        self._judge()

    def _judge(self) -> None:
        """Evaluate the goal, update the pane, and save the solution if the goal is reached."""
        puzzle, result = self.attempt.puzzle, self.attempt.finding
        self._pane.hint = "solved" if result.holds else "type :hint for a hint"
        if result.holds:
            self._progress.solve(puzzle.name, self.lab.lines)
            phenomenon, cause = puzzle.lesson
            self._pane.lines = (
                Text(f"Solved: {result.why}.", OK),
                Text(phenomenon, "bold"),
                Text(cause),
                Text("Press q to quit, then run `kvctl lab puzzles` to choose another puzzle."),
            )
            return
        rules = f" Not allowed: {', '.join(puzzle.banned)}." if puzzle.banned else ""
        self._pane.lines = (
            Text(puzzle.task),
            Text(f"Goal: {puzzle.goal.text}.{rules}"),
            *(Text(hint) for hint in self._hints or [TYPED]),
            Text(f"Not solved yet: {result.why}."),
        )

    def typed_commands(self) -> Sequence[tuple[str, str]]:
        return (*super().typed_commands(), HINT)

    def run_command(self, text: str) -> None:
        """Handle `hint`, and pass any other command to the lab."""
        if text == HINT[0]:
            self._hints.append(self._progress.next_hint(self.attempt.puzzle))
            self._judge()
        else:
            super().run_command(text)
