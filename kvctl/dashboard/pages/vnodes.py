"""The virtual nodes page, which shows the token ranges that one node replicates."""

from collections import Counter

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Horizontal, Vertical

from kvctl.dashboard.model.range_map import (
    RangeRole,
    range_roles,
    ring_before_rebalance,
    vnode_counts,
)
from kvctl.dashboard.model.ring_walk import strip_around
from kvctl.dashboard.pages.base import Page, panel
from kvctl.dashboard.pages.overview import OverviewPage
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import Cell, Column, FixedTable, Row, column_widths
from kvctl.dashboard.widgets.glyphs import DIM, THICK_LINE
from kvctl.dashboard.widgets.key_hints import Key
from kvctl.dashboard.widgets.node_rows import full_name, is_listed, name_color
from kvctl.dashboard.widgets.placement_panes import MarkedKeyPane
from kvctl.dashboard.widgets.range_grid import CURSOR_MARK, KEY_MARK, MARKS, RangeGrid, legend_line
from kvctl.dashboard.widgets.strip_pane import StripPane
from kvctl.dashboard.widgets.wrapped_text import WrappedText, last_size
from kvctl.text.plural import pluralize
from kvctl.text.width import clip
from kvctl_node.ring.partition_map import PartitionMap

COLUMNS = (
    Column("NODE", 5, max_width=8),
    Column("CAPACITY", 8, right=True),
    Column("VNODES", 6, right=True),
    Column("CHANGE", 6, right=True),
    Column("", 6, max_width=32, optional=True),
)
STRIP_BELOW_HEIGHT_MIN = 30
"""The screen height from which the grid can spare the lines for the strip."""
NODES_BEFORE_STRIP = 8
"""The number of rows in the list of nodes that take precedence over a strip beside the grid."""
DEFINITION = "vnode: a node's replica of one range"


def vnode_rows(context: RenderContext, ring: PartitionMap, bar_width: int) -> list[Row]:
    """Return each node's capacity and number of virtual nodes, also as a bar."""
    view, counts = context.view, vnode_counts(ring)
    before = vnode_counts(ring_before_rebalance(view, context.now_ms) or ring)
    largest = max(counts.values())
    rows = []
    for name, node in view.nodes.items():
        if is_listed(context, name):
            color = name_color(context, name)
            change = counts[name] - before[name]
            cells = (
                Cell(full_name(view, name), f"bold {color}"),
                Cell(f"{node.declared.capacity:g}"),
                Cell(str(counts[name])),
                Cell(f"{change:+}" if change else ""),
                Cell(THICK_LINE * round(bar_width * counts[name] / largest), color),
            )
            rows.append(Row(name, cells))
    return rows


def role_legend(context: RenderContext, node: str, roles: Counter[RangeRole]) -> list[Text]:
    """Explain and count the roles that occur."""
    has_changed = roles[RangeRole.GAINED] > 0 or roles[RangeRole.LOST] > 0
    meanings = {
        RangeRole.REPLICATED: f"kept by {node}" if has_changed else f"replicated on {node}",
        RangeRole.GAINED: f"just gained by {node}",
        RangeRole.INCOMING: f"moving to {node}",
        RangeRole.LOST: f"just handed off by {node}",
        RangeRole.OTHER: "only on other nodes",
    }
    return [
        legend_line(
            MARKS[role],
            f"{pluralize(roles[role], 'range')} {meaning}",
            use_symbols=context.use_symbols,
        )
        for role, meaning in meanings.items()
        if roles[role]
    ]


