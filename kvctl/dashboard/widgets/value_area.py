"""A text area that holds any text, whether or not a terminal can draw it.

Textual measures and splits the characters of its document, so the document cannot contain one of
uncertain width, or a line separator other than LF. Each such character is replaced with an
unassigned code point, its substitute, which is one cell wide and is drawn as a placeholder. The
value and the clipboard get the original characters back.
"""

import re
from dataclasses import replace

from rich.text import Span, Text
from textual.events import Paste
from textual.widgets import TextArea
from textual.widgets.text_area import Edit, EditResult

from kvctl.dashboard.pasting import pasted_text
from kvctl.dashboard.widgets.glyphs import WARN
from kvctl.dashboard.widgets.prompt import PLACEHOLDER, mask_undrawable
from kvctl.text.width import MARKS_MAX, stabilize_width

PLACEHOLDER_STYLE = f"underline {WARN}"
_FIRST_SUBSTITUTE = 0x40000
"""The start of Unicode's planes 4 to 13, which are unassigned."""
_LAYOUT = "\t\n"
"""The unprintable characters that Textual lays out itself."""


class ValueArea(TextArea):
    """An editor in which every typed or pasted character is literal, and takes one position."""

    def __init__(self, value: str) -> None:
        self._substitutes: dict[str, str] = {}
        self._originals: dict[int, str] = {}
        """The inverse of `_substitutes`, as a table for `str.translate`."""
        super().__init__(stabilize_width(value, self._substitute), id="edited", soft_wrap=True)

    @property
    def value(self) -> str:
        """The edited text."""
        return self.text.translate(self._originals)

    @property
    def selected_text(self) -> str:
        return super().selected_text.translate(self._originals)

    @property
    def has_placeholders(self) -> bool:
        return bool(self._originals) and self.value != self.text

    @property
    def hidden_character(self) -> str:
        """The character under the cursor if it is drawn as a placeholder, and otherwise ""."""
        row, column = self.cursor_location
        shown = self.document[row][column : column + 1]
        return self._originals.get(ord(shown), "") if shown else ""

    def _substitute(self, character: str) -> str:
        if character in _LAYOUT:
            return character
        if character not in self._substitutes:
            code = _FIRST_SUBSTITUTE + len(self._substitutes)
            self._substitutes[character], self._originals[code] = chr(code), character
        return self._substitutes[character]

    def on_paste(self, event: Paste) -> None:
        event.text = pasted_text(event)  # Textual calls the base class's handler next.

    def edit(self, edit: Edit) -> EditResult:
        """Apply an edit. The result has the original characters, because a cut copies them."""
        row, column = edit.top
        # A combining mark can be drawn only if it follows a letter.
        before = mask_undrawable(self.document[row][:column][-MARKS_MAX - 1 :])
        text = stabilize_width(before + edit.text, self._substitute)[len(before) :]
        result = super().edit(replace(edit, text=text))
        return replace(result, replaced_text=result.replaced_text.translate(self._originals))

    def _recompute_cursor_offset(self) -> None:
        """Tolerate a cursor beyond the end of the text.

        An undo or redo updates the scrollbar, and thus scrolls to the cursor, before it moves the
        cursor. See https://github.com/Textualize/textual/issues/6686.
        """
        location = self.clamp_visitable(self.cursor_location)
        self._cursor_offset = self.wrapped_document.location_to_offset(location)

    def get_line(self, line_index: int) -> Text:
        """Return a line to draw. An edit may also have left a combining mark without its letter."""
        line = self.document[line_index]
        masked = stabilize_width(line, lambda char: char if char in _LAYOUT else "\0")
        spans = [Span(*run.span(), PLACEHOLDER_STYLE) for run in re.finditer("\0+", masked)]
        return Text(masked.replace("\0", PLACEHOLDER), end="", no_wrap=True, spans=spans)
