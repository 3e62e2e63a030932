"""A parser for a terminal's input that no escape sequence can crash."""

from textual._xterm_parser import XTermParser
from textual.events import Key
from textual.keys import Keys
from textual.message import Message


class InputParser(XTermParser):
    """A parser that ignores the keys and mouse reports whose numbers Textual cannot interpret.

    Their characters must not arrive as keys either, because those would trigger bindings.
    """

    def _parse_extended_key(self, sequence: str) -> list[Key] | None:  # type: ignore[override]
        try:
            keys = super()._parse_extended_key(sequence)
            for key in keys or ():
                (key.character or "").encode()  # A lone surrogate could not be drawn.
        except ValueError, OverflowError:
            return [Key(Keys.Ignore, sequence)]
        return keys

    def parse_mouse_code(self, code: str) -> Message | None:
        try:
            return super().parse_mouse_code(code)
        except ZeroDivisionError:  # The terminal has reported a size of zero pixels.
            return None
