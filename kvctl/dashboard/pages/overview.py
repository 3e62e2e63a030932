"""The overview page: the ring, nodes, gossip, faults and requests, and summaries of three pages."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from textual.app import ComposeResult
from textual.containers import Container
from textual.events import DescendantFocus

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.actions.context_menu import operation_menu
from kvctl.dashboard.model.explanations import explain_quorum
from kvctl.dashboard.model.overview_layout import (
    GOSSIP,
    NODES,
    REQUESTS,
    STRIP_HEIGHT,
    SUMMARIES,
    SUMMARY_BOX_MIN,
    Columns,
    OverviewLayout,
    TableSize,
)
from kvctl.dashboard.model.sibling_clocks import PROMPT_RESCAN_KEYS_MAX, scan_fingerprint
from kvctl.dashboard.pages.base import Lookup, Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fault_pane import FaultPane
from kvctl.dashboard.widgets.fixed_table import Column, FixedTable, Row
from kvctl.dashboard.widgets.key_hints import Key, cluster_key
from kvctl.dashboard.widgets.node_detail import NodeDetail
from kvctl.dashboard.widgets.node_rows import gossip_table, node_columns, node_rows
from kvctl.dashboard.widgets.placement_panes import MarkedKeyPane
from kvctl.dashboard.widgets.request_rows import (
    MARKS_LEGEND,
    OPERATION_COLUMNS,
    operation_key,
    operation_rows,
)
from kvctl.dashboard.widgets.ring_pane import RING_CAPTION, RING_TITLE, RingPane
from kvctl.dashboard.widgets.ring_picture import ring_picture
from kvctl.dashboard.widgets.sorted_table import HeadTable, SortedTable
from kvctl.dashboard.widgets.summary_panes import (
    ConflictSummary,
    HintSummary,
    RepairSummary,
    SummaryPane,
)
from kvctl.dashboard.widgets.wrapped_text import last_size

if TYPE_CHECKING:
    from kvctl.analysis.cluster_view.observation import OperationObservation
    from kvctl.dashboard.actions.context_menu import Menu
    from kvctl.dashboard.model.explanations import Explanation
    from kvctl_node.errors import StoreError

OUTAGES_EXPLAINED_MAX = 2
"""The maximum number of node outages that this page's help explains."""
NO_REQUESTS = "no requests since the dashboard started"
NO_REQUESTS_SINCE_RESET = "no requests since the reset"
STATES_TITLE = "gossip state (h: heartbeat counters)"
COUNTERS_TITLE = "newest heartbeat counter that each observer has received"
KILL_TITLE = "gossip: a dead node is suspected at once, as its connections close"
CUT_TITLE = "gossip: a partition closes no connections, so suspicion takes a timeout"
EXPAND_HINT = " (press Tab to expand)"
RESCAN_MIN_MS, RESCAN_IDLE_MS, RESCAN_MS_PER_KEY = 5000, 120_000, 10
"""The interval between scans for siblings while their number stays the same."""
_NARRATED_TABLES = {"gossip": GOSSIP, "heartbeats": GOSSIP, "requests": REQUESTS}


