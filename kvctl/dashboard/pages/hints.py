"""The hints page, which shows each hinted handoff queue, and the keys in the selected one."""

from collections.abc import Sequence

from msgspec.structs import replace
from textual.app import ComposeResult
from textual.containers import Container

from kvctl.analysis.cluster_view.snapshot import HISTORY_MAX, ClusterView, HintQueueView
from kvctl.analysis.keys.hinted_keys import HintedKeys
from kvctl.cluster.hint_states import HintState
from kvctl.dashboard.actions.context_menu import Menu, MenuItem, node_menu_items
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.model.hint_queues import QueueStatus, hint_queues
from kvctl.dashboard.pages.base import Lookup, Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.activity_pane import ActivityPane
from kvctl.dashboard.widgets.convergence_text import describe_silence
from kvctl.dashboard.widgets.fixed_table import Cell, Column, Row, column_widths
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN
from kvctl.dashboard.widgets.hinted_key_table import HintedKeyTable
from kvctl.dashboard.widgets.key_hints import Key, cluster_key
from kvctl.dashboard.widgets.load_chart import peak_of, trend
from kvctl.dashboard.widgets.node_rows import format_age, format_compact_bytes, format_count
from kvctl.dashboard.widgets.sorted_table import SortedTable
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.text.plural import pluralize
from kvctl_node.errors import StoreError
from kvctl_node.protocol.admin_messages import HintKeysAnswer
from kvctl_node.protocol.events import HintEvent, types_by_kind

COLUMNS = (
    Column("HOLDER", 6),
    Column("TARGET", 6),
    Column("STATE", 14),
    Column("QUEUED", 6, right=True),
    Column("BYTES", 6, right=True),
    Column("OLDEST", 6, right=True),
    Column("DRAIN/S", 7, right=True),
    Column("ETA", 6, right=True),
    Column("TREND", 7, max_width=HISTORY_MAX),
)
_HOLD = MenuItem("h", "pause all hint delivery", ("hints", "hold"))
_RELEASE = MenuItem("r", "resume all hint delivery", ("hints", "release"))
_EVENT_KINDS = types_by_kind(HintEvent.__subclasses__())
_LIST_KEY = Key(
    "tab", "key list", about="Move between the queues and the keys in the selected one."
)
_OPEN_KEY = Key("enter", "open key", about="In the list of keys, open the selected key's page.")
_INTRODUCTION = (
    "When a replica is unreachable, another node stores a hint",
    "for each key whose writes the replica misses, and delivers",
    "the hints when the replica is back.",
)
_EXERCISE = (
    "",
    "To see hinted handoff:",
    "  1. Select a node on page 1, and press K to kill it.",
    "  2. Write a few keys, as in `:put cart apples`.",
    "  3. With that node selected, press R, and watch the queues drain.",
)


