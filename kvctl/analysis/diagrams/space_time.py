"""The timeline as a space-time diagram, with time running downward and a column per node.

    time          n1  n2  n3   event
    12:03:04.120  ●   │   │    node_started
    12:03:07.481  │   ●╌╌╌◇    member_suspected  member=n3
    12:03:07.920  ●╌╌╌┼╌╌╌◇    member_down  member=n3

A filled marker is the node that reported the event, and a hollow marker is the event's subject.
Related events from several nodes share a row, with a filled marker for each reporter. An action
of kvctl, such as a kill, has only subjects.

Events in the same column happened in the order shown. Across columns, the order is certain only if
the trace clocks establish it (see `happened_before`). The diagram renders as text or as SVG, which
adds arrows from causes to their effects.
"""

import html
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from kvctl.analysis.event_format import Sentence, format_event
from kvctl.analysis.happened_before import event_key, find_causes
from kvctl.engine.operator_events import OPERATOR
from kvctl.text.durations import format_duration
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import natural_order
from kvctl.text.width import cell_width, fit_to_width, stabilize_width
from kvctl_node.protocol.events import NodeEvent

_ROW_PX = 18
_COLUMN_PX = 56
_LEFT_PX = 120
_DATE_PX = 80
_TEXT_PX = 900


REPORTER, SUBJECT, LIFELINE, LINK, CROSSING = "●◇│╌┼"


class TimelineRow(NamedTuple):
    """One row of the diagram, which stands for one or more events."""

    at_ms: int
    text: str
    """A description that is safe to print on a terminal."""
    events: Sequence[NodeEvent]
    anchor: NodeEvent
    """The event that gives the row its place in the diagram."""
    is_minor: bool = False
    """Whether the row is routine or adds nothing to the others, and is shown only on request."""
    subject: str = ""
    """The node that the row is about, if the events alone do not show it."""
    until_ms: int = 0
    """The end of the period that begins at `at_ms`."""
    failed: int = 0
    """The number of failed attempts that the row counts."""
    is_ongoing: bool = False
    finding: str = ""
    """The row's verdict on lateness, without its reporters, for the summary of an incident."""
    verdict_kind: str = ""
    """The kind of a row about lateness, whose anchor may be any event that changed the verdict."""

    @property
    def kind(self) -> str:
        """The kind of event that the row describes."""
        return self.verdict_kind or self.anchor.kind

    @classmethod
    def of_events(cls, sentence: Sentence, events: Sequence[NodeEvent]) -> TimelineRow:
        """Return a row for the period of `events`. Its text states a period of a second or more."""
        times_ms = [event.at_ms for event in events]
        at_ms, until_ms = min(times_ms), max(times_ms)
        if until_ms - at_ms >= 1000:
            within = f"within {format_duration(round((until_ms - at_ms) / 1000))}"
            sentence = sentence._replace(note=f"{sentence.note} {within}".lstrip())
        return cls(at_ms, str(sentence), events, events[0], until_ms=until_ms)


class ClientRow(NamedTuple):
    """A row about what kvctl's own clients saw. No node logged it, so it has no markers."""

    at_ms: int
    text: str
    details: str
    until_ms: int = 0
    sources: tuple[str, ...] = ()
    failed: int = 0
    """The number of failed requests that the row counts."""
    is_ongoing: bool = False
    is_minor: bool = False


TimelineEntry = TimelineRow | ClientRow


def column_nodes(members: Iterable[str], events: Iterable[NodeEvent]) -> tuple[str, ...]:
    """Return the current members, followed by former members that still appear in `events`."""
    known = dict.fromkeys(members)
    former = {event.node for event in events} - {*known, OPERATOR}
    return (*known, *sorted(former, key=natural_order))


def event_subject(event: NodeEvent, nodes: Iterable[str]) -> str | None:
    """Return the other node that `event` refers to, or None if there is no such node."""
    return event.subject if event.subject != event.node and event.subject in nodes else None


def _markers(row: TimelineEntry, nodes: Collection[str]) -> tuple[dict[str, str], bool]:
    """Return the marker of each node in a row, and whether a line connects the markers."""
    if isinstance(row, ClientRow):
        return {}, False
    group = row.events
    if all(event.node == OPERATOR for event in group):
        return {name: SUBJECT for event in group if (name := event_subject(event, nodes))}, False
    markers = {event.node: REPORTER for event in group if event.node in nodes}
    if row.subject in nodes:
        return markers | {row.subject: SUBJECT}, True
    subjects = {name: SUBJECT for event in group if (name := event_subject(event, nodes))}
    if not subjects or not markers:
        return markers, False
    return subjects | markers, True


def diagram_row(row: TimelineEntry, nodes: Sequence[str], column_width: int) -> str:
    """Draw a row's markers and lifelines, with `column_width` characters per node."""
    by_name, is_linked = _markers(row, nodes)
    markers = {nodes.index(name): marker for name, marker in by_name.items()}
    link = LINK if is_linked else ""
    return "".join(lane_cells(markers, [column_width] * len(nodes), link))


def lane_cells(markers: Mapping[int, str], widths: Sequence[int], link: str) -> list[str]:
    """Return one row's text for each column: a marker or a lifeline, and the gap after it.

    `markers` is keyed by column index. Unless `link` is empty, it connects the outermost markers.
    """
    low, high = (min(markers), max(markers)) if link and markers else (0, 0)
    return [
        markers.get(index, CROSSING if low < index < high else LIFELINE)
        + (link if low <= index < high else " ") * (width - 1)
        for index, width in enumerate(widths)
    ]


def diagram_header(nodes: Sequence[str], column_width: int) -> str:
    """Return the row of node names, separated by a space if the columns are wide enough."""
    name_width = max(1, column_width - 1)
    return "".join(
        fit_to_width(stabilize_width(name), name_width) + " " * (column_width - name_width)
        for name in nodes
    )


