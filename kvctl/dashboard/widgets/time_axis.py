"""The time axis of a load chart, and the labels of faults and recoveries below it.

──┴ 12:00:15 ──────┴ 12:00:30 ──────┴ 12:00:45 ─
     ▲ kill n2      ▲ start n2,n3
                 ▲ kill n3
"""

import math
import time
from collections.abc import Collection, Iterable, Sequence
from itertools import groupby
from operator import itemgetter
from typing import NamedTuple

from rich.text import Text

from kvctl.analysis.timeline.interventions import Intervention
from kvctl.dashboard.charts.area_chart import ZERO
from kvctl.dashboard.model.throughput_history import Window
from kvctl.dashboard.widgets.glyphs import FAINT, LINE, OK, WARN
from kvctl.dashboard.widgets.wrapped_text import escape_line

GUIDE, POINTER, TICK = "┊▲┴"
TICK_INTERVALS_MS = (5000, 10_000, 15_000, 30_000, 60_000, 120_000)
TICK_DISTANCE_MIN = 13


class Label(NamedTuple):
    """The text for the faults and recoveries in one column of a chart."""

    column: int
    text: Text


def format_time_of_day(at_ms: int) -> str:
    """Format a timestamp as the local time, in whole seconds."""
    return time.strftime("%H:%M:%S", time.localtime(at_ms // 1000))


def axis_line(window: Window, width: int) -> str:
    """Draw an axis with ticks at round times of day."""
    shortest_ms = TICK_DISTANCE_MIN * window.span_ms / width
    interval_ms = next((ms for ms in TICK_INTERVALS_MS if ms >= shortest_ms), window.span_ms)
    axis = ""
    for at_ms in range(window.start_ms // interval_ms * interval_ms, window.end_ms, interval_ms):
        column = math.floor(window.position(at_ms, width))
        tick = f"{TICK} {format_time_of_day(at_ms)} "
        if 0 <= column <= width - len(tick):
            axis = axis.ljust(column, LINE) + tick
    return axis.ljust(width, LINE)


def axis_labels(marks: Iterable[Intervention], window: Window, width: int) -> list[Label]:
    """Return a label for each column that has marks. The marks must be in order of time."""

    def column_of(mark: Intervention) -> int:
        return min(math.floor(window.position(mark.at_ms, width)), width - 1)

    labels = []
    for column, group in groupby(marks, column_of):
        if column >= 0:
            parts = [Text(mark.label, f"bold {OK if mark.is_recovery else WARN}") for mark in group]
            text = Text.assemble((f"{POINTER} ", parts[0].style), Text(", ").join(parts))
            labels.append(Label(column, escape_line(text)))
    return labels


def label_lines(labels: Sequence[Label], width: int, height: int) -> list[Text]:
    """Lay out labels in at most `height` lines.

    A label goes in the first line in which it ends before the next one. If there is no such line,
    it is truncated in the line with the most room.
    """
    rows: list[list[Label]] = [[] for _ in range(height)]
    for label in reversed(labels):
        column, text = _within_width(label, width)
        rooms = [(row[0].column - 1 if row else width) - column for row in rows]
        room = next((room for room in rooms if room >= text.cell_len), max(rooms))
        if room < 0:  # The next label extends to the left, over this column.
            continue
        text = text.copy()
        text.truncate(max(1, room), overflow="ellipsis" if room > 1 else "crop")
        rows[rooms.index(room)].insert(0, Label(column, text))
    lines = []
    for row in filter(None, rows):
        line = Text()
        for column, text in row:
            line.append(" " * (column - line.cell_len)).append_text(text)
        lines.append(line)
    return lines


def _within_width(label: Label, width: int) -> Label:
    """Move a label's text to the left of its pointer, if it fits only there."""
    column, text = label
    if width - column < text.cell_len <= column:
        return Label(column - text.cell_len + 1, Text.assemble(text[2:], " ", text[:1]))
    return label


def with_guides(row: str, columns: Collection[int], colors: Sequence[str]) -> Text:
    """Color each cell of a plot's row, and draw a guide through the blank cells of `columns`."""
    cells = list(row)
    for column in columns:
        if cells[column] in (" ", ZERO):
            cells[column] = GUIDE
    text = Text()
    for color, run in groupby(zip(colors, cells, strict=True), itemgetter(0)):
        text.append("".join(cell for _, cell in run), color)
    text.highlight_regex(f"[{ZERO}{GUIDE}]+", FAINT)
    return text