class HintsPage(Page):
    """The page that lists hint queues by holder and target."""

    NAME = "hints"
    SUMMARY = "hinted handoff queues"
    KEYS = (
        _OPEN_KEY,
        _LIST_KEY,
        cluster_key(
            "f", "deliver now", "push", "Deliver the hints stored on the selected node now."
        ),
    )
    SCOPED_CSS = False
    DEFAULT_CSS = """
    HintsPage #hint-queues { height: auto; min-height: 3; max-height: 50%; }
    HintsPage #hint-details { height: 1fr; }
    HintsPage #hint-queue { height: auto; }
    HintsPage #hint-keys { height: 2fr; }
    .-low HintsPage #hint-details { display: none; }
    .-low HintsPage #hint-queues { max-height: 100%; }
    """

    def __init__(self) -> None:
        super().__init__()
        self._queues: dict[str, QueueStatus] = {}
        self._listings: dict[tuple[str, str], HintedKeys] = {}
        """The keys of the queues in the last lookup, by holder and target."""
        self._filters_keys = False
        """Whether the filter applies to keys, because it matches no node."""
        self._key_table = HintedKeyTable(id="hint-keys")

    def compose(self) -> ComposeResult:
        yield panel("hinted handoff queues", SortedTable(id="hint-queues"))
        with Container(id="hint-details"):
            yield panel("selected queue", WrappedText(id="hint-queue"))
            yield panel("keys", self._key_table)
            yield panel("recent hint events", ActivityPane(_EVENT_KINDS, id="hint-events"))

    @property
    def queue(self) -> QueueStatus | None:
        """The queue under the cursor."""
        return self._queues.get(self.table.cursor_key)

    def row_nodes(self, key: str) -> Sequence[str]:
        """Return the target node of a queue."""
        return [self._queues[key].target] if key in self._queues else []

    @property
    def selected_key(self) -> str:
        """The key under the cursor of the list of keys."""
        return self._key_table.cursor_key

    @property
    def offered_keys(self) -> tuple[Key, ...]:
        keys = self._key_table
        if not keys.rows:
            return tuple(key for key in self.KEYS if key not in (_OPEN_KEY, _LIST_KEY))
        hidden = _LIST_KEY if keys.has_focus else _OPEN_KEY
        return tuple(key for key in self.KEYS if key != hidden)

    def on_descendant_focus(self) -> None:
        """Repaint, because the keys on offer depend on the focus."""
        self.revision += 1
        self.host.paint()

    # ------------------------------------------------------------ lookups

    def lookup(self, view: ClusterView) -> Lookup | None:
        """List the keys in the selected queue, or in all queues if the filter applies to keys."""
        pairs = [
            (queue.holder, queue.target)
            for queue in (hint_queues(view) if self._filters_keys else [self.queue])
            if queue is not None and _is_listable(queue)
        ]
        return (lambda reader: [reader.hinted_keys(*pair) for pair in pairs]) if pairs else None

    @property
    def awaits_recovery(self) -> bool:
        """Always true, because a lookup is slow only while it waits for a node."""
        return True

    def receive_lookup(self, result: object) -> None:
        assert isinstance(result, list)
        self._listings = {(listing.holder, listing.target): listing for listing in result}
        self.revision += 1
        self.host.paint()

    def on_lookup_failed(self, error: StoreError) -> None:
        """Show the failure in place of the keys, which are no longer known."""
        pairs = self.host.view.hints
        self.receive_lookup([HintedKeys(*pair, problem=error.message) for pair in pairs])

    def reset_lookups(self) -> None:
        self._listings = {}

    # ------------------------------------------------------------ painting

    def paint(self, context: RenderContext) -> None:
        self._queues = {f"{queue.holder} {queue.target}": queue for queue in self._filter(context)}
        trend_width = column_widths(COLUMNS, self.table.size.width)[-1]
        counts = {
            key: [row.count for _, row in queue.history.told][-trend_width:]
            for key, queue in self._queues.items()
        }
        peak = peak_of(*counts.values())
        rows = [
            _row(context, key, queue, trend(counts[key], trend_width, peak))
            for key, queue in self._queues.items()
        ]
        self.table.show(COLUMNS, rows, context.empty_message(describe_no_hints(context)))
        pane, queue = self.query_one("#hint-queue", WrappedText), self.queue
        pane.border_title = "hinted handoff" if queue is None else "selected queue"
        if queue is None:
            pane.show(*_INTRODUCTION, *(() if context.read_only else _EXERCISE))
        else:
            pane.show(_describe_queue(queue) + _describe_other_holders(context, queue))
        self._paint_keys(context, queue)
        self.query_one(ActivityPane).paint(context)

    def _filter(self, context: RenderContext) -> list[QueueStatus]:
        """Return the queues whose nodes match the filter, or else those whose keys may match."""
        queues = hint_queues(context.view)
        listable = {(queue.holder, queue.target) for queue in queues if _is_listable(queue)}
        self._listings = {pair: keys for pair, keys in self._listings.items() if pair in listable}
        names = (*context.view.nodes, *(queue.target for queue in queues))
        self._filters_keys = context.kind is not FeedKind.REPLAY and not context.matches(*names)
        if not self._filters_keys:
            return [queue for queue in queues if context.matches(queue.holder, queue.target)]
        matching, uncertain = [], []
        for queue in queues:
            head, problem = self._keys_of(context, queue)
            if head is not None and _matching_keys(context, head).keys:
                matching.append(queue)
            elif problem or (head is not None and head.count > len(head.keys)):
                uncertain.append(queue)
        return matching + uncertain

    def _paint_keys(self, context: RenderContext, queue: QueueStatus | None) -> None:
        table = self._key_table
        if queue is None and table.has_focus:
            self.focus_main_widget()
        table.display = queue is not None
        if queue is None:
            table.paint(None, "")
            return
        self.hasten_lookup((queue.holder, queue.target, queue.pending, self._filters_keys))
        head, problem = self._keys_of(context, queue)
        if head is not None and self._filters_keys:
            table.paint(_matching_keys(context, head), "none of these keys matches the filter")
        else:
            table.paint(head, problem or "none")
        title = f"keys whose writes {queue.target} missed, held by {queue.holder}"
        if head is not None and head.count > len(head.keys):
            title += f" (the first {len(head.keys)}; {head.count - len(head.keys):,} not shown)"
        if title != table.border_title:
            table.border_title = title

    def _keys_of(
        self, context: RenderContext, queue: QueueStatus
    ) -> tuple[HintKeysAnswer | None, str]:
        """Return the head of the queue, or else the reason why its keys are unknown."""
        if not queue.pending:
            return None, ""
        if context.kind is FeedKind.REPLAY:
            return None, context.no_history("hinted keys", "a recording contains only counts")
        if queue.state == HintState.STALE:
            return None, f"unknown, because {queue.holder} is not responding"
        listing = self._listings.get((queue.holder, queue.target))
        if listing is None:
            return None, "press Space to unfreeze the display" if context.frozen else "loading..."
        return listing.head, listing.problem

    # ------------------------------------------------------------ actions

    def action_push(self) -> None:
        """Deliver the hints of the holder under the cursor."""
        queue = self.queue
        if queue is None or not queue.pending:
            self.show_message("no hints to deliver")
        elif queue.history.latest.held:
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
        count, target = queue.pending, queue.target
        summary = f"{queue.holder} has {pluralize(count, 'pending hint')} for {target}."
        choices = [
            MenuItem("f", "deliver hints now", "push", leads_to_change=True),
            _RELEASE if queue.history.latest.held else _HOLD,
        ]
        if target in context.view.nodes:
            choices += node_menu_items(context, target)
        return Menu(f"hints for {target}", [summary], choices)


