"""The key page: one key's place on the ring, each node's copy of it, and its history.

The copies and the history come from a lookup. A replay has no lookups, and Cassandra does not
report its copies, so there the page shows what the view says about the key.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import ClassVar

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Container, Vertical
from textual.timer import Timer

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.keys.copy_table import HEADINGS, PROPOSAL_NOTE, copy_notes, describe_problem
from kvctl.analysis.keys.key_log import KeyHistory
from kvctl.analysis.keys.key_verdict import describe_verdict
from kvctl.analysis.keys.stored_records import FormatValue
from kvctl.dashboard.actions.context_menu import Menu
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.key_reports import KeyReport
from kvctl.dashboard.model.explanations import Explanation
from kvctl.dashboard.model.key_facts import KeyPlace, observed_history, place_key, scanned_conflict
from kvctl.dashboard.model.short_keys import shorten_key
from kvctl.dashboard.pages.base import Lookup, Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.copy_rows import (
    SIDE_COLUMN,
    CopyTable,
    RowGroup,
    copy_groups,
    node_group,
    node_of,
    version_group,
)
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.glyphs import BAD, DIM, ELLIPSIS, OK, WARN
from kvctl.dashboard.widgets.history_pane import HistoryPane
from kvctl.dashboard.widgets.key_hints import Key
from kvctl.dashboard.widgets.placement_panes import PlacementPane
from kvctl.dashboard.widgets.wrapped_text import WrappedText, last_size
from kvctl.engine.key_copies import KeyCopies
from kvctl.health.node_states import Condition
from kvctl.text.dots import format_dot
from kvctl.text.width import clip
from kvctl_node.errors import StoreError

HIGHLIGHT_S = 3.0
SCROLL_STEP = 10
"""The number of characters by which an arrow key scrolls the values."""
MENU_VALUE_MAX = 20_000
STRIP_LINES_MIN = 6
_BELOW_STRIP_LINES = 14
"""The lines that the verdict, the copies, the history and their borders need."""
_VERDICT_STYLES = {"converged": OK, "absent": DIM, "unknown": BAD}


class KeyPage(Page):
    """The page that follows one key."""

    NAME = "key"
    SUMMARY = "one key's place on the ring, its copies and its history"
    KEYS: ClassVar[tuple[Key, ...]] = (
        Key("esc", "back", about="Return to the previous page."),
        Key("enter", "whole row", about="Show the selected copy with its values in full."),
        Key("left/right", "scroll", "scroll_values({})", about="Scroll through long values."),
        Key("w", "other key", about="Enter another key."),
    )
    STRIP_PAGE_HEIGHT_MIN: ClassVar[int] = 14
    """The page height below which the copies get the strip's room."""
    COPIES_SHARE_MAX: ClassVar[float] = 0.7
    """The part of the room below the strip that the copies may take."""
    DEFAULT_CSS = """
    KeyPage #key-verdict { max-height: 4; }
    KeyPage #key-body { height: 1fr; }
    KeyPage #key-history { height: 1fr; }
    """

    def __init__(self) -> None:
        super().__init__()
        self.key = ""
        self._report: KeyReport | None = None
        self._highlights: dict[str, Timer] = {}
        """The timer that ends the highlight of each node whose copy has just changed."""
        self._value_start: int | None = None
        """The character to which the user has scrolled the values."""
        self._layout_inputs: object = None
        self._copy_table: CopyTable | None = None

    def compose(self) -> ComposeResult:
        yield WrappedText(id="key-verdict")
        yield panel("how the key finds its replicas", PlacementPane(id="key-strip"))
        with Vertical(id="key-body"):
            table = FixedTable(id="key-copies")
            table.styles.max_height = f"{self.COPIES_SHARE_MAX:.0%}"
            yield panel("copies", table)
            yield from self.compose_history()

    def compose_history(self) -> ComposeResult:
        """Yield the widgets below the copies."""
        yield panel("history", HistoryPane(id="key-history"))

    def show_key(self, key: str) -> None:
        """Follow `key`, and discard what was read earlier."""
        self.key, self._value_start = key, None
        self.reset_lookups()
        self.table.show((), ())

    @property
    def breadcrumb(self) -> str:
        return shorten_key(self.key, 20)

    def row_nodes(self, key: str) -> Sequence[str]:
        return (node,) if (node := node_of(key)) else ()

    def explanations(self, context: RenderContext) -> Iterable[Explanation | None]:
        """Explain outages, unless they are Cassandra's, which detects failures differently."""
        return () if context.view.is_last_write_wins else super().explanations(context)

    def menu(self, context: RenderContext) -> Menu | None:
        """Return the uncut cells of the copy or the version under the cursor."""
        rows = self._copy_table.whole_rows(self.table.cursor_key) if self._copy_table else []
        lines: list[str | Text] = []
        for row in rows:
            for heading, text in zip(HEADINGS, row, strict=True):
                if text not in ("", "-"):
                    first, *others = text[:MENU_VALUE_MAX].split("\n")
                    lines += [Text.assemble((f"{heading.lower():<11}", "bold"), first), *others]
                if len(text) > MENU_VALUE_MAX:
                    lines.append(Text(f"{ELLIPSIS} copy the row to get the rest", DIM))
        return Menu(clip(self.key, 60), lines) if rows else None

    def action_scroll_values(self, by: int) -> None:
        if self._copy_table is not None:
            _, start, start_max = self._copy_table.excerpts
            start = start if self._value_start is None else self._value_start
            self._value_start = min(max(0, start + by * SCROLL_STEP), start_max)

    # ------------------------------------------------------------ lookups

    def lookup(self, view: ClusterView) -> Lookup | None:
        """Read the copies. The first lookup skips the history, which can take long to read."""
        key, with_history = self.key, self._report is not None
        if not key or view.is_last_write_wins:
            return None
        return lambda reader: reader.key_report(key, with_history=with_history)

    @property
    def awaits_recovery(self) -> bool:
        """Always true, because a lookup is slow only while it waits for a node."""
        return True

    def receive_lookup(self, result: object) -> None:
        assert isinstance(result, KeyReport)
        if result.key != self.key:
            return
        before, self._report = self._report, result
        if before is None:
            self.host.request_lookup()
        elif before.copies is not None and result.copies is not None:
            for node in _changed_nodes(before.copies, result.copies):
                self._end_highlight(node)
                end = partial(self._end_highlight, node)
                self._highlights[node] = self.set_timer(HIGHLIGHT_S, end)
        self.revision += 1
        self.host.paint()

    def on_lookup_failed(self, error: StoreError) -> None:
        """Show the failure in place of the copies, which are no longer known."""
        self._report = KeyReport(self.key, problem=error.message)
        self.revision += 1

    def reset_lookups(self) -> None:
        self._report = None
        for node in list(self._highlights):
            self._end_highlight(node)
        self.revision += 1

    def _end_highlight(self, node: str) -> None:
        if (timer := self._highlights.pop(node, None)) is not None:
            timer.stop()
            self.revision += 1

    def change_fingerprint(self, view: ClusterView) -> object:
        """Return a value that changes when the copies are likely to have changed."""
        requests = [item.at_ms for item in view.operations if item.key == self.key]
        return tuple(view.faults), view.silent, view.hints_total > 0, requests[-1:]

    # ------------------------------------------------------------ painting

    def paint(self, context: RenderContext) -> None:
        verdict = self.query_one("#key-verdict", WrappedText)
        self.query_one("#key-body").display = bool(self.key)
        if not self.key:
            self.query_one(PlacementPane).display = False
            verdict.show(Text("no key is selected; press w to enter one", DIM))
            return
        self.hasten_lookup(self.change_fingerprint(context.view))
        place = place_key(context.view, self.key)
        name = clip(self.key, max(20, self.app.size.width // 3))
        if self.key != self.key.strip():
            name = f"'{name}'"
        history = self._report and self._report.history
        cause = [Text(f"{history.cause}.")] if history and history.cause else []
        verdict.show(Text.assemble((name, "bold"), "  ", self._verdict(context)), *cause)
        self._paint_strip(context, place)
        self._paint_copies(context, () if isinstance(place, str) else place.replicas)
        self._paint_history(context)

    def _copies(self, context: RenderContext) -> KeyCopies | None:
        """Return the copies that were read last, unless the past is on display."""
        return self._report.copies if self._report and context.kind is FeedKind.LIVE else None

    def _verdict(self, context: RenderContext) -> tuple[str, str]:
        if (copies := self._copies(context)) is not None:
            return describe_verdict(copies), _VERDICT_STYLES.get(copies.document.verdict, WARN)
        if self._report is not None and context.kind is FeedKind.LIVE:
            return f"the copies cannot be read: {self._report.problem}", BAD
        if context.view.is_last_write_wins:
            return "Cassandra does not report each replica's copy; `:get` reads the value", DIM
        if context.kind is FeedKind.REPLAY:
            in_replay = "a recording does not contain the nodes' copies"
            return context.no_history("the copies", in_replay), DIM
        return "press Space to unfreeze the display" if context.frozen else "loading...", DIM

    def _paint_strip(self, context: RenderContext, place: KeyPlace | str) -> None:
        pane = self.query_one(PlacementPane)
        height = self.query_ancestor("#pages", Container).size.height
        pane.display = height >= self.STRIP_PAGE_HEIGHT_MIN
        pane.paint(
            context,
            place,
            lines_max=max(STRIP_LINES_MIN, height - _BELOW_STRIP_LINES),
            is_linearizable=self.key.startswith(context.view.linearizable),
        )

    def _paint_copies(self, context: RenderContext, replicas: Sequence[str]) -> None:
        table, copies = self.table, self._copies(context)
        width = last_size(table).width or self.app.size.width
        if context.side_names:
            width -= SIDE_COLUMN.width + 1
        inputs = (copies or context, self.key, width, self._value_start)
        if self._copy_table is None or inputs != self._layout_inputs:
            if copies is None:
                groups = partial(_observed_groups, context, self.key, replicas)
            else:
                groups = partial(copy_groups, copies)
            self._layout_inputs = inputs
            self._copy_table = CopyTable(groups, width, self._value_start)
        body_height = last_size(self.query_one("#key-body")).height
        room = int(self.COPIES_SHARE_MAX * body_height) - table.gutter.height - 1
        rows = self._copy_table.rows(context, self._highlights, room)
        table.show(self._copy_table.columns(context), rows, context.empty_message("no replicas"))
        title = "replicas" if copies is None else "copies"
        if self._copy_table.excerpts.start_max:
            title += f" ({ELLIPSIS} marks a cut value; press Enter to see all of it)"
        if title != table.border_title:
            table.border_title = title

    def _paint_history(self, context: RenderContext) -> None:
        history, empty = self._report and self._report.history, "no events found for this key"
        if context.view.is_last_write_wins:
            empty = "Cassandra does not record the history of a key"
        elif context.kind is FeedKind.REPLAY:
            source = "a replay" if context.rewound_ms is None else "a rewound display"
            note = f"{source} shows only recent requests, hints and repairs"
            history = KeyHistory(observed_history(context.view, self.key), [note])
        elif history is None:
            empty = "the history has not been read yet"
        notes = list(_notes(copies)) if (copies := self._copies(context)) else []
        self.query_one(HistoryPane).paint(history or KeyHistory(), notes, empty, context.shell)


def _observed_groups(
    context: RenderContext, key: str, replicas: Sequence[str], format_value: FormatValue
) -> list[RowGroup]:
    """Return rows for a key's replicas, and for the siblings that the latest scan found."""
    groups = []
    for name in replicas:
        condition = context.conditions.get(name, Condition.UNKNOWN)
        if condition is Condition.UP:
            groups.append(node_group(name, "replica"))
        else:
            groups.append(node_group(name, f"replica, {condition.value}", BAD))
    conflict = scanned_conflict(context.view, key)
    for number, version in enumerate(conflict.versions if conflict else ()):
        value = "(tombstone)" if version.value is None else format_value(version.value.encode())
        if version.is_cut:
            value += " (truncated)"
        remark = "sibling at the last scan"
        groups.append(version_group(number, format_dot(version.dot), value, remark))
    return groups


def _changed_nodes(before: KeyCopies, after: KeyCopies) -> Iterator[str]:
    """Yield the nodes whose copy or hints differ. A node that could not be read has not changed."""
    for node, copy in after.document.nodes.items():
        earlier = before.document.nodes.get(node)
        if earlier is None:
            if copy.versions:
                yield node
        elif node in before.objects and node in after.objects:
            is_same = before.objects[node].siblings == after.objects[node].siblings
            if not is_same or earlier.hints != copy.hints:
                yield node


def _notes(copies: KeyCopies) -> Iterator[str]:
    yield from map(describe_problem, copies.unread)
    yield from copy_notes(copies)
    if copies.document.linearizable:
        yield PROPOSAL_NOTE
