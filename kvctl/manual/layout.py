"""Adapts a page to a terminal that is too narrow for some of its tables."""

import re

from kvctl.text.code_spans import protect_code_spans

_TABLE = re.compile(r"^(\|.+\|)\n\|[- |]+\|\n((?:\|.+\|\n)+)", re.MULTILINE)
_CELL_BORDER = re.compile(r"(?<!\\)\|")
_COLUMN_PADDING = 2
_WRAPPED_WIDTH_MIN = 13
"""The narrowest column in which wrapped text is still readable."""


def fit_tables(page: str, width: int) -> str:
    """Turn each table into a list if `width` columns would truncate it or wrap it too tightly."""

    def fit(table: re.Match[str]) -> str:
        head, *rows = (_cells(line) for line in (table[1], *table[2].splitlines()))
        if _fits([head, *rows], width):
            return table[0]
        return "".join(_list_item(head, row) for row in rows)

    return _TABLE.sub(fit, page)


def _cells(line: str) -> list[str]:
    return [cell.strip().replace(r"\|", "|") for cell in _CELL_BORDER.split(line)[1:-1]]


def _fits(rows: list[list[str]], width: int) -> bool:
    """Return whether the table is legible once its widest columns are narrowed to fit."""
    columns = [
        [protect_code_spans(cell, width).replace("`", "") for cell in column]
        for column in zip(*rows, strict=False)
    ]
    widths = [max(map(len, column)) for column in columns]
    room = width - _COLUMN_PADDING * (len(columns) + 1)
    if sum(widths) <= room:
        return True
    longest_word = max(len(word) for column in columns for word in " ".join(column).split())
    needed = max(longest_word, _WRAPPED_WIDTH_MIN)
    return sum(min(column_width, needed) for column_width in widths) <= room


def _list_item(head: list[str], row: list[str]) -> str:
    """Put the first cell on a line of its own, followed by one labeled line per other cell."""
    details = [f"*{title}:* {cell}" for title, cell in zip(head[1:], row[1:], strict=False) if cell]
    return "* " + "\\\n  ".join([f"**{row[0]}**", *details]) + "\n"
