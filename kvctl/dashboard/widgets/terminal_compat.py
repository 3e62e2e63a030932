"""Output filters for terminals that support only 16 colors or only ASCII.

A 16-color terminal may have a dark or a light background, and the dashboard cannot detect which.
Yellow is unreadable on white, and so is blue on black. Everything is therefore drawn on an explicit
black background, and dark blue is replaced by bright blue.
"""

from __future__ import annotations

from functools import lru_cache

from rich.cells import cell_len
from rich.color import Color as TerminalColor
from rich.segment import Segment
from rich.style import Style
from textual.color import Color
from textual.filter import LineFilter

_BLACK, _WHITE = TerminalColor.parse("black"), TerminalColor.parse("white")
_BLUE, _BRIGHT_BLUE = 4, TerminalColor.parse("bright_blue")
_ASCII = str.maketrans(
    {
        **dict(zip("●◐○‖╳·→›✓✗…│─━█░◆◇╌┼▲▼≠", "*~o=x.>>+x~|-=#.@o-+^v#", strict=True)),
        **dict(zip("◄►◁▷═", "<><>=", strict=True)),
        **dict(zip("▁▂▃▄▅▆▇", "_.-~=+*", strict=True)),
        **dict.fromkeys("╭╮╰╯┌┐└┘┬┴├┤", "+"),
        **dict.fromkeys("▊▎▌▐▕▏", "|"),
        **dict.fromkeys("▔▀", "-"),
        "\N{MULTIPLICATION SIGN}": "x",
        **dict.fromkeys(map(chr, range(0x2800, 0x2900)), "."),  # lines inside the ring
    }
)
"""ASCII look-alikes for the characters that the dashboard and Textual draw."""


class BlackBackgroundFilter(LineFilter):
    """A filter that replaces the terminal's default colors with white on black."""

    def apply(self, segments: list[Segment], background: Color) -> list[Segment]:
        """Return the segments with readable colors."""
        return [Segment(text, _on_black(style or Style.null())) for text, style, _ in segments]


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
        text = text.translate(_ASCII)
        if text.isascii():
            return text
        return "".join(
            char if char.encode(self._encoding, "ignore") else "?" * cell_len(char) for char in text
        )


@lru_cache(maxsize=4096)
def _on_black(style: Style) -> Style:
    color, background = style.color, style.bgcolor
    if color is None or color.is_default:
        color = _WHITE
    elif color.number == _BLUE:
        color = _BRIGHT_BLUE
    if background is None or background.is_default:
        background = _BLACK
    return style + Style(color=color, bgcolor=background)
