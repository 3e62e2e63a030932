"""The timeline page, which summarizes an incident above a space-time diagram of all events."""

import math
from collections.abc import Iterable, Iterator, Sequence

from rich.text import Text
from textual.app import ComposeResult

from kvctl.analysis.diagrams.space_time import (
    ClientRow,
    TimelineEntry,
    TimelineRow,
    column_nodes,
    diagram_header,
    diagram_row,
    format_local_time,
    format_row_time,
    rows_text,
    spans_days,
    timeline_svg,
)
from kvctl.analysis.event_format import (
    describe_events,
    described_event,
    format_event,
    format_fields,
    is_routine,
    liveness_subject,
)
from kvctl.analysis.happened_before import (
    SHIVIZ_PATTERN,
    CausalIndex,
    event_key,
    format_trace_clock,
    own_count,
    shiviz_log,
    sort_causally,
)
from kvctl.analysis.timeline.incident_recovery import Leftovers
from kvctl.analysis.timeline.incident_summary import summarize
from kvctl.analysis.timeline.interventions import INTERVENTION_KINDS
from kvctl.analysis.timeline.reaction_rows import plain_row
from kvctl.analysis.timeline.timeline_rows import client_rows, timeline_rows
from kvctl.dashboard.actions.context_menu import Menu, node_menu_items
from kvctl.dashboard.export import write_new_file
from kvctl.dashboard.pages.base import Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import FILL_WIDTH, SCROLLBAR_WIDTH, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, PLAIN, WARN, column_headings, node_color
from kvctl.dashboard.widgets.key_hints import Key, clickable, link_advice
from kvctl.dashboard.widgets.sorted_table import TailTable
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.engine.operator_events import OPERATOR, OPERATOR_KINDS, FaultHidden, NodeCrashed
from kvctl.errors import HomeError
from kvctl.text.plural import pluralize
from kvctl.text.width import cell_width, stabilize_width
from kvctl_node.protocol.events import (
    CopyLost,
    FaultLifted,
    FaultSet,
    HintDelivered,
    HintDropped,
    HintStored,
    KeyEvent,
    MemberAlive,
    MemberDown,
    MemberRefuted,
    MemberSuspected,
    NodeEvent,
    PeerLate,
    PeerPrompt,
    PeerReachable,
    PeerUnreachable,
    RequestsFailed,
    SiblingCreated,
    WasStalled,
)

EVENTS_SHOWN_MAX = 500
"""Maximum number of rows."""
TIME_WIDTH = 12
DESCRIPTION_WIDTH_MIN = 40
DETAILS_HEIGHT_MIN = 30
"""The height of the terminal from which the selected event's details are shown by default."""

_KINDS_BY_STYLE = {
    BAD: (
        *(MemberDown, NodeCrashed, FaultSet, FaultHidden),
        *(HintDropped, CopyLost, RequestsFailed),
    ),
    WARN: (
        *(MemberSuspected, PeerUnreachable, PeerLate, WasStalled),
        *(HintStored, SiblingCreated),
    ),
    OK: (
        *(MemberAlive, PeerReachable, PeerPrompt, MemberRefuted),
        *(HintDelivered, FaultLifted),
    ),
}
"""The event kinds that get each style, most severe first."""


