"""What is drawn on terminals that have only 16 colours, or only ASCII characters.

The ground of the first may be dark or light, and nobody can ask. Yellow cannot be read on white,
nor blue on black. So everything has a black ground of its own, and dark blue becomes bright blue.
"""

from __future__ import annotations

from functools import lru_cache

from rich.color import Color as TerminalColor
from rich.segment import Segment
from rich.style import Style
from textual.color import Color
from textual.filter import LineFilter

_BLACK, _WHITE = TerminalColor.parse("black"), TerminalColor.parse("white")
_BLUE, _BRIGHT_BLUE = 4, TerminalColor.parse("bright_blue")
_ASCII = str.maketrans(
    {
        **dict(zip("●◐○‖╳·→›✓✗…│─━█░◆◇╌┼▲▼", "*~o=x.>>+x~|-=#.@o-+^v", strict=True)),
        **dict(zip("▁▂▃▄▅▆▇", "_.-~=+*", strict=True)),
        **dict.fromkeys("╭╮╰╯┌┐└┘", "+"),
        **dict.fromkeys("▊▎▌▐▕▏", "|"),
        **dict.fromkeys("▔▀", "-"),
        **dict.fromkeys(map(chr, range(0x2800, 0x2900)), "."),  # lines inside the ring
    }
)
"""What is drawn here or by Textual → a character that looks like it."""


class OnBlack(LineFilter):
    """Replaces the terminal's default colours by white on black."""

    def apply(self, segments: list[Segment], background: Color) -> list[Segment]:
        """The same texts in colours that can be read."""
        return [Segment(text, _on_black(style or Style.null())) for text, style, _ in segments]


class InAscii(LineFilter):
    """Replaces signs and lines by ASCII characters."""

    def apply(self, segments: list[Segment], background: Color) -> list[Segment]:
        """The same segments, each as wide as before."""
        return [segment._replace(text=segment.text.translate(_ASCII)) for segment in segments]


@lru_cache(maxsize=4096)
def _on_black(style: Style) -> Style:
    color, ground = style.color, style.bgcolor
    if color is None or color.is_default:
        color = _WHITE
    elif color.number == _BLUE:
        color = _BRIGHT_BLUE
    if ground is None or ground.is_default:
        ground = _BLACK
    return style + Style(color=color, bgcolor=ground)
