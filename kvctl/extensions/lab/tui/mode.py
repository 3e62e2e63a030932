"""Lab modes, which add rules and commands to a run."""

from collections.abc import Callable, Mapping
from typing import Protocol

from kvctl.extensions.lab.steps.session import Run, StepResult
from kvctl.extensions.lab.tui.guide import Guide


class LabMode(Protocol):
    """The behavior that distinguishes a puzzle or a narrated script from free play."""

    @property
    def guide(self) -> Guide | None:
        """The text and buttons to show above the pages, if the mode has any."""

    @property
    def commands(self) -> Mapping[str, tuple[str, Callable[[], None]]]:
        """The summary and handler of each additional command, by name."""

    def take(self, line: str) -> StepResult | None:
        """Execute a step and return its result, if any. Raise `StoreError` if it is rejected."""

    def on_run_changed(self) -> None:
        """React to a step, an undo or a redo."""


class FreePlay:
    """The default mode, which allows every step and has no goal."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self.guide: Guide | None = None
        self.commands: Mapping[str, tuple[str, Callable[[], None]]] = {}

    def take(self, line: str) -> StepResult:
        """Execute a step. Raise `StoreError` if it is impossible."""
        return self._run.take(line)

    def on_run_changed(self) -> None:
        """Do nothing, because there is no goal to evaluate."""