class TimelinePage(Page):
    """The page that lists events with one column per node."""

    NAME = "timeline"
    SUMMARY = "cluster events in a space-time diagram"
    KEYS = (
        Key("up/down", "select", about="Select an event."),
        Key(
            "v",
            "clock",
            "toggle_details",
            about="Show or hide the selected event's vector clock, possible causes and raw fields.",
        ),
        Key("f", "show all", "fold", about="Show or hide routine and repeated events."),
        Key("end", "follow", about="Jump to the newest event and follow new events."),
        Key(
            "E",
            "export",
            "export",
            about="Export the rows as text and SVG, and their events for ShiViz.",
        ),
    )
    DEFAULT_CSS = """
    TimelinePage #incident { display: none; height: auto; max-height: 50%; }
    TimelinePage #events { height: 1fr; }
    TimelinePage #event { height: 4; }
    """

    def __init__(self) -> None:
        super().__init__()
        self._last_context: RenderContext | None = None
        self._entries: dict[str, TimelineEntry] = {}
        """The content of each row, by row key."""
        self._rows: dict[tuple[str, int, str], Row] = {}
        """Cached rows by (key, event count, text), since most rows never change."""
        self._is_folded = True
        self._wants_details: bool | None = None
        """The user's choice, or None to decide by the height of the terminal."""
        self._hidden = 0
        """The number of minor rows, which are not shown."""
        self._columns: tuple[str, ...] = ()
        """The nodes that have a column: current members, then former members."""
        self._row_inputs: tuple[object, ...] = ()
        """The inputs from which the current rows were built."""
        self._causal_index = CausalIndex(())
        self._shown_title = Text()
        self._all_rows: list[TimelineEntry] = []
        """The folded rows, whatever the filter."""
        self._leftovers = Leftovers(())

    def compose(self) -> ComposeResult:
        yield panel("incident", WrappedText(id="incident"))
        yield panel("events", TailTable(id="events"))
        yield WrappedText(id="event")

    @property
    def table(self) -> TailTable:
        return self.query_one(TailTable)

    @property
    def selected_events(self) -> Sequence[NodeEvent]:
        """The events in the row under the cursor."""
        return _events_of(self._entries.get(self.table.cursor_key))

    @property
    def event(self) -> NodeEvent | None:
        """The event that the row under the cursor describes."""
        entry = self._entries.get(self.table.cursor_key)
        if not isinstance(entry, TimelineRow):
            return None
        # A row about several keys has the time of the first, but names the latest.
        return described_event(entry.events) if isinstance(entry.anchor, KeyEvent) else entry.anchor

    @property
    def cursor_node(self) -> str:
        """The node that the selected event refers to.

        This is the node that went up or down or was late, or the target of an action. For any
        other event, it is the node that reported the event.
        """
        entry, event = self._entries.get(self.table.cursor_key), self.event
        if not isinstance(entry, TimelineRow) or event is None:
            return ""
        if event.node == OPERATOR:
            return event.subject
        return entry.subject or liveness_subject(event) or event.node

    def menu(self, context: RenderContext) -> Menu | None:
        """Return a menu that shows every event of the selected row in full."""
        entry = self._entries.get(self.table.cursor_key)
        if entry is None:
            return None
        if isinstance(entry, ClientRow):
            return Menu(entry.text, [entry.details], ())
        lines = [
            f"{format_local_time(event.at_ms)} {event.node} {format_event(event)}"
            for event in self.selected_events
        ]
        node = self.cursor_node
        choices = node_menu_items(context, node) if node in context.view.nodes else ()
        return Menu(entry.text, lines, choices)

    def paint(self, context: RenderContext) -> None:
        self._last_context = context
        width = self.table.size.width
        view = context.view
        outages = list(client_rows(view.client_runs.values(), view.at_ms))
        inputs = (view.events, outages, context.filter, width, self._is_folded)
        if inputs != self._row_inputs or any(row.is_ongoing for row in self._entries.values()):
            self._row_inputs = inputs
            self._show_events(context)
        if (title := self._title(context)) != self._shown_title:  # Setting it redraws the table.
            self.table.border_title = self._shown_title = title
        self._show_incident(context)
        details = self.query_one("#event", WrappedText)
        details.display = self._shows_details
        details.show(*self._detail_lines(), layout=False)

    def _show_incident(self, context: RenderContext) -> None:
        """Summarize the incident of the selected row, or else the last one before that row."""
        pane, incidents = self.query_one("#incident", WrappedText), context.incidents
        pane.display = bool(incidents)
        if not incidents:
            return
        entry = self._entries.get(self.table.cursor_key)
        at_ms = math.inf if entry is None or self.table.follows else entry.until_ms
        number = max(1, sum(incident.span.began_ms <= at_ms for incident in incidents))
        title = f"incident {number} of {len(incidents)}"
        if title != pane.border_title:
            pane.border_title = title
        summary = summarize(incidents[number - 1], self._all_rows, self._leftovers)
        heading, *facts = summary.lines(
            pane.size.width, self.size.height // 2 - pane.styles.gutter.height
        )
        pane.show(Text(heading, "bold"), *facts)

    @property
    def _shows_details(self) -> bool:
        is_tall = self.app.size.height >= DETAILS_HEIGHT_MIN
        return is_tall if self._wants_details is None else self._wants_details

    def _title(self, context: RenderContext) -> Text:
        hidden = f" ({self._hidden} hidden; press f to show all)" if self._hidden else ""
        title = link_advice(f"events{hidden}")
        if missed := context.view.events_missed:
            title.append(f"  {missed:,} not recorded", WARN)
        if not self.table.follows:
            title.append("  ").append(clickable(Text("paused (press End to resume)", WARN), "end"))
        return title

    def _show_events(self, context: RenderContext) -> None:
        view, table = context.view, self.table
        events = sort_causally(view.events)
        self._columns = column_nodes(view.nodes, events)
        self._causal_index = CausalIndex(events)
        self._leftovers = Leftovers(events)
        self._all_rows = entries = timeline_rows(
            events,
            view.client_runs.values(),
            members=view.nodes,
            now_ms=view.at_ms,
            replica_timeout_ms=view.replica_timeout_ms,
        )
        if self._is_folded:
            minor = (entry for entry in entries if entry.is_minor)
            self._hidden = len(list(_filter_entries(context, minor)))
            entries = [entry for entry in entries if not entry.is_minor]
        else:
            entries, self._hidden = [plain_row([event]) for event in events], 0
        entries = list(_filter_entries(context, entries))[-EVENTS_SHOWN_MAX:]
        self._entries = {}
        for entry in entries:
            key = _key(entry)
            while key in self._entries:  # One report can change several verdicts on lateness.
                key += "+"
            self._entries[key] = entry
        width = _column_width(self._columns, table.size.width)
        with_date = spans_days(*(entry.at_ms for entry in entries))
        columns = _columns(self._columns, width, with_date=with_date)
        cached = self._rows if columns == table.columns else {}
        self._rows = {}
        for key, entry in self._entries.items():
            version = key, len(_events_of(entry)), entry.text
            self._rows[version] = cached.get(version) or _row(
                context, key, entry, self._columns, width, with_date=with_date
            )
        rows = tuple(self._rows.values())
        table.show(columns, rows, context.empty_message("no events yet"))

    def _detail_lines(self) -> list[Text]:
        entry, event = self._entries.get(self.table.cursor_key), self.event
        if isinstance(entry, ClientRow):
            return [Text(f"counted by the clients: {entry.details}")]
        if event is None:
            return []
        label, fields = format_local_time(event.at_ms), Text(format_fields(event.details()))
        if (count := len(self.selected_events)) > 1:  # Its figures would differ from the row's.
            label = f"1 of this row's {count} events:"
            fields = Text("press Enter for the time and fields of each event", DIM)
        generation = "" if event.node == OPERATOR else f"generation {event.generation}, "
        heading = Text(f"{label} {event.node} {event.kind}", "bold")
        heading = Text.assemble(heading, (f"  {generation}event {event.seq}", DIM))
        text = Text.assemble(("CLOCK ", DIM), format_trace_clock(event.clock) or "unknown")
        causes = self._causal_index.direct_causes(event) if own_count(event) else []
        if causes:
            labels = (f"{cause.node} {cause.kind} (event {cause.seq})" for cause in causes)
            text.append("  AFTER ", DIM).append(", ".join(labels))
        return [heading, text, fields]

    def action_fold(self) -> None:
        """Toggle folding, which groups related events and hides routine ones."""
        self._is_folded = not self._is_folded

    def action_toggle_details(self) -> None:
        """Show or hide the raw details of the selected event."""
        self._wants_details = not self._shows_details

    def action_export(self) -> None:
        """Export the rows to the working directory as text and SVG, and their events for ShiViz."""
        if self._last_context is None or not self._entries:
            self.show_message("no events to export")
            return
        if self.app.is_web:
            self.show_message("the web dashboard cannot save files")
            return
        nodes, entries = self._columns, list(self._entries.values())
        by_key = {event_key(event): event for entry in entries for event in _events_of(entry)}
        events = sort_causally(by_key.values())
        colors = [_column_color(self._last_context, name) for name in nodes]
        details = {event_key(event): format_fields(event.details()) for event in events}
        texts = {
            "txt": rows_text(entries, nodes),
            "svg": timeline_svg(entries, nodes, colors),
            "shiviz.log": shiviz_log(events, details),
        }
        stem = f"kvctl-timeline-{self._last_context.view.cluster}"
        try:
            text, svg, log = (
                write_new_file(stem, suffix, content) for suffix, content in texts.items()
            )
        except HomeError as error:
            self.show_message(error.message, error.advice)
        else:
            message = f"exported {pluralize(len(entries), 'row')} to {text}, {svg} and {log}"
            self.show_message(message, f"in ShiViz, parse the log with {SHIVIZ_PATTERN}")