def format_local_time(at_ms: int, *, with_date: bool = False) -> str:
    """Format a timestamp as the local time of day, with milliseconds."""
    pattern = "%Y-%m-%d %H:%M:%S" if with_date else "%H:%M:%S"
    return f"{time.strftime(pattern, time.localtime(at_ms // 1000))}.{at_ms % 1000:03d}"


def spans_days(*times_ms: int) -> bool:
    """Return whether the times fall on more than one local day, so that they need their dates."""
    ends_ms = (min(times_ms), max(times_ms)) if times_ms else ()
    return len({time.localtime(at_ms // 1000)[:3] for at_ms in ends_ms}) > 1


def format_row_time(row: TimelineEntry, *, with_date: bool = False) -> str:
    """Format the start of a row's period. Clients report only whole seconds."""
    text = format_local_time(row.at_ms, with_date=with_date)
    return text.partition(".")[0] if isinstance(row, ClientRow) else text


def timeline_text(
    events: Iterable[NodeEvent],
    nodes: Sequence[str],
    describe: Callable[[NodeEvent], str] = format_event,
) -> str:
    """Render the diagram as plain text, with a row for each event."""
    rows = [TimelineRow(event.at_ms, describe(event), [event], event) for event in events]
    return rows_text(rows, nodes)


def rows_text(rows: Sequence[TimelineEntry], nodes: Sequence[str]) -> str:
    """Render the diagram as plain text."""
    width = max([4, *(cell_width(stabilize_width(name)) + 1 for name in nodes)])
    with_date = spans_days(*(row.at_ms for row in rows))
    time_width = len(format_local_time(0, with_date=with_date)) + 1
    lines = [f"{'time':<{time_width}} {diagram_header(nodes, width)}  event"]
    for row in rows:
        lanes = diagram_row(row, nodes, width)
        when = format_row_time(row, with_date=with_date)
        lines.append(f"{when:<{time_width}} {lanes}  {row.text}")
    return "\n".join(line.rstrip() for line in lines) + "\n"


def timeline_svg(rows: Sequence[TimelineEntry], nodes: Sequence[str], colors: Sequence[str]) -> str:
    """Render the diagram as a self-contained SVG document. `colors` has one color per node.

    The markers match the text version, and arrows lead from causes to their effects.
    """
    height = _ROW_PX * (len(rows) + 3)
    with_date = spans_days(*(row.at_ms for row in rows))
    left_px = _LEFT_PX + _DATE_PX * with_date
    width = left_px + _COLUMN_PX * len(nodes) + _TEXT_PX
    node_colors = dict(zip(nodes, colors, strict=True))
    node_x = {name: left_px + _COLUMN_PX * index + 16 for index, name in enumerate(nodes)}
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" '
        'font-family="monospace" font-size="12">',
        '<rect width="100%" height="100%" fill="#ffffff"/>',
        '<marker id="head" viewBox="0 0 8 8" refX="11" refY="4" markerWidth="6" markerHeight="6" '
        'orient="auto"><path d="M0 0 8 4 0 8z" fill="#777777"/></marker>',
    ]
    for name in nodes:
        x = node_x[name]
        parts.append(
            f'<text x="{x}" y="{_ROW_PX}" text-anchor="middle" font-weight="bold" '
            f'fill="{node_colors[name]}">{html.escape(escape_unprintable(name))}</text>'
            f'<line x1="{x}" y1="{_ROW_PX + 6}" x2="{x}" y2="{height}" stroke="#cccccc"/>'
        )
    text_x = left_px + _COLUMN_PX * len(nodes) + 8
    parts += _svg_arrows(rows, node_x)
    for index, row in enumerate(rows):
        y, when = _row_y(index), format_row_time(row, with_date=with_date)
        parts.append(
            f'<text x="8" y="{y + 4}" fill="#666666">{when}</text>'
            f'<text x="{text_x}" y="{y + 4}">{html.escape(row.text)}</text>'
        )
        parts += _svg_markers(row, y, node_x, node_colors)
    return "\n".join([*parts, "</svg>\n"])


def _row_y(index: int) -> int:
    return _ROW_PX * (index + 2) + 4


def _svg_arrows(rows: Sequence[TimelineEntry], node_x: Mapping[str, int]) -> Iterator[str]:
    """Yield an arrow to each row's anchor from the anchors that directly precede it."""
    logged = {index: row.anchor for index, row in enumerate(rows) if isinstance(row, TimelineRow)}
    event_y = {event_key(anchor): _row_y(index) for index, anchor in logged.items()}
    anchors = [anchor for anchor in logged.values() if anchor.node in node_x]
    for key, causes in find_causes(anchors).items():
        for cause in causes:
            yield (
                f'<line class="cause" x1="{node_x[cause.node]}" y1="{event_y[event_key(cause)]}" '
                f'x2="{node_x[key[0]]}" y2="{event_y[key]}" stroke="#777777" '
                'marker-end="url(#head)"/>'
            )


def _svg_markers(
    row: TimelineEntry, y: int, node_x: Mapping[str, int], node_colors: Mapping[str, str]
) -> Iterator[str]:
    markers, is_linked = _markers(row, node_x)
    if is_linked:
        ends = [node_x[name] for name in markers]
        yield (
            f'<line x1="{min(ends)}" y1="{y}" x2="{max(ends)}" y2="{y}" stroke="#777777" '
            'stroke-dasharray="3 2"/>'
        )
    for name, marker in markers.items():
        color = node_colors[name]
        fill = color if marker == REPORTER else "#ffffff"
        yield f'<circle cx="{node_x[name]}" cy="{y}" r="4" fill="{fill}" stroke="{color}"/>'
