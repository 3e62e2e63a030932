"""Text with terminal escapes, line breaks or surprising widths, and a check of rendered lines."""

from wcwidth import wcswidth

from kvctl.text.width import stabilize_width

FAMILY = "fam\U0001f468\u200d\U0001f469\u200d\U0001f467"
CLEAR_SCREEN = "a\x1b[2J\x1b]0;pwned\a"
KEYS = (
    CLEAR_SCREEN,
    "line1\nline2",
    "rtl\u202eabc",
    "x[/]",
    "cart[red]",
    FAMILY,
    "flag\U0001f1e9\U0001f1ea",
    "heart\u2764\ufe0f",
    "\u0301mark",
    "tab\tnel\x85csi\x9b31m",
    "it's $(id)",
    "购物车" * 12,
    "-dash",
)


def misrendered_lines(lines: list[str], width: int) -> list[str]:
    """Return the lines that a terminal would not display as they were laid out."""
    return [line for line in lines if stabilize_width(line) != line or wcswidth(line) > width]
