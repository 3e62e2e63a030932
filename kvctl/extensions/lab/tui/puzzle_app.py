"""The lab's puzzle mode, with a pane that shows the task and the goal's status."""

from rich.text import Text

from kvctl.dashboard.dialogs.common import ConfirmDialog
from kvctl.dashboard.painter import PAINTS_PER_S
from kvctl.dashboard.platform import IN_BROWSER
from kvctl.dashboard.widgets.glyphs import DIM, OK, WARN
from kvctl.errors import ExitCode
from kvctl.extensions.lab.puzzles.attempt import Attempt
from kvctl.extensions.lab.puzzles.progress import PuzzleProgress
from kvctl.extensions.lab.puzzles.puzzle import Puzzle, all_puzzles
from kvctl.extensions.lab.steps.session import StepResult
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.extensions.lab.tui.guide import Choice, Guide

HINT = ("hint", "Show the next hint.")
AFTER_SOLVING = "Press n for the next puzzle, or q to quit."
AFTER_LAST = "This is the last puzzle. Press q to quit."
AFTER_FILE = "Type `:save FILE` to save your solution, or press q to quit."
INSTRUCTIONS = "Use the buttons, or press : to type a step. Press ? to list the steps."


def create_puzzle_app(
    attempt: Attempt, progress: PuzzleProgress, *, paints_per_s: int = PAINTS_PER_S
) -> PuzzleLabApp:
    """Return a lab application for an attempt at a puzzle."""
    return PuzzleLabApp(attempt, PuzzleMode(attempt, progress), paints_per_s)


def play_puzzles(first: Puzzle, progress: PuzzleProgress) -> ExitCode:
    """Open `first`, and then each following puzzle that the user advances to."""
    puzzle: Puzzle | None = first
    while puzzle is not None:
        app = create_puzzle_app(Attempt(puzzle), progress)
        app.run()
        puzzle = app.chosen_puzzle
    return ExitCode.DONE


def following_puzzle(puzzle: Puzzle) -> Puzzle | None:
    """Return the puzzle after `puzzle`, or None if it is the last one or is not built in."""
    if not puzzle.is_builtin:
        return None
    return next((other for other in all_puzzles() if other.number > puzzle.number), None)


class PuzzleLabApp(LabApp):
    """A lab application in which `n` advances to the next puzzle."""

    def __init__(self, attempt: Attempt, mode: PuzzleMode, paints_per_s: int) -> None:
        super().__init__(attempt.run, mode=mode, paints_per_s=paints_per_s)
        self._attempt = attempt

    def action_hint(self) -> None:
        self.interpreter.run(HINT[0])

    def action_go_on(self) -> None:
        """Exit to the next puzzle, asking first if that would discard an unfinished attempt."""
        following = following_puzzle(self._attempt.puzzle)
        if following is None:
            hint = "run `kvctl lab puzzles` to list the puzzles"
            self.status.show("there is no next puzzle", DIM, hint)
            return

        def advance(confirmed: bool | None) -> None:
            if confirmed:
                self.chosen_puzzle = following
                self.exit()

        # The browser keeps the steps of every puzzle.
        if self.lab.history and not (IN_BROWSER or self._attempt.goal_result.holds):
            question = "This puzzle is not solved yet. Discard your steps and open the next one?"
            self.push_screen(ConfirmDialog((), [question]), advance)
        else:
            advance(True)


class PuzzleMode:
    """A `LabMode` that enforces a puzzle's rules and evaluates its goal after every step."""

    def __init__(self, attempt: Attempt, progress: PuzzleProgress) -> None:
        puzzle = attempt.puzzle
        self._title = f"{puzzle.number}. {puzzle.title}" if puzzle.is_builtin else puzzle.title
        name, summary = HINT
        self.commands = {name: (summary, self._show_next_hint)}
        self._attempt, self._progress = attempt, progress
        self._hints: list[str] = []
        self._is_last = following_puzzle(puzzle) is None
        self.on_run_changed()

    def take(self, line: str) -> StepResult | None:
        """Execute a step. Raise `StoreError` if it is impossible or not allowed."""
        return self._attempt.take(line)

    def on_run_changed(self) -> None:
        """Evaluate the goal, update the pane, and save the solution if the goal is reached."""
        puzzle, result = self._attempt.puzzle, self._attempt.goal_result
        choices = (
            Choice("Hint", "app.hint", bool(puzzle.hints) and not result.holds),
            Choice("Undo", "app.undo", bool(self._attempt.run.history)),
            Choice("Next puzzle", "app.go_on", not self._is_last, is_primary=result.holds),
        )
        if result.holds:
            self._progress.record_solution(puzzle.progress_key, self._attempt.run.lines)
            warning = self._attempt.grading_warning(self._attempt.run.lines)
            ending = AFTER_LAST if self._is_last else AFTER_SOLVING
            lines = (
                Text(f"Solved: {result.reason}.", OK),
                *([Text(f"Warning: {warning}.", WARN)] if warning else []),
                *self._save_warning(),
                *(Text(line, "" if line == puzzle.cause else "bold") for line in puzzle.lesson),
                Text(ending if puzzle.is_builtin else AFTER_FILE),
            )
            self.guide = Guide(f"{self._title} (solved)", lines, choices)
            return
        banned = ", ".join(f"`{word}`" for word in puzzle.forbidden)
        rules = f" Not allowed: {banned}." if banned else ""
        lines = (
            Text(puzzle.task, "bold"),
            Text(f"Goal: {puzzle.goal.text}.{rules}"),
            *([Text(hint, WARN) for hint in self._hints] or [Text(INSTRUCTIONS, DIM)]),
            *self._save_warning(),
            Text(f"Not solved yet: {result.reason}.", DIM),
        )
        title = f"{self._title} (type `:hint` for a hint)" if puzzle.hints else self._title
        self.guide = Guide(title, lines, choices, shows_end=bool(self._hints))

    def _save_warning(self) -> list[Text]:
        problem = self._progress.problem
        return [Text(f"Warning: {problem}.", WARN)] if problem else []

    def _show_next_hint(self) -> None:
        if (hint := self._progress.next_hint(self._attempt.puzzle)) not in self._hints:
            self._hints.append(hint)
        self.on_run_changed()
