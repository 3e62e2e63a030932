"""The lab application for puzzles, with a pane that shows the task and the goal's status."""

from __future__ import annotations

from collections.abc import Sequence

from rich.text import Text

from kvctl.dashboard.widgets.glyphs import OK
from kvctl.dashboard.widgets.narration_pane import Narration
from kvctl.lab.puzzles.attempt import Attempt
from kvctl.lab.puzzles.progress import PuzzleProgress
from kvctl.lab.tui.app import LabApp

HINT = ("hint", "Show the next hint.")
INSTRUCTIONS = (
    "Use the keys below, or type a step such as `:get cart --via n2`, `:wipe n1`, `:cut n1 n2` "
    "or `:settle 10s`."
)


class PuzzleApp(LabApp):
    """A lab application that evaluates a puzzle's goal after every step."""

    def __init__(
        self, attempt: Attempt, progress: PuzzleProgress, *, paints_per_s: int = 3
    ) -> None:
        self.attempt, self._progress = attempt, progress
        self._pane = Narration()
        self._hints: list[str] = []
        self._pane.title = f"{attempt.puzzle.number}. {attempt.puzzle.title}"
        super().__init__(attempt.run, narration=self._pane, paints_per_s=paints_per_s)
        self._check_goal()

    def take_step(self, line: str) -> None:
        taken = self.attempt.take(line)
        if taken is not None:
            self._show_step(taken)

    def _redraw(self, notice: str, style: str) -> None:
        super()._redraw(notice, style)
        self._check_goal()

    def _check_goal(self) -> None:
        """Evaluate the goal, update the pane, and save the solution if the goal is reached."""
        puzzle, result = self.attempt.puzzle, self.attempt.goal_result
        self._pane.hint = "solved" if result.holds else "type :hint for a hint"
        if result.holds:
            self._progress.record_solution(puzzle.name, self.lab.lines)
            phenomenon, cause = puzzle.lesson
            self._pane.lines = (
                Text(f"Solved: {result.reason}.", OK),
                Text(phenomenon, "bold"),
                Text(cause),
                Text("Press q to quit, then run `kvctl lab puzzles` to choose another puzzle."),
            )
            return
        rules = f" Not allowed: {', '.join(puzzle.banned)}." if puzzle.banned else ""
        self._pane.lines = (
            Text(puzzle.task),
            Text(f"Goal: {puzzle.goal.text}.{rules}"),
            *(Text(hint) for hint in self._hints or [INSTRUCTIONS]),
            Text(f"Not solved yet: {result.reason}."),
        )

    def command_usages(self) -> Sequence[tuple[str, str]]:
        return (*super().command_usages(), HINT)

    def run_command(self, text: str) -> None:
        """Handle `hint`, and pass any other command to the lab."""
        if text == HINT[0]:
            self._hints.append(self._progress.next_hint(self.attempt.puzzle))
            self._check_goal()
        else:
            super().run_command(text)
