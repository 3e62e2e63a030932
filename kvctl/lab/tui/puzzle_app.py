"""The lab's puzzle mode, with a pane that shows the task and the goal's status."""

from __future__ import annotations

from rich.text import Text

from kvctl.dashboard.painter import PAINTS_PER_S
from kvctl.dashboard.widgets.glyphs import OK
from kvctl.dashboard.widgets.narration_pane import Narration
from kvctl.lab.puzzles.attempt import Attempt
from kvctl.lab.puzzles.progress import PuzzleProgress
from kvctl.lab.steps.session import StepResult
from kvctl.lab.tui.app import LabApp

HINT = ("hint", "Show the next hint.")
INSTRUCTIONS = (
    "Use the keys below, or type a step such as `:get cart --via n2`, `:wipe n1`, `:cut n1 n2` "
    "or `:settle 10s`."
)


def create_puzzle_app(
    attempt: Attempt, progress: PuzzleProgress, *, paints_per_s: int = PAINTS_PER_S
) -> LabApp:
    """Return a lab application for an attempt at a puzzle."""
    mode = PuzzleMode(attempt, progress)
    return LabApp(attempt.run, mode=mode, narration=mode.pane, paints_per_s=paints_per_s)


class PuzzleMode:
    """A `LabMode` that enforces a puzzle's rules and evaluates its goal after every step."""

    def __init__(self, attempt: Attempt, progress: PuzzleProgress) -> None:
        self.pane = Narration()
        self.pane.title = f"{attempt.puzzle.number}. {attempt.puzzle.title}"
        name, summary = HINT
        self.commands = {name: (summary, self._show_next_hint)}
        self._attempt, self._progress = attempt, progress
        self._hints: list[str] = []
        self.on_run_changed()

    def take(self, line: str) -> StepResult | None:
        """Execute a step. Raise `StoreError` if it is impossible or not allowed."""
        return self._attempt.take(line)

    def on_run_changed(self) -> None:
        """Evaluate the goal, update the pane, and save the solution if the goal is reached."""
        puzzle, result = self._attempt.puzzle, self._attempt.goal_result
        self.pane.hint = "solved" if result.holds else "type `:hint` for a hint"
        if result.holds:
            self._progress.record_solution(puzzle.name, self._attempt.run.lines)
            phenomenon, cause = puzzle.lesson
            self.pane.lines = (
                Text(f"Solved: {result.reason}.", OK),
                Text(phenomenon, "bold"),
                Text(cause),
                Text("Press q to quit, then run `kvctl lab puzzles` to choose another puzzle."),
            )
            return
        banned = ", ".join(
            f"the `{word}` {'option' if word.startswith('-') else 'step'}" for word in puzzle.banned
        )
        rules = f" Not allowed: {banned}." if banned else ""
        self.pane.lines = (
            Text(puzzle.task),
            Text(f"Goal: {puzzle.goal.text}.{rules}"),
            *(Text(hint) for hint in self._hints or [INSTRUCTIONS]),
            Text(f"Not solved yet: {result.reason}."),
        )

    def _show_next_hint(self) -> None:
        self._hints.append(self._progress.next_hint(self._attempt.puzzle))
        self.on_run_changed()
