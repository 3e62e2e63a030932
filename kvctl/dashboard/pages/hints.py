"""The hints page, which shows each hinted handoff queue and its drain rate."""

from __future__ import annotations

from textual.app import ComposeResult

from kvctl.analysis.diagrams.sparkline import sparkline
from kvctl.analysis.model.state import HISTORY_MAX, Condition, HintQueueView
from kvctl.dashboard.actions.menu import Menu, MenuItem, node_menu_items
from kvctl.dashboard.pages.base import Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import Cell, Column, Row, column_widths
from kvctl.dashboard.widgets.glyphs import DIM, OK, WARN, condition_label, condition_style
from kvctl.dashboard.widgets.key_names import cluster_key
from kvctl.dashboard.widgets.node_rows import format_age, format_compact_bytes, format_count
from kvctl.dashboard.widgets.sorted_table import SortedTable
from kvctl.text.node_names import natural_order
from kvctl.text.plural import pluralize

COLUMNS = (
    Column("HOLDER", 6),
    Column("TARGET", 6),
    Column("STATE", 10),
    Column("QUEUED", 6, right=True),
    Column("BYTES", 6, right=True),
    Column("OLDEST", 6, right=True),
    Column("DRAIN/S", 7, right=True),
    Column("ETA", 6, right=True),
    Column("TREND", 12, max_width=HISTORY_MAX),
)
_HOLD = MenuItem("h", "pause all hint delivery", ("hints", "hold"))
_RELEASE = MenuItem("r", "resume all hint delivery", ("hints", "release"))


class HintsPage(Page):
    """The page that lists hint queues by holder and target."""

    NAME = "hints"
    SUMMARY = "hinted handoff queues"
    KEYS = (
        cluster_key("f", "deliver now", "push", "Deliver the selected holder's hints immediately."),
    )
    DEFAULT_CSS = "HintsPage #hint-queues { height: 1fr; }"

    def __init__(self) -> None:
        super().__init__()
        self._queues: dict[str, HintQueueView] = {}

    def compose(self) -> ComposeResult:
        yield panel("hinted handoff queues", SortedTable(id="hint-queues"))

    @property
    def queue(self) -> HintQueueView | None:
        """The queue under the cursor."""
        return self._queues.get(self.table.cursor_key)

    @property
    def selected_node(self) -> str:
        """The target node of the queue under the cursor."""
        return "" if self.queue is None else self.queue.latest.target

    def paint(self, context: RenderContext) -> None:
        queues = sorted(context.view.hints.items(), key=lambda item: [*map(natural_order, item[0])])
        self._queues = {
            " ".join(names): queue for names, queue in queues if context.matches(*names)
        }
        trend_width = column_widths(COLUMNS, self.table.size.width)[-1]
        rows = [_row(context, key, queue, trend_width) for key, queue in self._queues.items()]
        self.table.show(COLUMNS, rows, context.empty_message("no pending hints"))

    def action_push(self) -> None:
        """Deliver the hints of the holder under the cursor."""
        queue = self.queue
        if queue is None or not queue.latest.count:
            self.show_message("no hints to deliver")
        elif queue.latest.held:
            self.show_message(
                "hint delivery is paused", "press Enter and then r to resume delivery"
            )
        else:
            self.host.submit_command("handoff", queue.holder)

    def menu(self, context: RenderContext) -> Menu | None:
        """Return a menu with the actions for the selected queue and its target node."""
        queue = self.queue
        if queue is None:
            # The user may want to pause delivery before any hints exist.
            return Menu("hints", ["No hints are pending."], [_HOLD, _RELEASE])
        count, target = queue.latest.count, queue.latest.target
        summary = f"{queue.holder} has {pluralize(count, 'pending hint')} for {target}."
        choices = [
            MenuItem("f", "deliver hints now", "push"),
            _RELEASE if queue.latest.held else _HOLD,
        ]
        if target in context.view.nodes:
            choices += node_menu_items(context, target)
        return Menu(f"hints for {target}", [summary], choices)


def _row(context: RenderContext, key: str, queue: HintQueueView, trend_width: int) -> Row:
    """Build the row for a queue. `trend_width` is the width of the sparkline column."""
    latest, since_ms = queue.latest, max(0, context.now_ms - queue.at_ms)
    if not latest.count:
        peak_ms, peak = queue.peak
        summary = f"{peak.count} in {format_age(queue.at_ms - peak_ms)}"
        others = (Cell(text, DIM) for text in ("0", "-", format_age(since_ms), "-", "-", summary))
        names = (Cell(queue.holder, DIM), Cell(latest.target, DIM))
        # A queue can also become empty because its hints were dropped.
        is_delivered = any(
            event.kind == "hint_delivered" and event.at_ms >= peak_ms and event.node == queue.holder
            for event in context.view.events
            if event.fields.get("target") == latest.target and not event.fields.get("queued")
        )
        return Row(key, (*names, Cell("delivered" if is_delivered else "empty", OK), *others))
    condition = _target_condition(context, latest.target)
    state = Cell(condition_label(condition), condition_style(condition))
    drained, eta_s = queue.drained_per_s, queue.eta_s
    counts = [row.count for _, row in queue.told]
    return Row(
        key,
        (
            Cell(queue.holder, "bold"),
            Cell(latest.target, "bold"),
            Cell("held", f"bold {WARN}") if latest.held else state,
            Cell(format_count(latest.count), WARN),
            Cell(format_compact_bytes(latest.bytes)),
            Cell(format_age(latest.oldest_ms + since_ms)),  # hints keep aging between polls
            Cell(f"{drained:.1f}" if drained else "-", OK if drained else DIM),
            Cell("-" if eta_s is None else format_age(round(eta_s * 1000))),
            Cell(sparkline(counts, trend_width), WARN),
        ),
    )


def _target_condition(context: RenderContext, target: str) -> Condition:
    """Return the condition of a node, or the one shared by a data center's nodes (`@b`)."""
    names = context.view.data_centers.get(target[1:], ()) if target.startswith("@") else [target]
    conditions = {context.conditions.get(name, Condition.UNKNOWN) for name in names}
    return conditions.pop() if len(conditions) == 1 else Condition.UNKNOWN