def _events_of(entry: TimelineEntry | None) -> Sequence[NodeEvent]:
    return entry.events if isinstance(entry, TimelineRow) else ()


def _key(entry: TimelineEntry) -> str:
    if isinstance(entry, ClientRow):
        return f"clients {entry.at_ms}"
    event = entry.events[0]
    return f"{event.node} {event.generation} {event.seq}"


def _matches_filter(context: RenderContext, event: NodeEvent) -> bool:
    return not context.filter or context.matches(
        event.kind, event.node, format_fields(event.details()), describe_events([event])
    )


def _filter_entries(
    context: RenderContext, entries: Iterable[TimelineEntry]
) -> Iterator[TimelineEntry]:
    """Yield the rows that match the filter, or have an event that does.

    A row about several keys is narrowed to its matching events. Any other row keeps its totals.
    """
    for entry in entries:
        events = _events_of(entry)
        matching = [event for event in events if _matches_filter(context, event)]
        if 0 < len(matching) < len(events) and isinstance(events[0], KeyEvent):
            yield plain_row(matching)
        elif matching or context.matches(entry.text):
            yield entry


def _column_width(nodes: tuple[str, ...], width: int) -> int:
    """Return the width of a node's column, which normally fits the longest name.

    Columns shrink if they would take more than half the table and crowd out the descriptions. The
    width is 0 if there are too many nodes for a diagram.
    """
    widest = max([3, *(cell_width(stabilize_width(name)) + 1 for name in nodes)])
    room = max(width // 2, width - TIME_WIDTH - 3 - SCROLLBAR_WIDTH - DESCRIPTION_WIDTH_MIN)
    return min(widest + 1, room // max(1, len(nodes)))


def _columns(nodes: tuple[str, ...], column_width: int, *, with_date: bool) -> tuple[Column, ...]:
    if column_width:
        header = diagram_header(column_headings(nodes, max(1, column_width - 1)), column_width)
        diagram = Column(header, max(4, column_width * len(nodes)))
    else:
        diagram = Column("NODE", max(map(len, ("NODE", *nodes))))
    time_width = len(format_local_time(0, with_date=with_date))
    return (Column("TIME", time_width), diagram, Column("EVENT", 10, max_width=FILL_WIDTH))


def _group_style(group: Sequence[NodeEvent]) -> str:
    """Return the color of the group's most severe event, or the dim style for routine events."""
    if is_routine(group[-1]):
        return DIM
    if action := OPERATOR_KINDS.get(group[0].kind):
        return OK if action.is_recovery else BAD
    present = {type(event) for event in group}
    return next(
        (style for style, kinds in _KINDS_BY_STYLE.items() if present.intersection(kinds)), PLAIN
    )


def _column_color(context: RenderContext, name: str) -> str:
    """Return a node's color, or the dim style for a former member."""
    index = context.node_indexes.get(name)
    return DIM if index is None else node_color(index)


def _row(
    context: RenderContext,
    key: str,
    entry: TimelineEntry,
    nodes: tuple[str, ...],
    column_width: int,
    *,
    with_date: bool,
) -> Row:
    reporter, style = "", f"bold {BAD}"
    if isinstance(entry, TimelineRow):
        reporter = "" if entry.anchor.node == OPERATOR else entry.anchor.node
        style = _group_style(entry.events)
        if entry.kind in INTERVENTION_KINDS:
            style = f"bold {style}"
    link_color = _column_color(context, reporter)
    parts = [
        part
        for name in nodes
        for part in ((1, _column_color(context, name)), (column_width - 1, link_color))
    ]
    return Row(
        key,
        (
            Cell(format_row_time(entry, with_date=with_date), DIM),
            Cell(diagram_row(entry, nodes, column_width), parts=tuple(parts))
            if column_width
            else Cell(reporter, link_color),
            Cell(entry.text, style),
        ),
    )
