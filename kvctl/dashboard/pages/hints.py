"""The hints page, which shows each hinted handoff queue and its drain rate."""

from __future__ import annotations

from textual.app import ComposeResult

from kvctl.analysis.diagrams.sparkline import sparkline
from kvctl.analysis.model.state import HISTORY_MAX, Condition, HintQueueView
from kvctl.dashboard.actions.menu import Choice, Menu, node_choices
from kvctl.dashboard.pages.base import Page, panel
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.fixed_table import Cell, Column, Row, widths_of
from kvctl.dashboard.widgets.glyphs import DIM, OK, WARN, state_text, style_of
from kvctl.dashboard.widgets.key_names import Key
from kvctl.dashboard.widgets.node_rows import age_text, bytes_text, count_text
from kvctl.dashboard.widgets.sorted_table import SortedTable
from kvctl.text.node_names import natural_order
from kvctl.text.plural import counted

COLUMNS = (
    Column("HOLDER", 6),
    Column("TARGET", 6),
    Column("STATE", 10),
    Column("QUEUED", 6, right=True),
    Column("BYTES", 6, right=True),
    Column("OLDEST", 6, right=True),
    Column("DRAIN/S", 7, right=True),
    Column("ETA", 6, right=True),
    Column("TREND", 12, most=HISTORY_MAX),
)
_HOLD = Choice("h", "pause all hint delivery", ("hints", "hold"))
_RELEASE = Choice("r", "resume all hint delivery", ("hints", "release"))


class HintsPage(Page):
    """The page that lists hint queues by holder and target."""

    NAME = "hints"
    SUMMARY = "hinted handoff queues"
    KEYS = (Key("f", "deliver now", "push", acts=True),)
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
        return "" if self.queue is None else self.queue.now.target

    def paint(self, scene: Scene) -> None:
        queues = sorted(scene.view.hints.items(), key=lambda item: [*map(natural_order, item[0])])
        self._queues = {" ".join(names): queue for names, queue in queues if scene.matches(*names)}
        trend_width = widths_of(COLUMNS, self.table.size.width)[-1]
        rows = [_row(scene, key, queue, trend_width) for key, queue in self._queues.items()]
        self.table.show(COLUMNS, rows, scene.why_empty("no pending hints"))

    def action_push(self) -> None:
        """Deliver the hints of the holder under the cursor."""
        queue = self.queue
        if queue is None or not queue.now.count:
            self.say("no hints to deliver")
        elif queue.now.held:
            self.say("hint delivery is paused", "press Enter, then r to resume it")
        else:
            self.host.act("handoff", queue.holder)

    def menu(self, scene: Scene) -> Menu | None:
        """Return a menu with the actions for the selected queue and its target node."""
        queue = self.queue
        if queue is None:
            # The user may want to pause delivery before any hints exist.
            return Menu("hints", ["No hints are pending."], [_HOLD, _RELEASE])
        count, target = queue.now.count, queue.now.target
        summary = f"{queue.holder} has {counted(count, 'pending hint')} for {target}."
        choices = [Choice("f", "deliver hints now", "push"), _RELEASE if queue.now.held else _HOLD]
        if target in scene.view.nodes:
            choices += node_choices(scene, target)
        return Menu(f"hints for {target}", [summary], choices)


def _row(scene: Scene, key: str, queue: HintQueueView, trend: int) -> Row:
    """Build the row for a queue. `trend_width` is the width of the sparkline column."""
    latest, since_ms = queue.now, max(0, scene.now_ms - queue.at_ms)
    if not latest.count:
        peak_ms, peak = queue.peak
        summary = f"{peak.count} in {age_text(queue.at_ms - peak_ms)}"
        others = (Cell(text, DIM) for text in ("0", "-", age_text(since_ms), "-", "-", summary))
        names = (Cell(queue.holder, DIM), Cell(latest.target, DIM))
        # A queue can also become empty because its hints were dropped.
        is_delivered = any(
            event.kind == "hint_delivered" and event.at_ms >= peak_ms and event.node == queue.holder
            for event in scene.view.events
            if event.fields.get("target") == latest.target and not event.fields.get("queued")
        )
        return Row(key, (*names, Cell("delivered" if is_delivered else "empty", OK), *others))
    condition = _condition_of(scene, latest.target)
    state = Cell(state_text(condition), style_of(condition))
    drained, eta_s = queue.drained_per_s, queue.eta_s
    counts = [row.count for _, row in queue.told]
    return Row(
        key,
        (
            Cell(queue.holder, "bold"),
            Cell(latest.target, "bold"),
            Cell("held", f"bold {WARN}") if latest.held else state,
            Cell(count_text(latest.count), WARN),
            Cell(bytes_text(latest.bytes)),
            Cell(age_text(latest.oldest_ms + since_ms)),  # hints keep aging between polls
            Cell(f"{drained:.1f}" if drained else "-", OK if drained else DIM),
            Cell("-" if eta_s is None else age_text(round(eta_s * 1000))),
            Cell(sparkline(counts, trend), WARN),
        ),
    )


def _condition_of(scene: Scene, target: str) -> Condition:
    """Return the condition of a node, or the one shared by a data center's nodes (`@b`)."""
    names = scene.view.centers.get(target[1:], ()) if target.startswith("@") else [target]
    conditions = {scene.conditions.get(name, Condition.UNKNOWN) for name in names}
    return conditions.pop() if len(conditions) == 1 else Condition.UNKNOWN
