r"""A dialog for editing a multi-line value.

A value that is saved without edits is preserved byte for byte. The editor can hold only lines of
printable characters separated by `\n`. Text with other characters, such as `\r`, form feeds,
U+2028, terminal escape sequences or emoji of ambiguous width, is edited in escaped form: those
characters become escape codes, and backslashes are doubled. All other text is edited as is.

    a\r\n     ↔  a\r          (the backslash and the r are ordinary editable characters)
    b\f       ↔  b\x0c
    c:\temp   ↔  c:\\temp     only if some other character in the text needs escaping
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import ClassVar

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Vertical
from textual.message import Message
from textual.widgets import TextArea
from textual.widgets.text_area import Edit, EditResult

from kvctl.dashboard.screens import Dialog
from kvctl.dashboard.widgets.glyphs import WARN
from kvctl.dashboard.widgets.key_hints import key_hints
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.text.width import stabilize_width, truncate_middle

KEY_WIDTH_MAX = 48
KEY_HINTS = key_hints(("ctrl+s", "save"), ("escape", "cancel"))
ESCAPING_NOTE = r"Special characters are escaped, as in \r or \x1b. Type \\ for a backslash."


_ESCAPE = re.compile(
    r"((?:\\x[0-9a-fA-F]{2})+)|\\(?:([\\tnr])|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|)"
)
_NAMED = {"\\": "\\", "t": "\t", "n": "\n", "r": "\r"}


class WrittenFormError(Exception):
    """A backslash does not start a valid escape sequence."""


def needs_escaping(text: str) -> bool:
    """Return True if the editor cannot hold `text` unescaped. Tabs do not need escaping."""
    lines = text.replace("\t", " ").split("\n")
    return any(stabilize_width(line) != line for line in lines)


def escape_text(text: str) -> str:
    """Return the escaped form of `text`, keeping newlines as line breaks."""
    return "\n".join(stabilize_width(line.replace("\\", "\\\\")) for line in text.split("\n"))


def unescape_text(escaped: str) -> str:
    """Decode escaped text. Raise `WrittenFormError` for an invalid escape sequence."""
    return _ESCAPE.sub(_decode_escape, escaped)


def _decode_escape(match: re.Match[str]) -> str:
    byte_escapes, name, *codes = match.groups()
    if name:
        return _NAMED[name]
    try:
        if byte_escapes:
            # Each `\x` is one UTF-8 byte, so a single character may take several.
            return bytes.fromhex(byte_escapes.replace("\\x", "")).decode("utf-8")
        character = chr(int(next(code for code in codes if code), 16))
        character.encode("utf-8")
    except (StopIteration, ValueError, OverflowError) as error:
        excerpt = match.string[match.start() : match.start() + 6].split("\n", 1)[0]
        raise WrittenFormError(
            f"invalid escape sequence {excerpt}; type \\\\ for a backslash"
        ) from error
    return character


class SteadyTextArea(TextArea):
    """A text area that escapes or rejects the characters that it cannot display."""

    class Refused(Message):
        """A message posted when typed or pasted text is rejected."""

    def __init__(self, text: str) -> None:
        self.is_escaped = needs_escaping(text)
        """Whether the text is shown in escaped form."""
        super().__init__(
            escape_text(text) if self.is_escaped else text, id="edited", soft_wrap=True
        )

    @property
    def unescaped_text(self) -> str:
        """The edited value. Reading it raises `WrittenFormError` if an escape is invalid."""
        return unescape_text(self.text) if self.is_escaped else self.text

    def edit(self, edit: Edit) -> EditResult:
        """Apply an edit, escaping or rejecting special characters in the inserted text."""
        # Terminals paste line endings as carriage returns.
        text = edit.text.replace("\r\n", "\n").replace("\r", "\n")
        if needs_escaping(text):
            if not self.is_escaped:
                self.post_message(self.Refused())
                return EditResult(self.selection.end, "")
            text = "\n".join(map(stabilize_width, text.split("\n")))
        return super().edit(replace(edit, text=text))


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
    HINTS = KEY_HINTS

    def __init__(self, key: str, text: str) -> None:
        super().__init__()
        self._title = f"Edit the value of {truncate_middle(stabilize_width(key), KEY_WIDTH_MAX)}"
        self._area = SteadyTextArea(text)

    def compose(self) -> ComposeResult:
        with Vertical():
            yield WrappedText(self._title, *([ESCAPING_NOTE] if self._area.is_escaped else []))
            yield self._area
            yield from self.extra_fields()
            yield WrappedText(self.HINTS, id="ways-out")

    def extra_fields(self) -> ComposeResult:
        """Return the widgets to show below the value."""
        return ()

    def on_mount(self) -> None:
        self._area.focus()

    def on_steady_text_area_refused(self) -> None:
        """Explain why the input was rejected."""
        self.show_warning("cannot insert text that contains non-printable characters")

    def protect_draft(self) -> bool:
        self.show_warning("no text is selected to copy; press Escape to discard the edit")
        return True

    def show_warning(self, message: str) -> None:
        self.query_one("#ways-out", WrappedText).show(Text(message, WARN), self.HINTS)

    def action_write(self) -> None:
        """Close the dialog with the edited text, or show an error if an escape is invalid."""
        try:
            text = self._area.unescaped_text
        except WrittenFormError as error:
            self.show_warning(str(error))
        else:
            self.dismiss(text)
