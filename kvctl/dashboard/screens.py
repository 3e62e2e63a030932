"""The main screen, which holds the pages, the command palette, and the base class of dialogs."""

from collections.abc import Iterable
from typing import ClassVar

from textual.app import App
from textual.await_complete import AwaitComplete
from textual.binding import Binding, BindingType
from textual.command import CommandPalette
from textual.containers import VerticalScroll
from textual.geometry import Size
from textual.screen import ModalScreen, Screen
from textual.widgets import Input

from kvctl.dashboard.model.overview_layout import HIGH_HEIGHT, TALL_HEIGHT, VAST_WIDTH, WIDE_WIDTH

WIDTHS = [(0, "-tiny"), (72, "-narrow"), (WIDE_WIDTH, "-wide"), (VAST_WIDTH, "-vast")]
HEIGHTS = [(0, "-low"), (HIGH_HEIGHT, "-high"), (TALL_HEIGHT, "-tall")]
"""The CSS class for each minimum width and height."""


class MainScreen(Screen[None]):
    """The screen that holds the pages.

    The size classes are set up front, because Textual would add them only after the first layout
    and then lay out and draw everything again. Auto-focus is disabled for the same reason, and the
    page sets the focus.
    """

    AUTO_FOCUS = ""

    def __init__(self, size: Size) -> None:
        classes = (_size_class(size.width, WIDTHS), _size_class(size.height, HEIGHTS))
        super().__init__(classes=" ".join(classes))


class Palette(CommandPalette):
    """The command palette. Its field cannot escape text, and its entries need only ASCII."""

    def __init__(self) -> None:
        super().__init__(placeholder="search pages and commands")

    def on_mount(self) -> None:
        self.query_one(Input).restrict = "[ -~]*"


class Dialog[DialogResult](ModalScreen[DialogResult]):
    """A modal screen above the pages, which is dismissed with a result."""

    DEFAULT_CSS = """
    Dialog { align: center middle; }
    Dialog > Vertical, Dialog > VerticalScroll {
        width: 76; max-width: 96%; height: auto; max-height: 90%;
        border: solid $primary; background: $surface; padding: 0 1;
        border-title-color: $text; border-subtitle-color: $text;
    }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("j", "scroll(1)", "down", show=False),
        Binding("k", "scroll(-1)", "up", show=False),
    ]
    yields_to: ClassVar[frozenset[str]] = frozenset({"command", "filter"})
    """The application actions that close this dialog and open the prompt.

    Their keys are followed by typed text, which would otherwise trigger bindings in the dialog and
    then on the page.
    """

    def dismiss(self, result: DialogResult | None = None) -> AwaitComplete:
        """Close the dialog, ignoring any repeated dismissal caused by a burst of keys."""
        return super().dismiss(result) if self.is_active else AwaitComplete()

    def update_content(self) -> None:
        """Update the dialog after the page behind it was painted."""

    async def wait_until_ready(self) -> None:
        """Wait for any work that decides which screen receives the next key."""

    def copy_marked_rows(self) -> bool:
        """Copy the rows that the user has dragged over. Return False to leave that to the app."""
        return False

    def protect_draft(self) -> bool:
        """Return True and tell the user how to leave, if quitting would discard typed text."""
        return False

    def action_scroll(self, by: int) -> None:
        """Scroll the dialog's text, as the arrow keys do."""
        for pane in self.query(VerticalScroll):
            pane.scroll_relative(y=by, animate=False)


def is_typing(app: App[None]) -> bool:
    """Return whether a text field has the focus."""
    # `Input` and `TextArea` share this attribute, but have no text-specific base class.
    return hasattr(app.focused, "selected_text")


def _size_class(length: int, classes: Iterable[tuple[int, str]]) -> str:
    return max(entry for entry in classes if entry[0] <= length)[1]
