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

import re
from collections.abc import Iterator
from typing import NamedTuple

from kvctl.transfer.formats.csv_layout import DELIMITERS, SEARCHED_LINES_MAX
from kvctl.transfer.formats.quoting import encoding_error
from kvctl.transfer.formats.reader_types import CHARS_MAX, Line, ReadOptions, Row
from kvctl.transfer.formats.table_cells import (
    BAR,
    BARS,
    EDGE,
    JUNCTIONS,
    PADDING,
    STROKE,
    CellSplitter,
)
from kvctl_node.errors import InvalidRequestError

FOOTER = re.compile(r"\s*+(?:\(\d+ rows?(?: affected)?\)|\d+ rows? in set\b.*)\s*+")
"""The row count that psql, MySQL and sqlcmd print below a table."""
_RULE = re.compile(rf"[-=─═━:{PADDING}{BARS}{JUNCTIONS}]++[\r\n]*+")
_EXPANDED_RECORD = re.compile(r"[-─]\[ RECORD 1 \]")
_CODE_FENCE = "```"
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
    return len(STROKE.findall(text)) > 1 and not is_placeholders and not {"-", "="} <= {*text}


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
            if top is not None and not BAR.search(text) and len(above) > top:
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
    header = text.rstrip("\r\n")
    cells = CellSplitter(rule.rstrip("\r\n"), header).split(header)
    return cells is not None and any(cell.strip() for cell in cells[1:])


class DrawnRows:
    """The rows of a drawn table."""

    def __init__(self, drawing: Drawing) -> None:
        self._drawing = drawing
        header = drawing.header[1].rstrip("\r\n")
        self._splitter = CellSplitter(drawing.rule, header)
        cells = self._splitter.split(header) or []
        self.header = [cell.strip(PADDING) for cell in cells]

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
        if BAR.search(text) or not EDGE.search(text):
            return "--|" in text or text == self._drawing.rule or " ---" in text
        return True

    def _cells(self, text: str, lines: Iterator[Line]) -> list[str] | InvalidRequestError:
        """Return the cells of the row that starts with `text`, reading its marked continuations."""
        parts: list[list[str]] = [[] for _ in self.header]
        is_open, size = [True] * len(parts), 0
        while True:
            size += len(text)
            cells = self._splitter.split(text)
            if cells is None or size > CHARS_MAX or _fills_closed_cell(cells, is_open):
                return InvalidRequestError(
                    "the line does not fit the table's columns", hint=_EXPORT_HINT
                )
            if error := encoding_error(text):
                return error
            marks = self._splitter.continued(text, cells)
            for part, cell, is_marked, is_used in zip(parts, cells, marks, is_open, strict=True):
                if is_used:
                    content = (cell[:-1] if is_marked else cell).rstrip(PADDING)
                    part.append(content.removeprefix(" ") if part else content.lstrip(PADDING))
            if not any(marks):
                return ["\n".join(part) for part in parts]
            text, is_open = next(lines, (0, ""))[1].rstrip("\r\n"), marks


def _fills_closed_cell(cells: list[str], is_open: list[bool]) -> bool:
    """Return True if a line has text in a cell that the previous line did not mark as continued."""
    return any(cell.strip() and not is_used for cell, is_used in zip(cells, is_open, strict=True))


def _continues(previous: list[str], cells: list[str], key: int) -> bool:
    """Return True if `cells` looks like the rest of the previous line's row."""
    filled = [index for index, cell in enumerate(cells) if cell]
    if not cells[key]:
        return not cells[0] or len(filled) == 1
    is_wrapped = bool(previous) and all(len(previous[index]) == _WRAP_WIDTH for index in filled)
    return is_wrapped and len(filled) < len(cells)
