"""The timeline as a space-time diagram, with time running downward and a column per node.

    time          n1  n2  n3   event
    12:03:04.120  ●   │   │    node_started
    12:03:07.481  │   ●╌╌╌◇    member_suspected  member=n3
    12:03:07.920  ●╌╌╌┼╌╌╌◇    member_down  member=n3

A filled marker is the node that reported the event, and a hollow marker is the event's subject.
Related events from several nodes share a row, with a filled marker for each reporter.

Events in the same column happened in the order shown. Across columns, the order is certain only if
the trace clocks establish it (see `happened_before`). The diagram renders as text or as SVG, which
adds arrows from causes to their effects.
"""

from __future__ import annotations

import html
import time
from collections.abc import Iterable, Mapping, Sequence

from kvctl.analysis.event_format import format_event
from kvctl.analysis.happened_before import event_key, find_causes
from kvctl.engine.operator_events import OPERATOR
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import natural_order
from kvctl.text.width import cell_width, fit_to_width, stabilize_width
from kvctl_node.protocol.events import NodeEvent

_SUBJECT_FIELDS = ("member", "target", "peer", "primary", "to")
_ROW_PX = 18
_COLUMN_PX = 56
_LEFT_PX = 120
_TEXT_PX = 900


REPORTER, SUBJECT, LIFELINE, LINK, CROSSING = "●◇│╌┼"


def column_nodes(members: Iterable[str], events: Iterable[NodeEvent]) -> tuple[str, ...]:
    """Return the current members, followed by former members that still appear in `events`."""
    known = dict.fromkeys(members)
    former = {event.node for event in events} - {*known, OPERATOR}
    return (*known, *sorted(former, key=natural_order))


def event_subject(event: NodeEvent, nodes: Iterable[str]) -> str | None:
    """Return the other node that `event` refers to, or None if there is no such node."""
    for field in _SUBJECT_FIELDS:
        name = event.fields.get(field)
        if isinstance(name, str) and name != event.node and name in nodes:
            return name
    return None


def diagram_row(group: Sequence[NodeEvent], nodes: Sequence[str], column_width: int) -> str:
    """Draw one row for a group of related events, with `column_width` characters per node."""
    markers = {nodes.index(event.node): REPORTER for event in group if event.node in nodes}
    subject = event_subject(group[-1], nodes)
    if subject is not None and markers:
        markers.setdefault(nodes.index(subject), SUBJECT)
    link = "" if subject is None else LINK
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


def format_local_time(at_ms: int) -> str:
    """Format a timestamp as the local time of day, with milliseconds."""
    return f"{time.strftime('%H:%M:%S', time.localtime(at_ms // 1000))}.{at_ms % 1000:03d}"


def timeline_text(events: Iterable[NodeEvent], nodes: Sequence[str]) -> str:
    """Render the diagram as plain text."""
    width = max([4, *(cell_width(stabilize_width(name)) + 1 for name in nodes)])
    lines = [f"{'time':<13} {diagram_header(nodes, width)}  event"]
    for event in events:
        row = diagram_row([event], nodes, width)
        lines.append(f"{format_local_time(event.at_ms):<13} {row}  {format_event(event)}")
    return "\n".join(line.rstrip() for line in lines) + "\n"


def timeline_svg(events: Sequence[NodeEvent], nodes: Sequence[str], colors: Sequence[str]) -> str:
    """Render the diagram as a self-contained SVG document. `colors` has one color per node.

    The markers match the text version, and arrows lead from causes to their effects.
    """
    height = _ROW_PX * (len(events) + 3)
    width = _LEFT_PX + _COLUMN_PX * len(nodes) + _TEXT_PX
    node_colors = dict(zip(nodes, colors, strict=True))
    node_x = {name: _LEFT_PX + _COLUMN_PX * index + 16 for index, name in enumerate(nodes)}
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
    text_x = _LEFT_PX + _COLUMN_PX * len(nodes) + 8
    event_y = {event_key(event): _ROW_PX * (index + 2) + 4 for index, event in enumerate(events)}
    for key, event_causes in find_causes(events).items():
        for cause in event_causes:
            if key[0] in node_x and cause.node in node_x:
                parts.append(
                    f'<line class="cause" x1="{node_x[cause.node]}" '
                    f'y1="{event_y[event_key(cause)]}" '
                    f'x2="{node_x[key[0]]}" y2="{event_y[key]}" stroke="#777777" '
                    'marker-end="url(#head)"/>'
                )
    for event in events:
        y = event_y[event_key(event)]
        parts.append(_svg_row(event, y, node_x, node_colors, text_x))
    return "\n".join([*parts, "</svg>\n"])


def _svg_row(
    event: NodeEvent, y: int, node_x: Mapping[str, int], node_colors: Mapping[str, str], text_x: int
) -> str:
    label = html.escape(format_event(event))
    row = f'<text x="8" y="{y + 4}" fill="#666666">{format_local_time(event.at_ms)}</text>'
    row += f'<text x="{text_x}" y="{y + 4}">{label}</text>'
    if event.node not in node_x:
        return row
    x, color = node_x[event.node], node_colors[event.node]
    subject = event_subject(event, node_x)
    if subject is not None:
        row += (
            f'<line x1="{x}" y1="{y}" x2="{node_x[subject]}" y2="{y}" stroke="{color}" '
            'stroke-dasharray="3 2"/>'
            f'<circle cx="{node_x[subject]}" cy="{y}" r="4" fill="#ffffff" stroke="{color}"/>'
        )
    return row + f'<circle cx="{x}" cy="{y}" r="4" fill="{color}"/>'
