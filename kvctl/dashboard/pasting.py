"""The recovery of pasted text from a terminal's input.

A terminal brackets a paste with two escape sequences. Between them, Textual drops NUL, and takes
whatever follows ESC for key presses, so a line of colored output could run key bindings. These two
characters therefore pass through Textual as lone surrogates, which no decoded input contains.
"""

import re
from collections.abc import Iterator

from textual.events import Paste

PASTE_START, PASTE_END = "\x1b[200~", "\x1b[201~"
_CONTROLS, _SUBSTITUTES = "\0\x1b", "\ud800\ud81b"
_INCOMPLETE_END = re.compile(rb"(?:\x1b(?:\[(?:2|20|201)?)?)?\Z")


class PasteSplitter:
    """Finds the pasted bytes in a stream whose chunks can end anywhere."""

    def __init__(self) -> None:
        self._is_pasting = False
        self._possible_start = b""
        """The last bytes of typed input. They are not held back, because Escape must not wait."""
        self._possible_end = b""

    def split(self, data: bytes) -> Iterator[tuple[bytes, bool]]:
        """Yield each part of a chunk, and whether it is pasted text. The brackets are not."""
        while data:
            if self._is_pasting:
                text, bracket, data = (self._possible_end + data).partition(PASTE_END.encode())
                incomplete = None if bracket else _INCOMPLETE_END.search(text)
                self._possible_end = incomplete[0] if incomplete else b""
                yield text.removesuffix(self._possible_end), True
                yield bracket, False
            else:
                seen = self._possible_start
                keys, bracket, data = (seen + data).partition(PASTE_START.encode())
                self._possible_start = b"" if bracket else keys[-len(PASTE_START) :]
                yield (keys + bracket).removeprefix(seen), False
            self._is_pasting ^= bool(bracket)


def hide_controls(text: str) -> str:
    """Return pasted text in a form that Textual's parser leaves alone."""
    return text.translate(str.maketrans(_CONTROLS, _SUBSTITUTES))


def pasted_text(event: Paste) -> str:
    """Return the text of a paste with LF line endings. Terminals send carriage returns instead."""
    text = event.text.translate(str.maketrans(_SUBSTITUTES, _CONTROLS))
    return text.replace("\r\n", "\n").replace("\r", "\n")
