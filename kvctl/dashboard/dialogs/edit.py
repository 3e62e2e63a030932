"""A dialog for editing a multi-line value, which saves exactly the characters that it was given."""

import unicodedata
from typing import ClassVar

from msgspec.structs import replace
from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Vertical

from kvctl.dashboard.exit_report import Draft
from kvctl.dashboard.screens import Dialog
from kvctl.dashboard.widgets.glyphs import DIM, WARN
from kvctl.dashboard.widgets.key_hints import key_hints
from kvctl.dashboard.widgets.prompt import PLACEHOLDER
from kvctl.dashboard.widgets.value_area import PLACEHOLDER_STYLE, ValueArea
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.text.escaping import escape_character
from kvctl.text.width import stabilize_width, truncate_middle

KEY_WIDTH_MAX = 48


class EditDialog(Dialog[str | None]):
    """The value editor. Its result is the edited text, or None if it was canceled."""

    DEFAULT_CSS = """
    EditDialog > Vertical { width: 90%; height: 80%; }
    EditDialog TextArea { height: 1fr; border: none; padding: 0; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape", "dismiss(None)", "cancel", priority=True),
        Binding("ctrl+s", "write", "write", priority=True),
    ]

    def __init__(self, draft: Draft, *, is_resumed: bool) -> None:
        super().__init__()
        self._initial, key = draft, draft.key
        self._title = f"Edit the value of {truncate_middle(stabilize_width(key), KEY_WIDTH_MAX)}"
        if is_resumed:
            self._title += " (unsaved edit)"
        self._keys = [("ctrl+s", "save"), ("escape", "discard" if is_resumed else "cancel")]
        self._area = ValueArea(draft.text)

    @property
    def draft(self) -> Draft:
        """The contents as typed, also once the dialog has closed."""
        return replace(self._initial, text=self._area.value)

    def compose(self) -> ComposeResult:
        with Vertical():
            yield WrappedText(self._title)
            yield self._area
            yield WrappedText(id="placeholder-note")
            yield from self.extra_fields()
            yield WrappedText(key_hints(*self._keys), id="ways-out")

    def extra_fields(self) -> ComposeResult:
        """Return the widgets to show below the value."""
        return ()

    def on_mount(self) -> None:
        self._area.focus()
        self.on_text_area_selection_changed()

    def on_text_area_changed(self) -> None:
        self.withdraw_warning()
        self.on_text_area_selection_changed()

    def on_text_area_selection_changed(self) -> None:
        """Explain the placeholders, and name the character under the cursor if it has one."""
        meaning = "stands for a character that cannot be drawn, but is saved as is"
        if hidden := self._area.hidden_character:
            meaning = f"stands for {escape_character(hidden)} {unicodedata.name(hidden, '')}"
        note = self.query_one("#placeholder-note", WrappedText)
        note.display = self._area.has_placeholders
        note.show(Text.assemble((PLACEHOLDER, PLACEHOLDER_STYLE), (f" {meaning}", DIM)))

    def protect_draft(self) -> bool:
        self.show_warning("no text is selected to copy; press Escape to discard the edit")
        return True

    def show_warning(self, message: str) -> None:
        self.query_one("#ways-out", WrappedText).show(Text(message, WARN), key_hints(*self._keys))

    def withdraw_warning(self) -> None:
        self.query_one("#ways-out", WrappedText).show(key_hints(*self._keys))

    def action_write(self) -> None:
        self.dismiss(self._area.value)
