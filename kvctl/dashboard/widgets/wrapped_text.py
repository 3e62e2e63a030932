"""Lines of text, wrapped or cut; and text made safe to draw.

Keys, values, names and logs may contain any character. Some control the terminal, some break lines,
and some have an unknown width (`kvctl.text.width`). Every widget that shows text shows these
characters as codes: `steady_text`.
"""

from __future__ import annotations

from rich.text import Span, Text
from textual.widgets import Static

from kvctl.text.width import steady


def steady_text(line: Text) -> Text:
    """A line with codes for characters that cannot be drawn; the same object if there are none."""
    plain = line.plain
    shown = steady(plain)
    if shown == plain:
        return line
    # The form of a character depends only on the text before it, so each prefix can be converted.
    spans = [
        Span(len(steady(plain[: span.start])), len(steady(plain[: span.end])), span.style)
        for span in line.spans
    ]
    return Text(shown, line.style, end=line.end, spans=spans)


class WrappedText(Static):
    """Shows lines without markup. They break only where they are wrapped."""

    def __init__(self, *lines: str | Text, id: str | None = None) -> None:
        self._shown = _joined(lines)
        super().__init__(self._shown, id=id, markup=False)

    def show(self, *lines: str | Text, layout: bool = True) -> None:
        """Show these lines, if they are others. `layout` False: the height stays the same."""
        text = _joined(lines)
        if text != self._shown:
            self._shown = text
            self.update(text, layout=layout)

    @property
    def plain(self) -> str:
        """The text without styles."""
        return self._shown.plain


class TextPane(WrappedText):
    """Shows a line of text for each of its own. What is longer is cut."""

    DEFAULT_CSS = """
    TextPane { height: 1; background: $background; text-wrap: nowrap; text-overflow: ellipsis; }
    """

    def show(self, *lines: str | Text, layout: bool = False) -> None:
        """Show these lines, if they are others."""
        super().show(*lines, layout=layout)


def _joined(lines: tuple[str | Text, ...]) -> Text:
    texts = [Text(line) if isinstance(line, str) else line for line in lines]
    return Text("\n", end="").join(steady_text(line) for line in texts)
