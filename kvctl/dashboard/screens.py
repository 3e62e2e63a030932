"""Screens: the one that the pages are on, and the base of the dialogs above it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar, TypeVar

from textual.await_complete import AwaitComplete
from textual.binding import Binding, BindingType
from textual.containers import VerticalScroll
from textual.geometry import Size
from textual.screen import ModalScreen, Screen

WIDE_WIDTH, VAST_WIDTH = 100, 150
"""From these widths in columns, screens have the classes `-wide` and `-vast`."""
WIDTHS = [(0, "-tiny"), (72, "-narrow"), (WIDE_WIDTH, "-wide"), (VAST_WIDTH, "-vast")]
HEIGHTS = [(0, "-low"), (16, "-high"), (50, "-tall")]

Answer = TypeVar("Answer")


class MainScreen(Screen[None]):
    """The screen of the pages.

    It has the classes of its size from the start. Textual adds them only after the first layout,
    and then lays out and draws everything again. For the same reason the page chooses the focus.
    """

    AUTO_FOCUS = ""

    def __init__(self, size: Size) -> None:
        classes = (_class_of(size.width, WIDTHS), _class_of(size.height, HEIGHTS))
        super().__init__(id="_default", classes=" ".join(classes))


class Dialog(ModalScreen[Answer]):
    """A screen above the pages, which returns an answer."""

    DEFAULT_CSS = """
    Dialog { align: center middle; }
    Dialog > Vertical, Dialog > VerticalScroll {
        width: 76; max-width: 96%; height: auto; max-height: 90%;
        border: solid $primary; background: $surface; padding: 0 1;
    }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("j", "scroll(1)", "down", show=False),
        Binding("k", "scroll(-1)", "up", show=False),
    ]
    yields_to: ClassVar[frozenset[str]] = frozenset({"command", "filter"})
    """The application's actions that close it and open their field, because text follows these
    keys. Without that, the text would press keys here, and then on the page."""

    def dismiss(self, result: Answer | None = None) -> AwaitComplete:
        """Only the first answer counts: keys that come in a row may give a second one."""
        return super().dismiss(result) if self.is_active else AwaitComplete()

    def renew(self) -> None:
        """The page behind it was painted."""

    def action_scroll(self, by: int) -> None:
        """Move its text as the arrow keys do."""
        for pane in self.query(VerticalScroll):
            pane.scroll_relative(y=by, animate=False)


def _class_of(length: int, classes: Iterable[tuple[int, str]]) -> str:
    return max(one for one in classes if one[0] <= length)[1]
