"""The check that each number on the screen is whole or absent.

Only the edge of a table that scrolls sideways may cut one, and must mark the cut. A table may drop
a number only if its spacing would not make room for it.

It compares the finished screen with the text that each widget was given, so it also sees what a
border, a scroll bar or a neighboring pane covers.
"""

import re
from collections.abc import Iterator

from textual.geometry import Region
from textual.screen import Screen
from textual.widget import Widget

from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.widgets.fixed_table import SCROLLBAR_WIDTH, FixedTable
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.text.width import stabilize_width

WIDTHS = range(80, 161)
HEIGHT = 30
MOMENT_MS = 1000
_MARKS = frozenset("~…")
_NUMBER = re.compile(r"\d(?:[\d.,]*\d)?")
_QUANTITY = re.compile(r"(?<!\S)\d{1,9}(?:[.,]\d+)*[a-zA-Z%]{0,3}(?!\S)")


def every_moment(app: KvctlApp) -> Iterator[tuple]:
    """Yield the steps that show each page of a replay at 80x24, from its end back to its start."""
    replay = app.monitor.replay
    assert replay is not None
    yield "resize", 80, 24
    for at_ms in range(replay.recording.ended_ms, replay.recording.began_ms, -MOMENT_MS):
        replay.seek(at_ms)
        yield from (("prompt", "colon", page) for page in app.navigator.names)


def every_width(app: KvctlApp) -> Iterator[tuple]:
    """Yield the steps that show each page at each width."""
    yield "prompt", "w", "color"
    for page in app.navigator.names:
        yield "prompt", "colon", "inspect color" if page == "key" else page
        yield from (("resize", width, HEIGHT) for width in WIDTHS)


def cut_numbers(screen: Screen) -> list[tuple[str, str]]:
    """Return (intended text, visible text) for each cell or line that cuts a number."""
    reader, cut = _ScreenReader(screen), []
    for widget in screen._compositor.visible_widgets:
        if isinstance(widget, FixedTable):
            cut += _cut_cells(widget, reader)
        elif isinstance(widget, WrappedText) and widget.styles.text_wrap == "nowrap":
            cut += _cut_lines(widget, reader)
    return cut


class _ScreenReader:
    def __init__(self, screen: Screen) -> None:
        self._screen = screen
        self._lines = screen._compositor.render_strips()
        self._toasts = [toast.region for toast in screen.query("Toast")]

    def visible_region(self, widget: Widget) -> Region:
        return widget.scrollable_content_region.intersection(self._screen.find_widget(widget).clip)

    def read(self, part: Region) -> str | None:
        """Return the text in part of a line, or None if it is empty or under a notification."""
        if not part.area or any(toast.overlaps(part) for toast in self._toasts):
            return None
        return self._lines[part.y].crop(part.x, part.right).text.strip()


def _cut_cells(table: FixedTable, reader: _ScreenReader) -> Iterator[tuple[str, str]]:
    content, visible = table.content_region, reader.visible_region(table)
    rows = table.rows[table.scroll_offset.y :][: content.height]
    spacing = content.width - SCROLLBAR_WIDTH - sum(s.width + 1 for s in table.spans if s.width)
    for y, row in enumerate(rows, content.y + 1):
        x = content.x - table.scroll_offset.x
        for index, (span, cell) in enumerate(zip(table.spans, row.cells, strict=False)):
            region = Region(x + span.start, y, span.width, 1)
            shown = reader.read(region.intersection(visible))
            intended = stabilize_width(cell.text).strip()
            if shown is None or shown == intended or not _NUMBER.search(intended):
                continue
            if _MARKS.isdisjoint(shown):
                yield intended, shown
            elif visible.contains_region(region):
                longest = max(len(other.cells[index].text) for other in table.rows)
                would_fit = span.width < longest <= span.width + spacing
                if would_fit or _ends_inside_a_quantity(intended, shown):
                    yield intended, shown


def _ends_inside_a_quantity(intended: str, shown: str) -> bool:
    end = len(shown) - 1
    return any(number.start() < end < number.end() for number in _QUANTITY.finditer(intended))


def _cut_lines(pane: WrappedText, reader: _ScreenReader) -> Iterator[tuple[str, str]]:
    content, visible = pane.content_region, reader.visible_region(pane)
    for y, line in enumerate(pane.plain.split("\n"), content.y):
        shown = reader.read(Region(content.x, y, content.width, 1).intersection(visible))
        intended = line.strip()
        if shown and shown[-1] in _MARKS and shown != intended:
            if _ends_inside_a_quantity(intended, shown):
                yield intended, shown
        elif shown and intended.startswith(shown):
            numbers = _NUMBER.finditer(intended)
            if any(number.start() < len(shown) < number.end() for number in numbers):
                yield intended, shown
