"""The layout of the overview page. This module decides every size, and the page only applies them.

The node table, the gossip matrix, the faults and the recent requests are stacked, next to the ring
on a wide screen and below it otherwise. The three summaries are at the bottom. Lines are granted in
order of importance, so the recent requests are the first to give way, and the summaries shrink to
one line each.
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

NODES, GOSSIP, REQUESTS, SUMMARIES = "nodes", "gossip", "operations", "summaries"
"""The IDs of the panes."""
SUMMARY_LINES = 3
"""The height of the summaries if each is a single line."""
SUMMARY_BOX_MIN, SUMMARY_BOX_USUAL, SUMMARY_BOX_MAX = 5, 7, 13
"""The heights of the summaries if they are boxes, side by side."""
WIDE_WIDTH, VAST_WIDTH = 100, 150
"""The screen widths from which panes have borders, and from which the node details are shown."""
HIGH_HEIGHT, TALL_HEIGHT = 16, 50
"""The screen heights from which panes have titles, and from which the ring can be large."""
STRIP_HEIGHT = 2
RING_SIZE, LARGE_RING_SIZE = (40, 24), (64, 32)
LARGE_RING_SHARE_MAX = 0.28
TABLES_WIDTH = 78
"""The width of the tables if the node details are next to them."""
NARRATED_REQUESTS = 3
"""The number of recent requests that are worth showing during a demo."""
LINES_PER_FAULT = 3
"""The list of faults may take one line for each `LINES_PER_FAULT` lines of the page."""


class Columns(NamedTuple):
    """The widths of the panes above the summaries."""

    ring: int
    """0 if the ring is a strip above the tables."""
    tables: int
    details: int


class Space(NamedTuple):
    """The lines that the panes can share."""

    lines: int
    below_ring: int | None
    """The lines below a ring of full size, or None if the ring is not next to the tables."""


class TableSize(NamedTuple):
    """The lines that a table can use."""

    frame: int
    """The lines for its border, heading and horizontal scroll bar."""
    rows: int

    @property
    def least(self) -> int:
        return self.frame + 1

    @property
    def full(self) -> int:
        return self.frame + max(1, self.rows)


class OverviewLayout(NamedTuple):
    """The layout for one size of the screen and of the page."""

    width: int
    height: int
    page_height: int
    has_details: bool = True

    @property
    def columns(self) -> Columns:
        if self.width < WIDE_WIDTH:
            return Columns(0, self.width, 0)
        ring = RING_SIZE[0]
        if self._has_large_ring:
            ring = min(LARGE_RING_SIZE[0], int(self.width * LARGE_RING_SHARE_MAX))
        rest = self.width - ring
        tables = TABLES_WIDTH if self.has_details and self.width >= VAST_WIDTH else rest
        return Columns(ring, tables, rest - tables)

    @property
    def table_width(self) -> int:
        """The width inside a table's border."""
        return self.columns.tables - 2 if self._is_wide else self.columns.tables

    @property
    def fault_lines_max(self) -> int:
        return self.page_height // LINES_PER_FAULT

    @property
    def _is_wide(self) -> bool:
        return self.width >= WIDE_WIDTH

    @property
    def _has_large_ring(self) -> bool:
        return self.width >= VAST_WIDTH and self.height >= TALL_HEIGHT

    def table_size(self, table: str, rows: int, is_too_wide: bool) -> TableSize:
        """Return the lines that a table could use. One that is too wide has a scroll bar."""
        scroll_bar = 1 if is_too_wide else 0
        return TableSize(self._frame_height(table) + scroll_bar, rows)

    def _frame_height(self, table: str) -> int:
        """Return the lines that a table's heading and border take, as in the app's CSS."""
        if self.height < HIGH_HEIGHT:
            return 1
        if self._is_wide:
            return 3
        return 1 if table == NODES else 2

    def heights(
        self, tables: Mapping[str, TableSize], used: int, focused: str, narrated: str | None
    ) -> dict[str, int]:
        """Return the heights of the panes to show, given the lines `used` by faults and notes.

        During a demo, `narrated` names the table that the current step is about. That table is
        always shown, and the others only if they fit.
        """
        lines = self.page_height - used - (0 if self._is_wide else STRIP_HEIGHT)
        if narrated is not None:
            return _narrated_heights(tables, narrated if narrated in tables else NODES, lines)
        _, ring_height = LARGE_RING_SIZE if self._has_large_ring else RING_SIZE
        below_ring = self.page_height - ring_height if self._is_wide else None
        return share_lines(Space(lines, below_ring), tables, focused)


def _narrated_heights(tables: Mapping[str, TableSize], main: str, lines: int) -> dict[str, int]:
    """Return the heights of the `main` table, and of each other table that fits in full."""
    wanted = {name: size.full for name, size in tables.items()}
    if REQUESTS in tables:
        wanted[REQUESTS] = tables[REQUESTS].frame + NARRATED_REQUESTS
    heights = {main: min(wanted[main], max(1, lines))}
    for name in tables:
        if name != main and sum(heights.values()) + wanted[name] <= lines:
            heights[name] = wanted[name]
    if REQUESTS in heights:
        heights[REQUESTS] += max(0, lines - sum(heights.values()))
    return heights


def share_lines(space: Space, tables: Mapping[str, TableSize], focused: str) -> dict[str, int]:
    """Return the height of each table and of the summaries. `REQUESTS` is optional."""
    heights = dict.fromkeys((*tables, SUMMARIES), 0)
    for pane, least, most in _claims(space, tables, focused):
        possible = min(most, space.lines - sum(heights.values()) + heights[pane])
        if possible >= least:
            heights[pane] = max(heights[pane], possible)
    return heights


def _claims(
    space: Space, tables: Mapping[str, TableSize], focused: str
) -> Iterator[tuple[str, int, int]]:
    """Yield (pane, least useful height, wanted height), starting with the most important."""
    nodes, gossip, requests = tables[NODES], tables[GOSSIP], tables.get(REQUESTS)
    yield focused, 1, min(tables[focused].full, max(tables[focused].least, space.lines // 2))
    yield NODES, nodes.least, nodes.least
    yield GOSSIP, gossip.least, gossip.least
    yield SUMMARIES, SUMMARY_LINES, SUMMARY_LINES
    if focused == GOSSIP:
        yield GOSSIP, gossip.least, gossip.full
    yield NODES, nodes.least, nodes.full
    if space.below_ring is not None:
        yield SUMMARIES, SUMMARY_BOX_MIN, SUMMARY_BOX_MIN
    yield GOSSIP, gossip.least, gossip.full
    if requests is not None:
        yield REQUESTS, requests.least, requests.least
    if space.below_ring is not None:
        wanted = min(max(space.below_ring, SUMMARY_BOX_USUAL), SUMMARY_BOX_MAX)
        yield SUMMARIES, SUMMARY_BOX_MIN, wanted
    if requests is not None:
        yield REQUESTS, 1, space.lines  # A single line shows the title.
    elif space.below_ring is None:
        yield SUMMARIES, SUMMARY_LINES, space.lines
