"""Division of a drawn table's lines into cells, at their bars or else by position.

A position depends on how the tool that drew the table measures text. sqlite3 and sqlcmd count
characters, psql gives each code point a width, and terminal libraries also join vowel signs and
skin tones to their base. Unless the table is known to come from psql, a line is cut with every
measure, and the cut that lines up best with the rule wins. A tie between different cuts is no fit.
"""

import re
import unicodedata
from collections.abc import Callable
from functools import partial
from itertools import pairwise

from kvctl.text.width import cell_width

BARS = "|│║┃"
JUNCTIONS = "+┌┬┐├┼┤└┴┘╒╤╕╞╪╡╘╧╛╔╦╗╠╬╣╚╩╝┏┳┓┡╇┩╭╮╰╯"
PADDING = " \u00a0"
"""A table that was copied from a web page can be padded with non-breaking spaces."""
STROKE = re.compile(r":?[-=─═━]+:?")
BAR = re.compile(f"[{BARS}]")
EDGE = re.compile(f"[{BARS}{JUNCTIONS}]")
_UNESCAPED_BAR = re.compile(r"(?<!\\)\|")
_POSITION_CHARS_MAX = 32
"""The limit on a character and its combining marks, which keeps `_by_position` linear."""

_Measure = Callable[[str], int]
"""A function that returns the width of a character."""


def _psql_width(zero_width: tuple[str, ...], character: str) -> int:
    if unicodedata.category(character) in zero_width:
        return 0
    return 2 if unicodedata.east_asian_width(character) in "WF" else 1


_PSQL_MEASURES = (partial(_psql_width, ("Mn", "Me")), partial(_psql_width, ("Mn", "Me", "Cf")))
"""A format character, such as a zero-width joiner, has no width from PostgreSQL 16 on."""
_ALL_MEASURES = (len, *_PSQL_MEASURES, cell_width)


class CellSplitter:
    """A splitter that divides a line into the padded cells that a rule describes."""

    def __init__(self, rule: str, header: str) -> None:
        self._rule = rule
        self._strokes = [stroke.span() for stroke in STROKE.finditer(rule)]
        self._edges = [edge.start() for edge in EDGE.finditer(rule)]
        self._gaps = [(end, start) for (_, end), (start, _) in pairwise(self._strokes)]
        self._has_border = bool(EDGE.match(rule.lstrip()))
        self._is_markdown = "|" in rule
        self._measures = _PSQL_MEASURES if self._is_borderless_psql(header) else _ALL_MEASURES

    def split(self, text: str) -> list[str] | None:
        """Return the cells, or None if the line does not fit the rule in exactly one way."""
        if self._edges and (cells := self._split_at_bars(text)):
            return cells
        if text.isascii():
            return self._split_at_positions(list(text))
        cuts: dict[int, list[list[str]]] = {}
        for measure in self._measures:
            positions = _by_position(text, measure)
            if cells := self._split_at_positions(positions):
                cuts.setdefault(self._count_alignments(positions), []).append(cells)
        best = cuts[max(cuts)] if cuts else []
        contents = {tuple(cell.strip(PADDING) for cell in cells) for cells in best}
        return best[0] if len(contents) == 1 else None

    def continued(self, text: str, cells: list[str]) -> list[bool]:
        """Return whether each padded cell ends with psql's mark for a line break."""
        if self._is_markdown or not self._edges:
            return [False] * len(cells)
        marks = [cell.endswith(("+", "↵")) for cell in cells]
        # Without a border, the last cell is padded only if it has a mark.
        marks[-1] = marks[-1] and any(
            len(_by_position(text, measure)) == len(self._rule) for measure in _PSQL_MEASURES
        )
        return marks

    def _is_borderless_psql(self, header: str) -> bool:
        """Return True for columns one space apart, with centered names or a space after them."""
        has_narrow_gaps = all(end - start == 1 for start, end in self._gaps)
        is_padded = header.startswith(" ") or header[len(self._rule) :] == " "
        return not self._edges and has_narrow_gaps and is_padded

    def _split_at_bars(self, text: str) -> list[str] | None:
        candidates = [BAR.split(text)]
        if self._is_markdown and "\\|" in text:
            candidates.insert(0, [cell.replace("\\|", "|") for cell in _UNESCAPED_BAR.split(text)])
        for cells in candidates:
            if not self._has_border and len(cells) == len(self._strokes):
                return cells
            if len(cells) == len(self._strokes) + 2 and not (cells[0] + cells[-1]).strip():
                return cells[1:-1] if self._has_border or self._is_markdown else None
        return None

    def _split_at_positions(self, positions: list[str]) -> list[str] | None:
        if self._edges:
            if not all(BAR.match("".join(positions[edge : edge + 1])) for edge in self._edges):
                return None
            bounds = [-1, *self._edges, len(positions)]
            cells = ["".join(positions[start + 1 : end]) for start, end in pairwise(bounds)]
            if self._has_border and not (cells[0] + cells[-1]).strip():
                cells = cells[1:-1]
            return cells if len(cells) == len(self._strokes) else None
        if any(_has_text(positions[start:end]) for start, end in self._gaps):
            return None
        bounds = [0, *(start for start, _ in self._strokes[1:]), len(positions)]
        return ["".join(positions[start:end]) for start, end in pairwise(bounds)]

    def _count_alignments(self, positions: list[str]) -> int:
        """Count the cells that touch a side of their column, plus one for a line of full length."""
        flush = sum(
            _has_text(positions[start : start + 1]) or _has_text(positions[end - 1 : end])
            for start, end in self._strokes
        )
        return flush + (len(positions) == len(self._rule))


def _has_text(positions: list[str]) -> bool:
    return any(not position or position not in PADDING for position in positions)


def _by_position(text: str, measure: _Measure) -> list[str]:
    """Return the text at each position. The second position of a wide character is empty."""
    positions: list[str] = []
    for character in text:
        width = measure(character)
        if width == 0 and positions and len(positions[-1]) < _POSITION_CHARS_MAX:
            positions[-1] += character
        elif width == 2:
            positions += (character, "")
        else:
            positions.append(character)
    return positions