class OverviewPage(Page):
    """The page that the dashboard opens on."""

    NAME = "overview"
    SUMMARY = "ring, gossip, conflicts, hints and repair"
    KEYS = (
        # `keymap` binds `w` and `c` for all pages.
        Key("w", "locate", about="Open a key's page, and mark its replicas here."),
        Key("v", "vnodes", "app.show_page('vnodes')", about="Show each node's virtual nodes."),
        Key(
            "h",
            "heartbeats",
            "toggle_counters",
            about="Switch between gossip states and heartbeat counters.",
        ),
        cluster_key("c", "quorum", "", "Change R, W or the quorum mode without a restart."),
    )
    LISTS_NODES = True
    SCOPED_CSS = False
    DEFAULT_CSS = """
    OverviewPage #overview-top, OverviewPage #overview-tables { height: 1fr; }
    OverviewPage #ring { border-subtitle-color: $text-muted; }
    OverviewPage #summaries.-boxes { layout: horizontal; }
    OverviewPage .-collapsed { overflow: hidden hidden; }
    OverviewPage .-title-only {
        border-top: solid $rule;
        border-title-color: $text-muted; border-title-align: right;
    }
    """

    def __init__(self) -> None:
        super().__init__()
        self._columns: Columns | None = None
        self._titles: dict[str, str] = {}
        """The usual title of each table, by its ID."""
        self.located_key = ""
        """The key whose replicas the ring shows, or "" to show the latest request."""
        self.shows_counters = False
        """Whether the gossip matrix shows heartbeat counters instead of states."""

    def compose(self) -> ComposeResult:
        yield MarkedKeyPane()
        with Container(id="overview-top"):
            ring = panel(RING_TITLE, RingPane(id="ring"))
            ring.border_subtitle = f"{RING_CAPTION} (v: vnodes)"
            yield ring
            with Container(id="overview-tables"):
                yield panel("nodes", SortedTable(id="nodes"))
                yield panel(STATES_TITLE, FixedTable(id="gossip"))
                yield FaultPane(id="faults")
                yield panel("recent requests", HeadTable(id=REQUESTS))
            yield panel("node details", NodeDetail(id="overview-detail"))
        with Container(id=SUMMARIES):
            for summary in (ConflictSummary, HintSummary, RepairSummary):
                yield panel(summary.TITLE, summary())

    @property
    def table(self) -> FixedTable:
        """The gossip matrix if it has the focus, and otherwise the node table."""
        gossip = self.query_one("#gossip", FixedTable)
        return gossip if gossip.has_focus else self.query_one("#nodes", FixedTable)

    def explanations(self, context: RenderContext) -> "Iterator[Explanation | None]":
        """Explain node outages, followed by the guarantees of the quorum settings."""
        outages = [item for item in super().explanations(context) if item is not None]
        yield from outages[:OUTAGES_EXPLAINED_MAX]
        yield explain_quorum(context.view.quorum)

    def menu(self, context: RenderContext) -> "Menu | None":
        """Return the menu for the selected request or node, depending on the focus."""
        if not self.query_one("#operations").has_focus:
            return super().menu(context)
        operation = self._selected_request(context.view)
        return None if operation is None else operation_menu(operation, context)

    @property
    def has_rows(self) -> bool:
        """Whether any node or request has passed the filter."""
        return any(table.rows for table in self.query(f"#nodes, #{REQUESTS}").results(FixedTable))

    @property
    def selected_key(self) -> str:
        """The key of the selected request, or else the located key."""
        operation = self._selected_request(self.host.view)
        return self.located_key if operation is None else operation.key

    def _selected_request(self, view: ClusterView) -> "OperationObservation | None":
        table = self.screen.focused
        if not (isinstance(table, FixedTable) and table.id == REQUESTS):
            return None
        return {operation_key(item): item for item in view.operations}.get(table.cursor_key)

    def action_toggle_counters(self) -> None:
        self.show_counters(not self.shows_counters)

    def show_counters(self, enabled: bool) -> None:
        """Show heartbeat counters or states in the gossip matrix."""
        self.shows_counters = enabled
        self._titles[GOSSIP] = COUNTERS_TITLE if enabled else STATES_TITLE
        self.revision += 1

    def locate(self, key: str) -> None:
        """Show the replicas of `key` from the next paint on. Pass "" to show requests again."""
        self.located_key = key
        self.revision += 1

    def step_back(self) -> bool:
        """Stop showing the located key, and show requests again."""
        was_locating = bool(self.located_key)
        self.locate("")
        return was_locating

    def lookup(self, view: ClusterView) -> Lookup | None:
        """Return a scan for siblings if one is due. A cluster without siblings is not scanned."""
        scan = view.siblings
        if not (view.conflicts or (scan and scan.keys)) or self.host.narration is not None:
            return None
        # Any later request may have made the scan out of date, because an old recording
        # does not report that a write has added or replaced a sibling.
        is_current = (
            scan is not None
            and not (scan.gaps or self.query_one(ConflictSummary).failure)
            and all(request.at_ms < scan.at_ms for request in view.operations[-1:])
        )
        interval_ms = RESCAN_IDLE_MS if is_current else RESCAN_MIN_MS
        interval_ms += RESCAN_MS_PER_KEY * view.conflicts
        if not self.claim_lookup(scan_fingerprint(view), view.at_ms, interval_ms):
            return None
        return lambda reader: reader.conflicts()

    def reset_lookups(self) -> None:
        """Discard the failure of the last scan, and make a new one due."""
        self.invalidate_lookup()
        self.receive_lookup(None)

    def receive_lookup(self, result: object) -> None:
        """Clear the failure of an earlier scan."""
        self.query_one(ConflictSummary).failure = ""
        self.revision += 1

    def on_lookup_failed(self, error: "StoreError") -> None:
        """Show the failure in the summary, because the user did not ask for the scan."""
        self.query_one(ConflictSummary).failure = error.message
        self.revision += 1

    def on_descendant_focus(self, _: DescendantFocus) -> None:
        """Repaint, because the focused table gets the lines that it needs."""
        self.revision += 1
        self.host.paint()

    def paint(self, context: RenderContext) -> None:
        if context.view.conflicts <= PROMPT_RESCAN_KEYS_MAX:
            self.hasten_lookup(scan_fingerprint(context.view))
        nodes = self.query_one("#nodes", FixedTable)
        nodes.show(
            node_columns(context.view), node_rows(context), context.empty_message("no nodes yet")
        )
        self.show_gossip(partial(gossip_table, context, show_counters=self.shows_counters))
        requests = self.query_one("#operations", FixedTable)
        no_requests = NO_REQUESTS_SINCE_RESET if context.view.resets else NO_REQUESTS
        if self.host.can_start_traffic:
            no_requests += "; press T to start traffic"
        requests.show(
            OPERATION_COLUMNS,
            operation_rows(context, last_size(requests).width),
            context.empty_message(no_requests),
        )
        self._paint_summaries(context, self.lay_out(context))
        self.query_one(RingPane).picture = ring_picture(
            context, self.selected_node, self.located_key
        )
        detail = self.query_one(NodeDetail)
        if detail.display:
            detail.paint(context, nodes.cursor_key)

    def _paint_summaries(self, context: RenderContext, height: int) -> None:
        panes, width = self.query(SummaryPane), self.app.size.width
        is_boxed = height >= SUMMARY_BOX_MIN
        self.query_one(RepairSummary).selected_node = self.selected_node
        for pane in panes:
            if is_boxed:
                pane.paint(context, width // len(panes) - 2, height - 2)  # inside the border
            else:
                pane.paint(context, width, None)

    def show_gossip(self, build: Callable[[int], tuple[Sequence[Column], list[Row]]]) -> None:
        """Build the gossip matrix for its width, and keep both tables' cursors on one node."""
        gossip = self.query_one("#gossip", FixedTable)
        gossip.show(*build(last_size(gossip).width or self.app.size.width))
        other = self.query_one("#nodes", FixedTable) if self.table is gossip else gossip
        if other.cursor_key != self.table.cursor_key:
            other.move_to(self.table.cursor_key)

    def on_mount(self) -> None:
        self._arrange_columns()

    def _arrange_columns(self) -> OverviewLayout:
        """Place the ring, the tables and the node details, and return the layout.

        This does not rely on the page's own size, which is 0 when the user has just switched to it.
        """
        details = self.query(NodeDetail)
        page_height = self.query_ancestor("#pages", Container).size.height
        page_height -= self.query_one(MarkedKeyPane).line_count
        layout = OverviewLayout(*self.app.size, page_height, has_details=bool(details))
        columns, ring = layout.columns, self.query_one(RingPane)
        if columns != self._columns:
            self._columns = columns
            self.query_one("#overview-top").styles.layout = (
                "horizontal" if columns.ring else "vertical"
            )
            ring.styles.width = columns.ring or layout.width
            ring.styles.height = "100%" if columns.ring else STRIP_HEIGHT
            self.query_one("#overview-tables").styles.width = columns.tables
            details.set(display=columns.details > 0)
            details.set_styles(width=columns.details, height="100%")
        return layout

    def lay_out(self, context: RenderContext) -> int:
        """List the active faults, and size all panes. Return the height of the summaries."""
        self.query_one(MarkedKeyPane).paint(context, self.located_key)
        layout = self._arrange_columns()
        used = self.query_one(FaultPane).paint(context, self.selected_node, layout.fault_lines_max)
        stack = self.query_one("#overview-tables").query_children(FixedTable)
        tables = {table.id or "": table for table in stack}
        sizes = {
            name: layout.table_size(name, len(table.rows), table.is_wider_than(layout.table_width))
            for name, table in tables.items()
        }
        focused = next((name for name, table in tables.items() if table.has_focus), NODES)
        view = self.narrated_view
        subject = None if view is None else _NARRATED_TABLES.get(view, NODES)
        preferred = GOSSIP if self.shows_counters and focused == NODES else focused
        heights = layout.heights(sizes, used + self.count_note_lines(), preferred, subject)
        for name, table in tables.items():
            table.display = name in heights
            if table.display:
                title = self._titles.setdefault(name, str(table.border_title))
                note = _detection_note(context) if title == STATES_TITLE else ""
                if name == REQUESTS and table.rows:
                    note = f"{title} ({MARKS_LEGEND})"
                _set_height(table, heights[name], sizes[name], title, note)
        if focused not in heights:
            self.screen.set_focus(tables[next(iter(heights))])
        height = heights.get(SUMMARIES, 0)
        summaries = self.query_one(f"#{SUMMARIES}")
        summaries.display = height > 0
        summaries.styles.height = height
        summaries.set_class(height >= SUMMARY_BOX_MIN, "-boxes")
        return height

    def count_note_lines(self) -> int:
        """Return the height of any text that a subclass shows outside the panes."""
        return 0


def _detection_note(context: RenderContext) -> str:
    """Say why the current failure is detected as quickly or as slowly as it is, if there is one."""
    view = context.view
    if any(node.process is ProcessStatus.DEAD for node in view.nodes.values()):
        return KILL_TITLE
    return CUT_TITLE if any(fault.cuts for fault in view.faults.values()) else ""


def _set_height(table: FixedTable, height: int, size: TableSize, title: str, note: str) -> None:
    """Resize a table. One without room for a row keeps its place in the order of the Tab key.

    A `note` takes the place of the title, unless the title must say how to expand the table.
    """
    has_rows = height > size.frame or table.has_focus
    table.styles.height = height if has_rows else min(height, 1)
    table.set_class(has_rows, "panel").set_class(not has_rows, "-collapsed")
    table.set_class(height > 0 and not has_rows, "-title-only")
    is_cut_off = table.id == GOSSIP and height < size.full
    is_expandable = (is_cut_off or not has_rows) and not table.has_focus
    title = title + EXPAND_HINT if is_expandable else note or title
    if title != table.border_title:
        table.border_title = title