def _is_listable(queue: QueueStatus) -> bool:
    return queue.pending > 0 and queue.state != HintState.STALE


def _matching_keys(context: RenderContext, head: HintKeysAnswer) -> HintKeysAnswer:
    rows = (row for row in head.keys if context.matches(row.key.decode("utf-8", "replace")))
    return replace(head, keys=tuple(rows))


def describe_no_hints(context: RenderContext) -> str:
    """Say that there are no hints, as far as the responding nodes can tell."""
    view, silence = context.view, describe_silence(context)
    if len(view.silent) == len(view.nodes):
        return f"unknown: {silence}"
    return f"no hints on the responding nodes; {silence}" if silence else "no pending hints"


def _describe_drain(history: HintQueueView) -> str:
    """Return the peak length of an empty queue, and the time that it took to drain, if known."""
    peak_ms, peak = history.peak
    count = format_count(peak.count)
    if not any(peak_ms < at_ms < history.at_ms for at_ms, _ in history.told):
        return f"peak {count}"  # The time would only be that between two polls.
    return f"{count} in {format_age(history.at_ms - peak_ms)}"


def _row(context: RenderContext, key: str, queue: QueueStatus, sparkline: str) -> Row:
    """Build the row for a queue, which is marked as stale if its holder is not responding."""
    history = queue.history
    latest, since_ms = history.latest, max(0, context.now_ms - history.at_ms)
    if not queue.pending:
        names = (Cell(queue.holder, DIM), Cell(queue.target, DIM))
        others = (Cell(text, DIM) for text in ("0", *"----", _describe_drain(history)))
        return Row(key, (*names, Cell(queue.state, OK), *others))
    if queue.state == HintState.STALE:
        sizes = (format_count(latest.count), format_compact_bytes(latest.bytes))
        texts = (queue.holder, queue.target, f"stale {format_age(since_ms)}", *sizes, *"---", "")
        return Row(key, tuple(Cell(text, DIM) for text in texts))
    drained, eta_s = (0.0, None) if queue.is_blocked else (history.drained_per_s, history.eta_s)
    return Row(
        key,
        (
            Cell(queue.holder, "bold"),
            Cell(queue.target, "bold"),
            Cell(queue.state, _state_style(queue)),
            Cell(format_count(latest.count), WARN),
            Cell(format_compact_bytes(latest.bytes)),
            Cell(format_age(latest.oldest_ms + since_ms)),  # hints keep aging between polls
            Cell(f"{drained:.1f}" if drained else "-", OK if drained else DIM),
            Cell("-" if eta_s is None else format_age(round(eta_s * 1000))),
            Cell(sparkline, WARN),
        ),
    )


def _state_style(queue: QueueStatus) -> str:
    if queue.state == HintState.HELD:
        return f"bold {WARN}"
    return BAD if queue.is_blocked else OK


def _describe_queue(queue: QueueStatus) -> str:
    if not queue.pending:
        return f"{queue.holder} has no more hints for {queue.target}."
    summary = f"{queue.holder} has {pluralize(queue.pending, 'hint')} for {queue.target}"
    if queue.is_blocked:
        return f"{summary}, but {queue.reason}."
    return f"{summary} and is sending {'it' if queue.pending == 1 else 'them'}."


def _describe_other_holders(context: RenderContext, queue: QueueStatus) -> str:
    """Point out that the selected queue is only a part of what its target has missed."""
    queues = hint_queues(context.view)
    total = sum(other.pending for other in queues if other.target == queue.target)
    return f" Other holders have {total - queue.pending:,} more." if total > queue.pending else ""
