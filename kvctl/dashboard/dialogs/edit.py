r"""A dialog to edit a value of several lines.

A value that is saved without edits is the same to the last byte. An editor holds lines of
printable characters, with `\n` between them. A text with other characters, such as `\r`, a form
feed, U+2028, escape sequences or emoji of uncertain width, is edited in a written form: these
characters as codes, and a backslash as two. All other texts are edited as they are.

    a\r\n     ↔  a\r          (the backslash and the r are characters that can be edited)
    b\f       ↔  b\x0c
    c:\temp   ↔  c:\\temp     only if another character of the text needs a code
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
from kvctl.dashboard.widgets.key_names import linked
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.text.width import cut_middle, steady

KEY_WIDTH_MAX = 48
WAYS_OUT = linked(("ctrl+s", "save"), ("escape", "cancel"))
IN_CODES = r"Special characters are escaped, as in \r or \x1b. Type \\ for a backslash."


_ESCAPE = re.compile(
    r"((?:\\x[0-9a-fA-F]{2})+)|\\(?:([\\tnr])|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|)"
)
_NAMED = {"\\": "\\", "t": "\t", "n": "\n", "r": "\r"}


class WrittenFormError(Exception):
    """A backslash does not begin a code. The message says which."""


def needs_written_form(text: str) -> bool:
    """Whether an editor cannot hold the text as it is. It can hold tabs."""
    lines = text.replace("\t", " ").split("\n")
    return any(steady(line) != line for line in lines)


def written(text: str) -> str:
    """The written form of a text. Line feeds separate its lines."""
    return "\n".join(steady(line.replace("\\", "\\\\")) for line in text.split("\n"))


def meant(form: str) -> str:
    """The text that a written form stands for. Raises `WrittenFormError`."""
    return _ESCAPE.sub(_character, form)


def _character(match: re.Match[str]) -> str:
    in_bytes, name, *codes = match.groups()
    if name:
        return _NAMED[name]
    try:
        if in_bytes:
            # Each `\x` is one byte of the text in UTF-8, so a character may take several.
            return bytes.fromhex(in_bytes.replace("\\x", "")).decode("utf-8")
        character = chr(int(next(code for code in codes if code), 16))
        character.encode("utf-8")
    except (StopIteration, ValueError, OverflowError) as error:
        after = match.string[match.start() : match.start() + 6].split("\n", 1)[0]
        raise WrittenFormError(
            f"invalid escape sequence {after}; type \\\\ for a backslash"
        ) from error
    return character


class SteadyTextArea(TextArea):
    """Refuses characters that it cannot hold."""

    class Refused(Message):
        """Typed or pasted text was refused."""

    def __init__(self, text: str) -> None:
        self.in_codes = needs_written_form(text)
        """Whether it shows the written form."""
        super().__init__(written(text) if self.in_codes else text, id="edited", soft_wrap=True)

    @property
    def meant(self) -> str:
        """The edited text. Raises `WrittenFormError`."""
        return meant(self.text) if self.in_codes else self.text

    def edit(self, edit: Edit) -> EditResult:
        """Handles all typed and pasted text."""
        # Terminals paste line ends as carriage returns.
        text = edit.text.replace("\r\n", "\n").replace("\r", "\n")
        if needs_written_form(text):
            if not self.in_codes:
                self.post_message(self.Refused())
                return EditResult(self.selection.end, "")
            text = "\n".join(map(steady, text.split("\n")))
        return super().edit(replace(edit, text=text))


class EditDialog(Dialog[str | None]):
    """Returns the text; None if cancelled."""

    DEFAULT_CSS = """
    EditDialog > Vertical { width: 90%; height: 80%; }
    EditDialog TextArea { height: 1fr; border: none; padding: 0; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape", "dismiss(None)", "cancel", priority=True),
        Binding("ctrl+s", "write", "write", priority=True),
    ]

    def __init__(self, key: str, text: str) -> None:
        super().__init__()
        self._title = f"Edit the value of {cut_middle(steady(key), KEY_WIDTH_MAX)}"
        self._area = SteadyTextArea(text)

    def compose(self) -> ComposeResult:
        with Vertical():
            yield WrappedText(self._title, *([IN_CODES] if self._area.in_codes else []))
            yield self._area
            yield WrappedText(WAYS_OUT, id="ways-out")

    def on_mount(self) -> None:
        self._area.focus()

    def on_steady_text_area_refused(self) -> None:
        """Say why the text was refused."""
        self._tell("cannot insert text that contains control or other special characters")

    def _tell(self, sentence: str) -> None:
        self.query_one("#ways-out", WrappedText).show(Text(sentence, WARN), WAYS_OUT)

    def action_write(self) -> None:
        """Return the text, if it is valid."""
        try:
            text = self._area.meant
        except WrittenFormError as error:
            self._tell(str(error))
        else:
            self.dismiss(text)
