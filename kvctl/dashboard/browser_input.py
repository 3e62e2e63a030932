"""The parser for the input of xterm.js, the terminal in a browser.

Unlike a terminal's stream of bytes, this input arrives in messages. Each one is a whole key, mouse
report or paste, or the text that an input method has composed.
"""

from collections.abc import Iterable

from textual.events import Key, Paste
from textual.message import Message

from kvctl.dashboard.input_parser import InputParser
from kvctl.dashboard.pasting import PASTE_END, PASTE_START

_ESCAPE = "\x1b"


class BrowserInputParser(InputParser):
    """A parser that must be fed one message at a time."""

    def feed(self, data: str) -> Iterable[Message]:
        """Return the events of one message."""
        if data == _ESCAPE:  # The base class would join it with the next key.
            return [Key("escape", data)]
        if data.startswith(PASTE_START):  # The base class would take an ESC in the text for a key.
            return [Paste(data.removeprefix(PASTE_START).removesuffix(PASTE_END))]
        if len(data) > 1 and _ESCAPE not in data and ("\n" in data or "\t" in data):
            return [Paste(data)]  # As keys, these two characters would not be text.
        return super().feed(data)
