"""A reader for the tables that database shells and Markdown draw for display.

    key  value      key | value     | key | value |     ┌─────┬───────┐
    ---  -----     -----+-------    |-----|-------|     │ key │ value │
    a    1          a   | 1         | a   | 1     |     ├─────┼───────┤
                   (1 row)                              │ a   │ 1     │
                                                        └─────┴───────┘

The rule below the header identifies such a table and gives the positions of its columns. Padding is
removed, and quotes have no special meaning. psql marks the cells that continue on the next line.
Other tools do not distinguish a line break from wrapping, so their multi-line rows are rejected.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

from kvctl.text.width import cell_width
from kvctl.transfer.formats.csv_layout import DELIMITERS, SEARCHED_LINES_MAX
from kvctl.transfer.formats.quoting import encoding_error
from kvctl.transfer.formats.reader_types import CHARS_MAX, Line, ReadOptions, Row
from kvctl_node.errors import InvalidRequestError

FOOTER = re.compile(r"\s*+(?:\(\d+ rows?(?: affected)?\)|\d+ rows? in set\b.*)\s*+")
"""The row count that psql, MySQL and sqlcmd print below a table."""
_BARS = "|│║┃"
_JUNCTIONS = "+┌┬┐├┼┤└┴┘╒╤╕╞╪╡╘╧╛╔╦╗╠╬╣╚╩╝┏┳┓┡╇┩╭╮╰╯"
_PADDING = " \u00a0"
"""A table that was copied from a web page can be padded with non-breaking spaces."""
_RULE = re.compile(rf"[-=─═━:{_PADDING}{_BARS}{_JUNCTIONS}]++[\r\n]*+")
_STROKE = re.compile(r":?[-=─═━]+:?")
_BAR = re.compile(f"[{_BARS}]")
_EDGE = re.compile(f"[{_BARS}{_JUNCTIONS}]")
_UNESCAPED_BAR = re.compile(r"(?<!\\)\|")
_EXPANDED_RECORD = re.compile(r"[-─]\[ RECORD 1 \]")
_CODE_FENCE = "```"
_CELL_CHARS_MAX = 32
"""The limit on a character and its combining marks, which keeps `_by_cell` linear."""
_WRAP_WIDTH = 60
"""The width at which sqlite3 wraps a cell."""
_EXPORT_HINT = "export the data as CSV or JSON instead"


class Drawing(NamedTuple):
    """The first lines of a drawn table."""

    header: Line
    rule: str
    has_top_rule: bool
    titles: int
    """Number of nonblank lines that were skipped above the table."""


def is_rule(text: str) -> bool:
    """Return True if a line is a horizontal rule that spans at least two columns."""
    if not _RULE.fullmatch(text):
        return False
    is_placeholders = {*text.strip().split("|")} in ({"-"}, {"="})  # a row such as `-|-`
    return len(_STROKE.findall(text)) > 1 and not is_placeholders and not {"-", "="} <= {*text}


def find_drawing(lines: Iterator[Line], seen: list[Line], options: ReadOptions) -> Drawing | None:
    """Read through the rule below the header, or return None if the input is not a drawn table.

    Every line that is read is appended to `seen`. Reading stops at the first line that could be a
    record of delimited text, so that a slow pipe is not held up.
    """
    above: list[Line] = []
    top: int | None = None
    delimiters: set[str] = set()
    for number, text in lines:
        seen.append((number, text))
        if _EXPANDED_RECORD.match(text):
            raise InvalidRequestError("cannot read psql's expanded display", hint=_EXPORT_HINT)
        if is_rule(text):
            if top is not None and len(above) > top + 1:
                raise InvalidRequestError(
                    f"cannot read a table whose header spans lines {above[top][0]} to {number - 1}",
                    hint=_EXPORT_HINT,
                )
            if above and above[-1][0] == number - 1 and _is_header(above[-1][1], text):
                return Drawing(above[-1], text.rstrip("\r\n"), top is not None, len(above) - 1)
            top = len(above) if text.lstrip()[0] not in "-|:" else None
        elif text.strip():
            if top is not None and not _BAR.search(text) and len(above) > top:
                top = None  # The rule was only a decoration.
            above.append((number, text))
            found = {
                delimiter for delimiter in options.delimiter or DELIMITERS if delimiter in text
            }
            is_data = options.header is False and found and " |" not in text
            if top is None and (is_data or found & delimiters):
                return None
            delimiters |= found
        if len(seen) >= SEARCHED_LINES_MAX:
            break
    return None


def _is_header(text: str, rule: str) -> bool:
    cells = _Splitter(rule.rstrip("\r\n")).split(text.rstrip("\r\n"))
    return cells is not None and any(cell.strip() for cell in cells[1:])


class _Splitter:
    """A splitter that divides a line into the padded cells that a rule describes."""

    def __init__(self, rule: str) -> None:
        self._rule = rule
        self._strokes = [stroke.span() for stroke in _STROKE.finditer(rule)]
        self._edges = [edge.start() for edge in _EDGE.finditer(rule)]
        self._has_border = bool(_EDGE.match(rule.lstrip()))
        self._is_markdown = "|" in rule

    def split(self, text: str) -> list[str] | None:
        """Return the cells, or None if the line does not fit the rule."""
        if self._edges and (cells := self._split_at_bars(text)):
            return cells
        # Some tools pad to a number of characters, and others to a number of terminal cells.
        is_by_character = text.isascii() or len(text) == len(self._rule)
        for by_character in (is_by_character, not is_by_character):
            if cells := self._split_at_positions(list(text) if by_character else _by_cell(text)):
                return cells
        return None

    def _split_at_bars(self, text: str) -> list[str] | None:
        candidates = [_BAR.split(text)]
        if self._is_markdown and "\\|" in text:
            candidates.insert(0, [cell.replace("\\|", "|") for cell in _UNESCAPED_BAR.split(text)])
        for cells in candidates:
            if not self._has_border and len(cells) == len(self._strokes):
                return cells
            if len(cells) == len(self._strokes) + 2 and not (cells[0] + cells[-1]).strip():
                return cells[1:-1] if self._has_border or self._is_markdown else None
        return None

    def _split_at_positions(self, columns: list[str]) -> list[str] | None:
        if self._edges:
            if not all(_BAR.match("".join(columns[edge : edge + 1])) for edge in self._edges):
                return None
            bounds = [-1, *self._edges, len(columns)]
            cells = ["".join(columns[start + 1 : end]) for start, end in pairwise(bounds)]
            if self._has_border and not (cells[0] + cells[-1]).strip():
                cells = cells[1:-1]
            return cells if len(cells) == len(self._strokes) else None
        gaps = (columns[end:start] for (_, end), (start, _) in pairwise(self._strokes))
        if any(not column or column not in _PADDING for gap in gaps for column in gap):
            return None
        bounds = [0, *(start for start, _ in self._strokes[1:]), len(columns)]
        return ["".join(columns[start:end]) for start, end in pairwise(bounds)]

    def continued(self, text: str, cells: list[str]) -> list[bool]:
        """Return whether each padded cell ends with psql's mark for a line break."""
        if self._is_markdown or not self._edges:
            return [False] * len(cells)
        marks = [cell.endswith(("+", "↵")) for cell in cells]
        # Without a border, the last cell is padded only if it has a mark.
        marks[-1] = marks[-1] and len(_by_cell(text)) == len(self._rule)
        return marks


