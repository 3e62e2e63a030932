"""The timeline page, which shows all nodes' events as a space-time diagram."""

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
"""The event kinds that get each style, most severe first."""


class TimelinePage(Page):
    """The page that lists events with one column per node."""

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
        """The events in each row, by row key. A folded row has several."""
        self._rows: dict[tuple[str, int], Row] = {}
        """Cached rows by (first event, event count), since most rows never change."""
        self._is_folded = True
        self._columns: tuple[str, ...] = ()
        """The nodes that have a column: current members, then former members."""
        self._shows: tuple[object, ...] = ()
        """The inputs from which the current rows were built."""
        self._histories = Histories(())

    def compose(self) -> ComposeResult:
        yield panel("events", TailTable(id="events"))
        yield WrappedText(id="event")

    @property
    def table(self) -> TailTable:
        return self.query_one(TailTable)

    @property
    def run(self) -> list[NodeEvent]:
        """The events in the row under the cursor."""
        return self._events.get(self.table.cursor_key, [])

    @property
    def event(self) -> NodeEvent | None:
        """The last event in the row under the cursor."""
        return self.run[-1] if self.run else None

    @property
    def selected_node(self) -> str:
        """The subject of the selected liveness event, or else the node that reported the event."""
        return "" if self.event is None else member_of(self.event) or self.event.node

    def menu(self, scene: Scene) -> Menu | None:
        """Return a menu that shows every event of the selected row in full."""
        if not self.run:
            return None
        lines = [f"{clock_time(event.at_ms)} {event.node} {told_by(event)}" for event in self.run]
        node = self.selected_node
        choices = node_choices(scene, node) if node in scene.view.nodes else ()
        return Menu(plain_words(self.run), lines, choices)

    def paint(self, scene: Scene) -> None:
        self._scene = scene
        width = self.table.size.width
        inputs = (scene.view.events, scene.filter, width, self._is_folded)
        if inputs != self._shows:
            self._shows = inputs
            self._show_events(scene)
        self.query_one("#event", WrappedText).show(*self._detail_lines(scene), layout=False)

    def _show_events(self, scene: Scene) -> None:
        events, table = in_causal_order(scene.view.events), self.table
        self._columns = with_column(scene.view.nodes, events)
        self._histories = Histories(events)
        matching = [event for event in events if _passes(scene, event)]
        visible = [event for event in matching if not (self._is_folded and is_routine(event))]
        groups = incidents(visible) if self._is_folded else [[event] for event in visible]
        hidden = len(matching) - len(visible)
        table.border_title = (
            f"events ({hidden} hidden; press f to show all)" if hidden else "events"
        )
        self._events = {_key(group[0]): group for group in groups[-EVENTS_SHOWN_MAX:]}
        width = _column_width(self._columns, table.size.width)
        columns = _columns(self._columns, width)
        cached = self._rows if columns == table.columns else {}
        groups_by_row = {(key, len(group)): group for key, group in self._events.items()}
        self._rows = {
            row: cached.get(row) or _row(scene, row[0], group, self._columns, width)
            for row, group in groups_by_row.items()
        }
        rows = tuple(self._rows.values())
        table.show(columns, rows, scene.why_empty("no events yet"))

    def _detail_lines(self, scene: Scene) -> list[Text]:
        event = self.event
        if event is None:
            return []
        heading = Text(f"{clock_time(event.at_ms)} {event.node} {event.kind}", "bold")
        heading = Text.assemble(
            heading, (f"  generation {event.generation}, event {event.seq}", DIM)
        )
        if not self.table.follows:
            heading.append("  paused (End to follow)", WARN)
        text = Text.assemble(("CLOCK ", DIM), clock_text(event.clock) or "unknown")
        causes = self._histories.causes_of(event) if own_count(event) else []
        if causes:
            labels = (f"{cause.node} {cause.kind} (event {cause.seq})" for cause in causes)
            text.append("  AFTER ", DIM).append(", ".join(labels))
        if scene.view.events_missed:
            text.append(f"  {counted(scene.view.events_missed, 'event')} not recorded", WARN)
        return [heading, text, Text(details_of(event.fields))]

    def action_fold(self) -> None:
        """Toggle folding, which groups related events and hides routine ones."""
        self._is_folded = not self._is_folded

    def action_export(self) -> None:
        """Export the displayed events to the working directory as text, SVG and a ShiViz log."""
        if self._scene is None or not self._events:
            self.say("no events to export")
            return
        if self.app.is_web:
            self.say("the web dashboard cannot save files")
            return
        nodes = self._columns
        events = [event for group in self._events.values() for event in group]
        colors = [_color_of(self._scene, name) for name in nodes]
        details = {key_of(event): details_of(event.fields) for event in events}
        texts = {
            "txt": timeline_text(events, nodes),
            "svg": timeline_svg(events, nodes, colors),
            "shiviz.log": shiviz_log(events, details),
        }
        stem = f"kvctl-timeline-{self._scene.view.cluster}"
        try:
            text, svg, log = (
                write_new_file(stem, suffix, content) for suffix, content in texts.items()
            )
        except HomeError as error:
            self.say(error.message, error.hint)
        else:
            message = f"exported {counted(len(events), 'event')} to {text}, {svg} and {log}"
            self.say(message, f"in ShiViz, parse the log with {SHIVIZ_PATTERN}")


def _key(event: NodeEvent) -> str:
    return f"{event.node} {event.generation} {event.seq}"


def _passes(scene: Scene, event: NodeEvent) -> bool:
    return not scene.filter or scene.matches(
        event.kind, event.node, details_of(event.fields), plain_words([event])
    )


def _column_width(nodes: tuple[str, ...], width: int) -> int:
    """Return the width of a node's column, which normally fits the longest name.

    Columns shrink if they would take more than half the table and crowd out the descriptions.
    """
    widest = max([3, *(width_of(steady(name)) + 1 for name in nodes)])
    room = max(width // 2, width - TIME_WIDTH - 3 - SCROLLBAR_WIDTH - WORDS_WIDTH_MIN)
    return max(1, min(widest + 1, room // max(1, len(nodes))))


def _columns(nodes: tuple[str, ...], column_width: int) -> tuple[Column, ...]:
    header = diagram_head(column_heads(nodes, max(1, column_width - 1)), column_width)
    diagram = Column(header, max(4, column_width * len(nodes)))
    return (Column("TIME", TIME_WIDTH), diagram, Column("EVENT", 10, most=REST))


def _style_of(run: list[NodeEvent]) -> str:
    """Return the color of the group's most severe event, or the dim style for routine events."""
    if is_routine(run[-1]):
        return DIM
    present = {event.kind for event in run}
    return next((style for style, kinds in _KINDS.items() if present.intersection(kinds)), PLAIN)


def _color_of(scene: Scene, name: str) -> str:
    """Return a node's color, or the dim style for a former member."""
    index = scene.places.get(name)
    return DIM if index is None else color_of_node(index)


def _row(
    scene: Scene, key: str, run: list[NodeEvent], nodes: tuple[str, ...], column_width: int
) -> Row:
    first = run[0]
    link_color = _color_of(scene, first.node)
    parts = [
        part
        for name in nodes
        for part in ((1, _color_of(scene, name)), (column_width - 1, link_color))
    ]
    return Row(
        key,
        (
            Cell(clock_time(first.at_ms), DIM),
            Cell(diagram_row(run, nodes, column_width), parts=tuple(parts)),
            Cell(plain_words(run), _style_of(run)),
        ),
    )