class VnodesPage(Page):
    """The page with a grid of all token ranges, a list of the nodes, and the cursor's strip."""

    NAME = "vnodes"
    SUMMARY = "the token ranges that each node replicates"
    LISTS_NODES = True
    KEYS = (
        Key("v", "overview", "app.show_page('overview')", about="Return to the overview."),
        Key("left/right", "range", "move({})", about="Move the cursor along the ring."),
        Key("tab", "grid", about="Focus the grid, where up and down also move the cursor."),
        Key("w", "locate", about="Open a key's page, and mark its token range here."),
    )
    SCOPED_CSS = False
    DEFAULT_CSS = """
    VnodesPage Horizontal { height: 1fr; }
    VnodesPage #range-grid { width: 1fr; height: 100%; }
    VnodesPage #vnode-notes { width: 40; }
    .-wide VnodesPage #vnode-notes, .-vast VnodesPage #vnode-notes { width: 44; }
    .-tiny VnodesPage #vnode-notes { width: 31; }
    VnodesPage #range-legend { height: 1fr; }
    .-wide VnodesPage #range-legend, .-vast VnodesPage #range-legend { padding: 0 1; }
    """

    def __init__(self) -> None:
        super().__init__()
        self._shown_key = ""
        """The located key at the last paint. The cursor jumps to a key's range only once."""

    def compose(self) -> ComposeResult:
        yield MarkedKeyPane()
        with Horizontal():
            yield panel("token ranges", RangeGrid(id="range-grid"))
            with Vertical(id="vnode-notes"):
                yield panel("virtual nodes per node", FixedTable(id="vnode-counts"))
                yield WrappedText(id="range-legend")
                yield panel("ring", StripPane(id="side-strip"))
        yield panel("ring", StripPane(id="strip"))

    @property
    def uses_arrow_keys(self) -> bool:
        return self.query_one(RangeGrid).has_focus

    @property
    def _located_key(self) -> str:
        return self.app.query_one(OverviewPage).located_key

    def action_move(self, by: int) -> None:
        self.query_one(RangeGrid).move(by)

    def on_range_grid_clicked(self) -> None:
        self.revision += 1
        self.host.paint()

    def step_back(self) -> bool:
        """Stop showing the located key."""
        return self.screen.query_one(OverviewPage).step_back()

    def paint(self, context: RenderContext) -> None:
        view, table = context.view, self.table
        self.query_one(MarkedKeyPane).paint(context, self._located_key)
        if view.ring is None or view.is_ring_placeholder:
            table.show(COLUMNS, [], "no node has reported the ring yet")
            self.query_one(RangeGrid).show()
            self.query(StripPane).set(display=False)
            self.query_one("#range-legend", WrappedText).show()
            return
        bar_width = column_widths(COLUMNS, last_size(table).width)[-1]
        rows = vnode_rows(context, view.ring, bar_width)
        table.show(COLUMNS, rows, context.empty_message("no nodes yet"))
        self._paint_ranges(context, view.ring, self.selected_node)

    def _paint_ranges(self, context: RenderContext, ring: PartitionMap, node: str) -> None:
        use_symbols = context.use_symbols
        roles = range_roles(context.view, node, context.now_ms)
        marks = [MARKS[role] for role in roles]
        legend = role_legend(context, node, Counter(roles))
        role_count = len(legend)
        grid, key = self.query_one(RangeGrid), self._located_key
        located = ring.partition_of(key.encode("utf-8")) if key else None
        if located is not None and key != self._shown_key:
            grid.cursor = located
        self._shown_key = key
        grid.cursor %= ring.partitions
        marks[grid.cursor] = CURSOR_MARK
        if located is not None:
            marks[located] = KEY_MARK
            place = f"{clip(key)} is in range {located}"
            legend.append(legend_line(KEY_MARK, place, use_symbols=use_symbols))
        if located != grid.cursor:
            place = "the cursor (left/right to move)"
            legend.append(legend_line(CURSOR_MARK, place, use_symbols=use_symbols))
        grid.paint(marks, use_symbols=use_symbols)
        if grid.pages > 1:
            legend.append(Text("For more ranges: Tab, then Page Down"))
        self.query_one("#range-legend", WrappedText).show(*legend, Text(DEFINITION, DIM))
        self._paint_strip(context, grid.cursor, role_count)

    def _paint_strip(self, context: RenderContext, index: int, legend_height: int) -> None:
        """Show the range under the cursor: below the grid, or beside it on a shorter screen.

        The list of nodes gets the lines that the strip and the start of the legend leave.
        """
        height, table = self.app.size.height, self.table
        below, beside = (self.query_one(name, StripPane) for name in ("#strip", "#side-strip"))
        below.display = height >= STRIP_BELOW_HEIGHT_MIN
        pane = below if below.display else beside
        pane.paint(context, strip_around(context.view, index), lines_max=height // 4)
        strip_height = len(pane.plain.splitlines()) + pane.styles.gutter.height
        room = last_size(self.query_one("#vnode-notes")).height - legend_height
        frame = table.styles.gutter.height + 1
        needed = frame + min(len(table.rows), NODES_BEFORE_STRIP)
        beside.display = not below.display and needed + strip_height <= room
        table.styles.max_height = max(frame + 1, room - strip_height if beside.display else room)