def _by_cell(text: str) -> list[str]:
    """Return the text in each terminal cell. The second cell of a wide character is empty."""
    columns: list[str] = []
    for character in text:
        cells = cell_width(character)
        if cells == 0 and columns and len(columns[-1]) < _CELL_CHARS_MAX:
            columns[-1] += character
        elif cells == 2:
            columns += (character, "")
        else:
            columns.append(character)
    return columns


class DrawnRows:
    """The rows of a drawn table."""

    def __init__(self, drawing: Drawing) -> None:
        self._drawing = drawing
        self._splitter = _Splitter(drawing.rule)
        cells = self._splitter.split(drawing.header[1].rstrip("\r\n")) or []
        self.header = [cell.strip(_PADDING) for cell in cells]

    def read(self, lines: Iterator[Line], key: int) -> Iterator[Row]:
        """Yield each row below the header, once the next line shows that the row is complete."""
        held: Row | None = None
        previous: list[str] = []
        follows_rule = True
        for number, line in lines:
            text = line.rstrip("\r\n")
            if text == _CODE_FENCE or (not text.strip() and len(text) < len(self._drawing.rule)):
                continue
            is_table_rule = self._is_rule(text)
            if is_table_rule and (follows_rule or not self._drawing.has_top_rule):
                start = held[0] if held else number
                message = "a second table starts here; the rest of the input was not loaded"
                hint = f"pass `--skip-lines {start - 1}` to load that table"
                yield start, InvalidRequestError(message, hint=hint)
                return
            follows_rule = is_table_rule
            cells = None if is_table_rule or FOOTER.fullmatch(text) else self._cells(text, lines)
            if held and isinstance(cells, list) and _continues(previous, cells, key):
                message = "the row seems to continue on the next line, which has no key"
                held, previous = (held[0], InvalidRequestError(message, hint=_EXPORT_HINT)), cells
                continue
            if held:
                yield held
            held = None if cells is None else (number, cells)
            previous = cells if isinstance(cells, list) else []
        if held:
            yield held

    def _is_rule(self, text: str) -> bool:
        """Return True for a rule, but not for a row of dashes such as `| -- | -- |`."""
        if not is_rule(text):
            return False
        if _BAR.search(text) or not _EDGE.search(text):
            return "--|" in text or text == self._drawing.rule or " ---" in text
        return True

    def _cells(self, text: str, lines: Iterator[Line]) -> list[str] | InvalidRequestError:
        """Return the cells of the row that starts with `text`, reading its marked continuations."""
        parts: list[list[str]] = [[] for _ in self.header]
        is_open, size = [True] * len(parts), 0
        while True:
            size += len(text)
            cells = self._splitter.split(text)
            if cells is None or size > CHARS_MAX:
                return InvalidRequestError(
                    "the line does not fit the table's columns", hint=_EXPORT_HINT
                )
            if error := encoding_error(text):
                return error
            marks = self._splitter.continued(text, cells)
            for part, cell, is_marked, is_used in zip(parts, cells, marks, is_open, strict=True):
                if is_used:
                    content = (cell[:-1] if is_marked else cell).rstrip(_PADDING)
                    part.append(content.removeprefix(" ") if part else content.lstrip(_PADDING))
            if not any(marks):
                return ["\n".join(part) for part in parts]
            text, is_open = next(lines, (0, ""))[1].rstrip("\r\n"), marks


def _continues(previous: list[str], cells: list[str], key: int) -> bool:
    """Return True if `cells` looks like the rest of the previous line's row."""
    filled = [index for index, cell in enumerate(cells) if cell]
    if not cells[key]:
        return not cells[0] or len(filled) == 1
    is_wrapped = bool(previous) and all(len(previous[index]) == _WRAP_WIDTH for index in filled)
    return is_wrapped and len(filled) < len(cells)
