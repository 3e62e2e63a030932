"""The division of a narrated step into screens, so that none of it scrolls past unread.

A step is some text, followed by commands that each have their output. Every screen starts with the
text, and shows the command of any output that is on it.
"""

import re
import textwrap
from collections.abc import Sequence

OUTPUT_ROWS_MIN = 3
"""The room that must be left below a repeated text or command."""
WRAPPED_COLUMN_WIDTH_MIN = 16
WRAPPED_LINES_MAX = 4
_COLUMN = re.compile(r"x+( x+)*")
"""A column in a mask that has an `x` wherever a row has text. Two spaces separate columns."""


def split_into_screens[Row](
    text: Sequence[Row], commands: Sequence[tuple[Sequence[Row], Sequence[Row]]], height: int
) -> list[list[Row]]:
    """Return screens of at most `height` rows. `commands` has each command's rows and its output's.

    A command starts a new screen unless all of its output fits on the current one. A text or a
    command that is too long to repeat is shown only once.
    """
    if len(text) + 1 + OUTPUT_ROWS_MIN > height:
        text, commands = (), [((), text), *commands]
    room = max(1, height - len(text))
    screens: list[list[Row]] = [[]]
    for command, output in commands:
        if screens[-1] and len(screens[-1]) + len(command) + len(output) > room:
            screens.append([])
        repeated = command if len(command) + OUTPUT_ROWS_MIN <= room else ()
        for row in (*command, *output):
            if len(screens[-1]) == room:
                screens.append([*repeated])
            screens[-1].append(row)
    return [[*text, *screen] for screen in screens]


def fit_table(rows: Sequence[str], width: int) -> list[str]:
    """Narrow a table to `width` by wrapping its widest column.

    Return the rows unchanged if they fit, or if that column would become too narrow.
    """
    table_width = max(map(len, rows))
    if table_width <= width:
        return list(rows)
    padded = [row.ljust(table_width) for row in rows]
    mask = "".join("x" if "".join(cells).strip() else " " for cells in zip(*padded, strict=True))
    columns = [column.span() for column in _COLUMN.finditer(mask)]
    start, end = max(columns, key=lambda span: span[1] - span[0], default=(0, 0))
    column_width = end - start - (table_width - width)
    if column_width < WRAPPED_COLUMN_WIDTH_MIN:
        return list(rows)
    wrapper = textwrap.TextWrapper(
        column_width, break_on_hyphens=False, max_lines=WRAPPED_LINES_MAX, placeholder=" ..."
    )
    fitted = []
    for row in padded:
        first, *others = wrapper.wrap(row[start:end]) or [""]
        fitted.append(f"{row[:start]}{first.ljust(column_width)}{row[end:]}".rstrip())
        fitted += [" " * start + line for line in others]
    return fitted
