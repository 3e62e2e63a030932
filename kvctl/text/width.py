r"""Measurement and truncation of text in terminal cells.

A program that draws on a terminal must know how many cells its text occupies. Most characters have
the same width everywhere, but ZWJ emoji sequences, flags, variation selectors, skin tones and
spacing marks depend on the terminal and its Unicode version. An error of one cell shifts the rest
of the row and leaves artifacts that the next frame does not overwrite. `stabilize_width` therefore
escapes these characters, as `escape_unprintable` does for control characters. Its result, called
width-stable text, is exactly `cell_width` cells wide:

    cart:🛒 中文      unchanged: 5 + 2 + 1 + 4 cells
    \U0001f1e9...    a flag is escaped: terminals may draw its two letters as one glyph or two
    e\u0301          a mark after a letter shares the letter's cell; a leading mark is escaped
                     because it would combine with whatever is to its left

Except for `clip`, the other functions in this module expect width-stable text. They never separate
a combining mark from its base character.

The widths come from Rich, which also lays out the dashboard.
"""

import unicodedata
from collections.abc import Callable
from functools import lru_cache

from kvctl.text.escaping import escape_character

MARKS_MAX = 3
"""The maximum number of combining marks per letter. More would spill into adjacent rows."""
_UNSTABLE_RANGES = (
    (0x034F, 0x034F),  # combining grapheme joiner
    (0x115F, 0x115F),  # Hangul fillers
    (0x1160, 0x1160),
    (0x17B4, 0x17B5),  # invisible Khmer vowels
    (0x180B, 0x180F),  # Mongolian variation selectors
    (0x2630, 0x2637),  # trigrams and similar symbols: two cells since Unicode 16, one before
    (0x268A, 0x268F),
    (0x3164, 0x3164),
    (0x3248, 0x324F),  # circled numbers, of ambiguous width
    (0x4DC0, 0x4DFF),
    (0xFE00, 0xFE0F),  # variation selectors
    (0xFFA0, 0xFFA0),  # another Hangul filler
    (0x1171E, 0x1171E),  # a mark that earlier Unicode versions classify as spacing
    (0x1D300, 0x1D376),
    (0x1F1E6, 0x1F1FF),  # regional indicators, which pair up to form flags
    (0x1F3FB, 0x1F3FF),  # skin tones
    (0xE0100, 0xE01EF),
)


def stabilize_width(text: str, escape: Callable[[str], str] = escape_character) -> str:
    """Escape the characters that are unprintable or whose width depends on the terminal.

    With the default `escape`, the result is a single line, and this function is idempotent.
    """
    if text.isascii() and text.isprintable():
        return text
    parts = []
    marks = MARKS_MAX
    for character in text:
        cells = _character_width(character)
        if cells == 0:
            marks += 1
            is_stable = marks <= MARKS_MAX
        else:
            is_stable = cells is not None
            marks = 0 if is_stable and character.isalnum() else MARKS_MAX
        parts.append(character if is_stable else escape(character))
    return "".join(parts)


def cell_width(text: str) -> int:
    """Return the number of terminal cells that width-stable text occupies."""
    if text.isascii():
        return len(text)
    from rich.cells import cell_len  # noqa: PLC0415 - ASCII output must not load Rich

    return cell_len(text)


def truncate(text: str, width: int, mark: str = "~") -> str:
    """Truncate width-stable text to at most `width` cells, ending in `mark` if it was cut."""
    if cell_width(text) <= width:
        return text
    return _take_cells(text, width - cell_width(mark)) + mark if width > 0 else ""


def truncate_middle(text: str, width: int, mark: str = "~") -> str:
    """Shorten width-stable text to at most `width` cells by replacing its middle with `mark`.

    This suits keys, which tend to differ at the end.
    """
    if cell_width(text) <= width:
        return text
    available = width - cell_width(mark)
    if available <= 0:
        return mark if width > 0 else ""
    head = _take_cells(text, available // 2)
    return head + mark + _take_cells(text, available - cell_width(head), from_end=True)


def clip(text: str, width: int = 20) -> str:
    """Escape `text` and shorten it to `width` cells with an ellipsis."""
    return truncate_middle(stabilize_width(text), width)


def fit_to_width(text: str, width: int, *, right: bool = False) -> str:
    """Truncate or pad width-stable text to exactly `width` cells."""
    truncated = truncate(text, width)
    padding = " " * (width - cell_width(truncated))
    return padding + truncated if right else truncated + padding


def split_by_width(text: str, width: int) -> list[str]:
    """Split width-stable text into one or more pieces of at most `width` cells.

    A character that is wider than `width` gets its own piece.
    """
    pieces, piece, used = [], "", 0
    for cluster, cells in _clusters(text):
        if piece and used + cells > width:
            pieces.append(piece)
            piece, used = "", 0
        piece, used = piece + cluster, used + cells
    return [*pieces, piece]


def _take_cells(text: str, width: int, *, from_end: bool = False) -> str:
    """Return the longest prefix (or suffix, with `from_end`) that fits in `width` cells."""
    step = -1 if from_end else 1
    taken = []
    for cluster, cells in _clusters(text)[::step]:
        width -= cells
        if width < 0:
            break
        taken.append(cluster)
    return "".join(taken[::step])


def _clusters(text: str) -> list[tuple[str, int]]:
    """Group each character with its combining marks, and return each group with its width."""
    clusters: list[tuple[str, int]] = []
    for character in text:
        cells = _character_width(character) or 0
        if clusters and not cells:
            before, width = clusters[-1]
            clusters[-1] = (before + character, width)
        else:
            clusters.append((character, cells))
    return clusters


@lru_cache(maxsize=4096)
def _character_width(character: str) -> int | None:
    """Return a character's width: 0 if it is combining, or None if terminals disagree."""
    if not character.isprintable():
        return None
    code = ord(character)
    is_listed = any(first <= code <= last for first, last in _UNSTABLE_RANGES)
    if is_listed or unicodedata.category(character) == "Mc":
        return None
    return cell_width(character)
