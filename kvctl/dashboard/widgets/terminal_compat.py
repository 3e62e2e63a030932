"""Output filters for terminals that support only 16 colors or only ASCII.

A 16-color terminal may have a dark or a light background, and the dashboard cannot detect which.
Yellow is unreadable on white, and so is blue on black. Everything is therefore drawn on an explicit
background.
"""

from functools import lru_cache

from rich.cells import cell_len
from rich.color import Color as TerminalColor
from rich.segment import Segment
from rich.style import Style
from textual.color import Color
from textual.filter import LineFilter

from kvctl.text.ascii_symbols import ASCII_SYMBOLS


class BackgroundFilter(LineFilter):
    """A filter that replaces the terminal's default colors with the given ones."""

    def __init__(self, foreground: str = "white", background: str = "black") -> None:
        super().__init__()
        self._colors = TerminalColor.parse(foreground), TerminalColor.parse(background)

    def apply(self, segments: list[Segment], background: Color) -> list[Segment]:
        """Return the segments with explicit colors."""
        return [
            Segment(text, _with_colors(style or Style.null(), *self._colors))
            for text, style, _ in segments
        ]


class AsciiFilter(LineFilter):
    """A filter that replaces symbols and box-drawing characters with ASCII.

    Any other character that `encoding` lacks becomes a question mark in each of its cells.
    """

    def __init__(self, encoding: str = "utf-8") -> None:
        super().__init__()
        self._encoding = encoding

    def apply(self, segments: list[Segment], background: Color) -> list[Segment]:
        """Return the segments in ASCII, with their widths unchanged."""
        return [segment._replace(text=self._convert(segment.text)) for segment in segments]

    def _convert(self, text: str) -> str:
        text = text.translate(ASCII_SYMBOLS)
        if text.isascii():
            return text
        return "".join(
            char if char.encode(self._encoding, "ignore") else "?" * cell_len(char) for char in text
        )


@lru_cache(maxsize=4096)
def _with_colors(style: Style, color: TerminalColor, background: TerminalColor) -> Style:
    return style + Style(
        color=color if style.color is None or style.color.is_default else None,
        bgcolor=background if style.bgcolor is None or style.bgcolor.is_default else None,
    )
