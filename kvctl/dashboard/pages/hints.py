"""The hints page, which shows each hinted handoff queue and its drain rate."""

from __future__ import annotations

from collections.abc import Sequence

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Container

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.snapshot import HISTORY_MAX, Condition, HintQueueView
from kvctl.dashboard.actions.context_menu import Menu, MenuItem, node_menu_items
from kvctl.dashboard.pages.base import Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.activity_pane import ActivityPane
from kvctl.dashboard.widgets.fixed_table import Cell, Column, Row, column_widths
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN, condition_label, condition_style
from kvctl.dashboard.widgets.key_hints import cluster_key
from kvctl.dashboard.widgets.load_chart import SCALE_WIDTH, peak_of, titled_chart, trend
from kvctl.dashboard.widgets.node_rows import format_age, format_compact_bytes, format_count
from kvctl.dashboard.widgets.sorted_table import SortedTable
from kvctl.dashboard.widgets.wrapped_text import TextPane
from kvctl.text.node_names import natural_order
from kvctl.text.plural import pluralize

COLUMNS = (
    Column("HOLDER", 6),
    Column("TARGET", 6),
    Column("STATE", 11),
    Column("QUEUED", 6, right=True),
    Column("BYTES", 6, right=True),
    Column("OLDEST", 6, right=True),
    Column("DRAIN/S", 7, right=True),
    Column("ETA", 6, right=True),
    Column("TREND", 12, max_width=HISTORY_MAX),
)
_HOLD = MenuItem("h", "pause all hint delivery", ("hints", "hold"))
_RELEASE = MenuItem("r", "resume all hint delivery", ("hints", "release"))
_EVENT_KINDS = ("hint_stored", "hint_delivered", "hint_dropped")
_INTRODUCTION = (
    "When a replica is unreachable, another node stores a hint",
    "for each write that the replica misses, and delivers the",
    "hints when the replica is back.",
)
_EXERCISE = (
    "",
    "To see hinted handoff:",
    "  1. Select a node on page 1, and press K to kill it.",
    "  2. Write a few keys, as in `:put cart apples`.",
    "  3. Press R to start the node, and watch the queues drain.",
)


class HintsPage(Page):
    """The page that lists hint queues by holder and target."""

    NAME = "hints"
    SUMMARY = "hinted handoff queues"
    KEYS = (
        cluster_key(
            "f", "deliver now", "push", "Deliver the hints stored on the selected node now."
        ),
    )
    SCOPED_CSS = False
    DEFAULT_CSS = """
    HintsPage #hint-queues { height: auto; min-height: 3; max-height: 50%; }
    HintsPage #hint-details { height: 1fr; }
    HintsPage #hint-queue { height: 2fr; }
    .-low HintsPage #hint-details { display: none; }
    .-low HintsPage #hint-queues { max-height: 100%; }
    """

    def __init__(self) -> None:
        super().__init__()
        self._queues: dict[str, HintQueueView] = {}

    def compose(self) -> ComposeResult:
        yield panel("hinted handoff queues", SortedTable(id="hint-queues"))
        with Container(id="hint-details"):
            yield panel("selected queue", TextPane(id="hint-queue"))
            yield panel("recent hint events", ActivityPane(_EVENT_KINDS, id="hint-events"))

    @property
    def queue(self) -> HintQueueView | None:
        """The queue under the cursor."""
        return self._queues.get(self.table.cursor_key)

    def row_nodes(self, key: str) -> Sequence[str]:
        """Return the target node of a queue."""
        return [self._queues[key].latest.target] if key in self._queues else []

    def paint(self, context: RenderContext) -> None:
        # Drained queues come last, so that they do not push pending ones out of a short table.
        queues = sorted(
            context.view.hints.items(),
            key=lambda item: (not item[1].latest.count, [*map(natural_order, item[0])]),
        )
        self._queues = {
            " ".join(names): queue for names, queue in queues if context.matches(*names)
        }
        trend_width = column_widths(COLUMNS, self.table.size.width)[-1]
        counts = {
            key: [row.count for _, row in queue.told][-trend_width:]
            for key, queue in self._queues.items()
        }
        peak = peak_of(*counts.values())
        rows = [
            _row(context, key, queue, trend(counts[key], trend_width, peak))
            for key, queue in self._queues.items()
        ]
        self.table.show(COLUMNS, rows, context.empty_message("no pending hints"))
        pane, queue = self.query_one("#hint-queue", TextPane), self.queue
        pane.border_title = "hinted handoff" if queue is None else "selected queue"
        if queue is None:
            pane.show(*_INTRODUCTION, *(() if context.read_only else _EXERCISE))
        else:
            pane.show(*_queue_lines(context, queue, *pane.size))
        self.query_one(ActivityPane).paint(context)

    def action_push(self) -> None:
        """Deliver the hints of the holder under the cursor."""
        queue = self.queue
        if queue is None or not queue.latest.count:
            self.show_message("no hints to deliver")
        elif queue.latest.held:
            self.show_message(
                "hint delivery is paused", "press Enter, then press r to resume delivery"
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


def _row(context: RenderContext, key: str, queue: HintQueueView, sparkline: str) -> Row:
    """Build the row for a queue, which is marked as stale if its holder is not responding."""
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
    if queue.holder in context.offline:
        sizes = (format_count(latest.count), format_compact_bytes(latest.bytes))
        texts = (queue.holder, latest.target, f"stale {format_age(since_ms)}", *sizes, *"---", "")
        return Row(key, tuple(Cell(text, DIM) for text in texts))
    condition = _target_condition(context, latest.target)
    state = Cell(condition_label(condition), condition_style(condition))
    if latest.target not in context.offline and context.is_cut(queue.holder, latest.target):
        state = Cell("unreachable", BAD)
    drained, eta_s = queue.drained_per_s, queue.eta_s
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
            Cell(sparkline, WARN),
        ),
    )


def _queue_lines(
    context: RenderContext, queue: HintQueueView, width: int, height: int
) -> list[Text]:
    """Say what a queue is waiting for, and chart its length if there is room."""
    lines = [Text(_describe_queue(context, queue))]
    plot_height = height - 3
    if plot_height < 2 or width <= SCALE_WIDTH:
        return lines
    counts = [row.count for _, row in queue.told]
    lines += titled_chart(
        "pending hints", counts, lambda n: format_count(round(n)), WARN, (width, plot_height)
    )
    first, last = (
        f"{format_age(max(0, context.now_ms - at_ms))} ago"
        for at_ms in (queue.told[0][0], queue.at_ms)
    )
    times = " " * SCALE_WIDTH + first + last.rjust(width - SCALE_WIDTH - len(first))
    return [*lines, Text(times, DIM)]


def _describe_queue(context: RenderContext, queue: HintQueueView) -> str:
    holder, latest = queue.holder, queue.latest
    if not latest.count:
        return f"{holder} has no more hints for {latest.target}."
    summary = f"{holder} has {pluralize(latest.count, 'hint')} for {latest.target}"
    if latest.held:
        return f"{summary}, but hint delivery is paused."
    if holder not in serving_nodes(context.view):
        return f"{summary}, but {holder} is not responding."
    return f"{summary} and delivers hints whenever it can reach {latest.target}."


def _target_condition(context: RenderContext, target: str) -> Condition:
    """Return the condition of a hint queue's target.

    If the target is a data center, such as `@b`, return the condition that its nodes share.
    """
    names = context.view.data_centers.get(target[1:], ()) if target.startswith("@") else [target]
    conditions = {context.conditions.get(name, Condition.UNKNOWN) for name in names}
    return conditions.pop() if len(conditions) == 1 else Condition.UNKNOWN
