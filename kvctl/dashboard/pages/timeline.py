"""The timeline: the events of all nodes as a space-time diagram, a column for each node."""

from __future__ import annotations

from rich.text import Text
from textual.app import ComposeResult

from kvctl.analysis.diagrams.space_time import (
    clock_time,
    diagram_head,
    diagram_row,
    timeline_svg,
    timeline_text,
    with_column,
)
from kvctl.analysis.event_format import details_of, incidents, member_of, plain_words, told_by
from kvctl.analysis.feeds.refresh_rate import is_routine
from kvctl.analysis.happened_before import (
    SHIVIZ_PATTERN,
    Histories,
    clock_text,
    in_causal_order,
    key_of,
    own_count,
    shiviz_log,
)
from kvctl.dashboard.actions.menu import Menu, node_choices
from kvctl.dashboard.export import write_new_file
from kvctl.dashboard.pages.base import Page, panel
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.fixed_table import REST, SCROLLBAR_WIDTH, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, PLAIN, WARN, color_of_node, column_heads
from kvctl.dashboard.widgets.key_names import Key
from kvctl.dashboard.widgets.sorted_table import TailTable
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.errors import HomeError
from kvctl.text.plural import counted
from kvctl.text.width import steady, width_of
from kvctl_node.protocol.events import NodeEvent

EVENTS_SHOWN_MAX = 500
"""Maximum number of rows."""
TIME_WIDTH = 12
WORDS_WIDTH_MIN = 40

_KINDS = {
    BAD: ("member_down", "hint_dropped", "fault_set", "copy_lost"),
    WARN: ("member_suspected", "peer_unreachable", "hint_stored", "sibling_created"),
    OK: ("member_alive", "peer_reachable", "member_refuted", "hint_delivered", "fault_lifted"),
}
"""Style → the kinds of events that have it, the worst first."""


class TimelinePage(Page):
    """The sixth page."""

    NAME = "timeline"
    SUMMARY = "events as a space-time diagram"
    KEYS = (
        Key("up/down", "select"),
        Key("end", "follow"),
        Key("f", "show all", "fold"),
        Key("E", "export", "export"),
    )
    DEFAULT_CSS = """
    TimelinePage #events { height: 1fr; }
    TimelinePage #event { height: 4; }
    """

    def __init__(self) -> None:
        super().__init__()
        self._scene: Scene | None = None
        self._events: dict[str, list[NodeEvent]] = {}
        """Row → its events; several if folded."""
        self._rows: dict[tuple[str, int], Row] = {}
        """(first event, number of events) → its row: most stay as they are."""
        self._is_folded = True
        self._columns: tuple[str, ...] = ()
        """The nodes that have a column: the members, then those that left."""
        self._shows: tuple[object, ...] = ()
        """The inputs of the rows."""
        self._histories = Histories(())

    def compose(self) -> ComposeResult:
        yield panel("events", TailTable(id="events"))
        yield WrappedText(id="event")

    @property
    def table(self) -> TailTable:
        return self.query_one(TailTable)

    @property
    def run(self) -> list[NodeEvent]:
        """The events under the cursor."""
        return self._events.get(self.table.cursor_key, [])

    @property
    def event(self) -> NodeEvent | None:
        """The last of them."""
        return self.run[-1] if self.run else None

    @property
    def selected_node(self) -> str:
        """The node that is away or back by this event; of another event, the one that recorded
        it."""
        return "" if self.event is None else member_of(self.event) or self.event.node

    def menu(self, scene: Scene) -> Menu | None:
        """All events of the row, each in full."""
        if not self.run:
            return None
        lines = [f"{clock_time(one.at_ms)} {one.node} {told_by(one)}" for one in self.run]
        node = self.selected_node
        choices = node_choices(scene, node) if node in scene.view.nodes else ()
        return Menu(plain_words(self.run), lines, choices)

    def paint(self, scene: Scene) -> None:
        self._scene = scene
        room = self.table.size.width
        shows = (scene.view.events, scene.filter, room, self._is_folded)
        if shows != self._shows:
            self._shows = shows
            self._show_events(scene)
        self.query_one("#event", WrappedText).show(*self._detail_lines(scene), layout=False)

    def _show_events(self, scene: Scene) -> None:
        events, table = in_causal_order(scene.view.events), self.table
        self._columns = with_column(scene.view.nodes, events)
        self._histories = Histories(events)
        passing = [event for event in events if _passes(scene, event)]
        news = [event for event in passing if not (self._is_folded and is_routine(event))]
        runs = incidents(news) if self._is_folded else [[event] for event in news]
        left_out = len(passing) - len(news)
        table.border_title = (
            f"events ({left_out} hidden; press f to show all)" if left_out else "events"
        )
        self._events = {_key(run[0]): run for run in runs[-EVENTS_SHOWN_MAX:]}
        width = _column_width(self._columns, table.size.width)
        columns = _columns(self._columns, width)
        known = self._rows if columns == table.columns else {}
        runs_by_row = {(key, len(run)): run for key, run in self._events.items()}
        self._rows = {
            row: known.get(row) or _row(scene, row[0], run, self._columns, width)
            for row, run in runs_by_row.items()
        }
        rows = tuple(self._rows.values())
        table.show(columns, rows, scene.why_empty("no events yet"))

    def _detail_lines(self, scene: Scene) -> list[Text]:
        event = self.event
        if event is None:
            return []
        head = Text(f"{clock_time(event.at_ms)} {event.node} {event.kind}", "bold")
        head = Text.assemble(head, (f"  generation {event.generation}, event {event.seq}", DIM))
        if not self.table.follows:
            head.append("  paused (End to follow)", WARN)
        text = Text.assemble(("CLOCK ", DIM), clock_text(event.clock) or "unknown")
        led_by = self._histories.causes_of(event) if own_count(event) else []
        if led_by:
            told = (f"{one.node} {one.kind} (event {one.seq})" for one in led_by)
            text.append("  AFTER ", DIM).append(", ".join(told))
        if scene.view.events_missed:
            text.append(f"  {counted(scene.view.events_missed, 'event')} not recorded", WARN)
        return [head, text, Text(details_of(event.fields))]

    def action_fold(self) -> None:
        """Show all events one by one, or fold related ones and hide routine ones."""
        self._is_folded = not self._is_folded

    def action_export(self) -> None:
        """Write the events shown into three new files in the working directory."""
        if self._scene is None or not self._events:
            self.say("no events to export")
            return
        if self.app.is_web:
            self.say("the web dashboard cannot save files")
            return
        nodes = self._columns
        events = [event for run in self._events.values() for event in run]
        colors = [_color_of(self._scene, name) for name in nodes]
        details = {key_of(event): details_of(event.fields) for event in events}
        texts = {
            "txt": timeline_text(events, nodes),
            "svg": timeline_svg(events, nodes, colors),
            "shiviz.log": shiviz_log(events, details),
        }
        stem = f"kvctl-timeline-{self._scene.view.cluster}"
        try:
            text, svg, log = (write_new_file(stem, suffix, it) for suffix, it in texts.items())
        except HomeError as error:
            self.say(error.message, error.hint)
        else:
            sentence = f"exported {counted(len(events), 'event')} to {text}, {svg} and {log}"
            self.say(sentence, f"in ShiViz, parse the log with {SHIVIZ_PATTERN}")


def _key(event: NodeEvent) -> str:
    return f"{event.node} {event.generation} {event.seq}"


def _passes(scene: Scene, event: NodeEvent) -> bool:
    return not scene.filter or scene.matches(
        event.kind, event.node, details_of(event.fields), plain_words([event])
    )


def _column_width(nodes: tuple[str, ...], width: int) -> int:
    """The width of the longest name, or less if the columns would take more than half, and leave
    too little room for words."""
    widest = max([3, *(width_of(steady(name)) + 1 for name in nodes)])
    room = max(width // 2, width - TIME_WIDTH - 3 - SCROLLBAR_WIDTH - WORDS_WIDTH_MIN)
    return max(1, min(widest + 1, room // max(1, len(nodes))))


def _columns(nodes: tuple[str, ...], column_width: int) -> tuple[Column, ...]:
    heads = diagram_head(column_heads(nodes, max(1, column_width - 1)), column_width)
    diagram = Column(heads, max(4, column_width * len(nodes)))
    return (Column("TIME", TIME_WIDTH), diagram, Column("EVENT", 10, most=REST))


def _style_of(run: list[NodeEvent]) -> str:
    """Good and bad events have a colour, of several the worst; routine events are dim."""
    if is_routine(run[-1]):
        return DIM
    told = {event.kind for event in run}
    return next((style for style, kinds in _KINDS.items() if told.intersection(kinds)), PLAIN)


def _color_of(scene: Scene, name: str) -> str:
    """The colour of a node; those that left are dim."""
    place = scene.places.get(name)
    return DIM if place is None else color_of_node(place)


def _row(
    scene: Scene, key: str, run: list[NodeEvent], nodes: tuple[str, ...], column_width: int
) -> Row:
    first = run[0]
    teller = _color_of(scene, first.node)
    parts = [
        part for name in nodes for part in ((1, _color_of(scene, name)), (column_width - 1, teller))
    ]
    return Row(
        key,
        (
            Cell(clock_time(first.at_ms), DIM),
            Cell(diagram_row(run, nodes, column_width), parts=tuple(parts)),
            Cell(plain_words(run), _style_of(run)),
        ),
    )
