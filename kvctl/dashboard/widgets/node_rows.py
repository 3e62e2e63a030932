"""Columns and rows for the node table and gossip matrix, and compact number formatting."""

from collections.abc import Sequence

from rich.text import Text

from kvctl.analysis.cluster_view.snapshot import ClusterView, NodeView, Onset
from kvctl.dashboard.charts.sparkline import pulse_trace
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import SCROLLBAR_WIDTH, UNKNOWN, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import (
    BAD,
    DIM,
    LATE,
    LINE,
    PARTITIONED,
    SQUARE,
    WARN,
    alarm_style,
    column_headings,
    condition_label,
    condition_style,
    condition_symbol,
    liveness_condition,
    node_color,
    node_symbol,
    side_color,
)
from kvctl.health.node_states import Condition, peer_verdict
from kvctl.text.width import fit_to_width, stabilize_width

STATE_WIDTH = 17
HEARTBEAT_WIDTH = 10
HEARTBEAT_FRESH_MS = 2000
"""The age up to which a heartbeat counts as current, which is two default gossip intervals."""
PHI_WARN = 3.0
"""The phi at which a healthy node would be this late only once in a thousand heartbeats."""
PHI_BAD = 8.0

NAME_WIDTH_MIN, NAME_WIDTH_USUAL, NAME_WIDTH_MAX = 5, 7, 16
OBSERVER_WIDTH = 8
NAMED_COLUMNS_MAX = 12
STATE_AND_AGE_WIDTH, GLYPH_AND_AGE_WIDTH = 12, 7
LIVENESS_WIDTHS = (STATE_AND_AGE_WIDTH, GLYPH_AND_AGE_WIDTH, 3, 1)
"""Gossip matrix column widths. The narrowest columns show only a glyph."""
COUNTER_WIDTHS = (18, 16, 14, 12, 9, 7, 5)
"""The column widths for heartbeat counters, which need room even if the matrix must scroll."""
DETAIL_COLUMNS = (
    Column("PHI", 4, right=True),
    Column("RTT", 7, right=True),
    Column("CPU", 5, right=True, optional=True),
    Column("RSS", 7, right=True, optional=True),
    Column("MSG/S", 7, right=True, optional=True),
    Column("IN FLIGHT", 9, right=True, optional=True),
)


def node_columns(view: ClusterView) -> tuple[Column, ...]:
    """Return the overview's columns. The nodes page adds `DETAIL_COLUMNS`.

    All of them fit beside the ring, unless long names take the place of the heartbeats.
    """
    longest = max((len(full_name(view, name)) for name in view.nodes), default=0)
    name_width = min(max(NAME_WIDTH_MIN, longest), NAME_WIDTH_MAX)
    return (
        Column("", 1),
        Column("NODE", name_width, max_width=max(NAME_WIDTH_USUAL, longest)),
        Column("STATE", STATE_WIDTH),
        Column("OWNS", 6, right=True),
        Column("HEARTBEAT", HEARTBEAT_WIDTH, optional=True),
        Column("KEYS", 5, right=True, max_width=6),
        Column("HINTS", 5, right=True, max_width=6),
    )


def node_rows(context: RenderContext) -> list[Row]:
    """Return a row of `node_columns` and `DETAIL_COLUMNS` for each node that matches the filter."""
    return [
        Row(name, _node_cells(context, name, index) + _detail_cells(context, name))
        for name, index in context.node_indexes.items()
        if is_listed(context, name)
    ]


def is_listed(context: RenderContext, name: str) -> bool:
    """Return True if the filter matches the node's name, state or zone."""
    return not context.filter or context.matches(
        name,
        context.conditions[name].value,
        state_text(context, name).plain,
        context.view.nodes[name].declared.zone,
    )


def full_name(view: ClusterView, name: str) -> str:
    """Return a node's name, followed by `@` and its data center if it has one."""
    node = view.nodes.get(name)
    return f"{name}@{node.declared.dc}" if node is not None and node.declared.dc else name


def name_color(context: RenderContext, name: str) -> str:
    """Return the color of a node, or of its side in a partition. Return "" for any other name."""
    if side := context.side_names.get(name):
        return side_color(side)
    index = context.node_indexes.get(name)
    return "" if index is None else node_color(index)


def node_marker(context: RenderContext, index: int, color: str) -> Cell:
    """Return the cell before a node's name, which is the legend for its color or its symbol.

    Symbols stand for the nodes on a ring without colors, and in headings too narrow for the names.
    """
    if context.use_symbols or not _are_names_short(tuple(context.view.nodes)):
        return Cell(node_symbol(index), color, separator="=")
    return Cell(SQUARE, color)


def _are_names_short(names: Sequence[str]) -> bool:
    """Return True if the names are few and short enough to head the columns of any matrix."""
    return len(names) <= NAMED_COLUMNS_MAX and all(len(name) <= 3 for name in names)


def _node_cells(context: RenderContext, name: str, index: int) -> tuple[Cell, ...]:
    node, condition = context.view.nodes[name], context.conditions[name]
    snapshot, has_responded = node.snapshot, node.responded_ms > 0
    color = name_color(context, name)
    faded = "" if node.answers else DIM
    return (
        node_marker(context, index, color),
        Cell(full_name(context.view, name), f"bold {color}"),
        state_cell(context, name),
        Cell(f"{node.share:.1%}"),
        _heartbeat_cell(node, condition),
        Cell(format_count(snapshot.keys) if has_responded else "-", faded),
        Cell(
            format_count(snapshot.hints) if has_responded else "-",
            faded or (WARN if snapshot.hints else ""),
        ),
    )


def _heartbeat_cell(node: NodeView, condition: Condition) -> Cell:
    """Draw a pulse for the polls at which some peer had a current heartbeat of the node."""
    if condition in (Condition.DOWN, Condition.PAUSED):
        return Cell(LINE * HEARTBEAT_WIDTH, condition_style(condition))
    beats = [None if age is None else age <= HEARTBEAT_FRESH_MS for age in node.heartbeat_ages_ms]
    trace = pulse_trace(beats, HEARTBEAT_WIDTH, node.seen_ms)
    return Cell(trace, condition_style(condition))


def state_cell(context: RenderContext, name: str) -> Cell:
    """Return `state_text` as a cell that is `STATE_WIDTH` wide."""
    spans = _state_spans(context, name)
    text = "".join(text for text, _ in spans)
    if not text[1:].isascii():
        return Cell(text, spans[0][1])
    parts = (*((len(text), style) for text, style in spans), (STATE_WIDTH, ""))
    return Cell(fit_to_width(stabilize_width(text), STATE_WIDTH), parts=parts)


def state_text(context: RenderContext, name: str) -> Text:
    """Return a node's condition, followed by its lateness or any fault on it."""
    return Text.assemble(*_state_spans(context, name))


def _state_spans(context: RenderContext, name: str) -> list[tuple[str, str]]:
    spans = [_condition_span(context, name)]
    if context.conditions[name] is Condition.CUT:
        spans.append((f" {Condition.CUT.value}", PARTITIONED))
    elif name not in context.offline:
        if side := context.side_names.get(name):
            spans.append((f" side {side}", side_color(side)))
        if late := context.lateness.nodes.get(name):
            spans.append((f" late {format_age(late.round_trip_ms)}", WARN))
        elif problem := context.link_problems.get(name):
            spans.append((f" {problem}", WARN))
    return spans


def _condition_span(context: RenderContext, name: str) -> tuple[str, str]:
    """Return the text and style of a node's condition.

    For a running node, a problem that the node reports takes precedence, followed by a version
    mismatch. If only its peers consider it suspect, the text says how many of them do.
    """
    condition, node = context.conditions[name], context.view.nodes[name]
    if condition is Condition.CUT:
        condition = Condition.UP
    symbol = condition_symbol(condition)
    if condition is Condition.UP and node.snapshot.state != "ok":
        return f"{symbol} {node.snapshot.state}", WARN
    if node.version and condition in (Condition.UP, Condition.SUSPECT):
        return f"{symbol} v{node.version}", WARN
    text = condition_label(condition)
    if node.answers and condition is Condition.SUSPECT:
        verdict = peer_verdict(context.view.assessment.evidence, name, context.sides)
        text += f" {verdict.votes}/{verdict.peers}"
    return text, alarm_style(condition)


def _detail_cells(context: RenderContext, name: str) -> tuple[Cell, ...]:
    """Return the cells of `DETAIL_COLUMNS`. RTT is gray if the latest poll could not measure it."""
    node = context.view.nodes[name]
    suspicion = _phi_cell(context.phis.get(name))
    if not node.answers:
        return (suspicion, *[UNKNOWN] * (len(DETAIL_COLUMNS) - 1))
    snapshot, rates = node.snapshot, node.rates
    faded = DIM if node.answer.rtt_ms is None else ""
    return (
        suspicion,
        UNKNOWN if node.rtt_ms is None else Cell(format_latency(node.rtt_ms), faded),
        Cell(f"{rates.cpu_share:.0%}"),
        Cell(format_compact_bytes(snapshot.rss_bytes)),
        Cell(format_count(round(rates.messages))),
        Cell(str(snapshot.in_flight)),
    )


def _phi_cell(phi: float | None) -> Cell:
    if phi is None:
        return UNKNOWN
    text = f"{min(phi, 99):.1f}"
    if phi > PHI_BAD:
        return Cell(text, BAD)
    if phi > PHI_WARN:
        return Cell(text, WARN)
    return Cell(text)


def peer_columns(
    view: ClusterView, first: Sequence[Column], width: int, choices: Sequence[int]
) -> tuple[Column, ...]:
    """Return the columns in `first`, followed by one column per node.

    The nodes' columns get the first width in `choices` that fits, or the last if none does.
    """
    names = tuple(view.nodes)
    room = width - SCROLLBAR_WIDTH - sum(column.width + 1 for column in first)
    size = next((size for size in choices if (size + 1) * len(names) <= room), choices[-1])
    return (*first, *(Column(heading, size) for heading in column_headings(names, size)))


def gossip_table(
    context: RenderContext, width: int, *, show_counters: bool = False
) -> tuple[tuple[Column, ...], list[Row]]:
    """Return each node's liveness view: every peer's state and heartbeat age, or its counter.

    The row of a node that is not responding is empty, because its last report is out of date.
    """
    first = Column("OBSERVER", OBSERVER_WIDTH)
    widths = _counter_widths(context.view) if show_counters else LIVENESS_WIDTHS
    cell = _counter_cell if show_counters else _liveness_cell
    columns = peer_columns(context.view, [first], width, widths)
    column_width = columns[-1].width
    rows = []
    for observer, node in context.view.nodes.items():
        if not is_listed(context, observer):
            continue
        if node.answers:
            cells = [
                cell(context.view, observer, member, column_width) for member in context.view.nodes
            ]
        else:
            cells = [UNKNOWN] * len(context.view.nodes)
            if column_width >= STATE_AND_AGE_WIDTH and observer in context.offline:
                cells[0] = Cell("no response", DIM)
        side = context.side_names.get(observer)
        if side:
            label = Cell(f"{observer} {side}", f"bold {side_color(side)}")
        else:
            label = Cell(observer, "bold" if node.answers else DIM)
        rows.append(Row(observer, (label, *cells)))
    return columns, rows


def _liveness_cell(view: ClusterView, observer: str, member: str, width: int) -> Cell:
    entry = view.liveness[observer].get(member)
    if observer == member:
        return Cell("self" if width > 4 else "-", DIM)
    if entry is None:
        return Cell("?", DIM)
    if entry.state == "up" and entry.pace and entry.round_trip_ms:
        round_trip = format_age(entry.round_trip_ms)
        choices = (f"late {round_trip}", f"{LATE} {round_trip}")
        return Cell(next((text for text in choices if len(text) <= width), LATE), WARN)
    condition, age = liveness_condition(entry.state), _format_heartbeat_age(entry.age_ms)
    text = condition_symbol(condition)
    if width >= STATE_AND_AGE_WIDTH:
        text = f"{entry.state} {age}"
    elif width >= GLYPH_AND_AGE_WIDTH:
        text += f" {age}"
    state_length = len(text.split()[0])  # The age after the state is not highlighted.
    parts = ((state_length, alarm_style(condition)), (width, condition_style(condition)))
    return Cell(fit_to_width(text, width), parts=parts)


def _counter_widths(view: ClusterView) -> list[int]:
    """Return `COUNTER_WIDTHS`, each widened if necessary to hold the largest counter.

    A counter is never truncated, because it would read as a different number.
    """
    counters = (entry.heartbeat for row in view.liveness.values() for entry in row.values())
    needed = len(str(max(counters, default=0)))
    return [max(width, needed) for width in COUNTER_WIDTHS]


def _counter_cell(view: ClusterView, observer: str, member: str, width: int) -> Cell:
    """Show the observer's heartbeat counter for a member.

    If there is room, add the age of a stale counter, or the node that relayed a fresh one.
    """
    entry = view.liveness[observer].get(member)
    if entry is None or not entry.heartbeat:
        return Cell("?" if entry is None else "-", DIM)
    condition = liveness_condition(entry.state)
    note = ""
    if observer == member:
        note = "own"
    elif entry.age_ms > HEARTBEAT_FRESH_MS:
        note = f"{_format_whole_age(entry.age_ms)} ago"
    elif entry.via:
        note = f"via {entry.via}"
    symbol, counter = condition_symbol(condition), entry.heartbeat
    choices = (f"{symbol} {counter} {note}", f"{counter} {note}", f"{symbol} {counter}")
    text = next((text for text in map(str.rstrip, choices) if len(text) <= width), str(counter))
    return Cell(text, "bold" if observer == member else condition_style(condition))


def _format_heartbeat_age(age_ms: int) -> str:
    """Format a heartbeat age. Ages below one second all appear as `<1s`, to avoid repaints."""
    return "<1s" if age_ms < 1000 else format_age(age_ms)


def format_age(age_ms: int) -> str:
    """Format a duration in at most five characters."""
    seconds = age_ms / 1000
    if seconds < 10:
        return f"{seconds:.1f}s"
    if seconds < 100:
        return f"{seconds:.0f}s"
    minutes = seconds / 60
    return f"{minutes:.0f}m" if minutes < 100 else f"{minutes / 60:.0f}h"


def format_onset(onset: Onset | None, now_ms: int) -> str:
    """Format the time since `onset`, with `>` for a lower bound. Return "" if it is unknown."""
    age_ms = 0 if onset is None else max(0, now_ms - onset.at_ms)
    if onset is None or (not onset.is_exact and age_ms < 1000):
        return ""
    age = _format_whole_age(age_ms)
    return age if onset.is_exact else f">{age}"


def _format_whole_age(age_ms: int) -> str:
    return f"{age_ms // 1000}s" if age_ms < 100_000 else format_age(age_ms)


def format_latency(milliseconds: float) -> str:
    """Format a latency in at most seven characters."""
    if milliseconds < 1000:
        return f"{milliseconds:.1f}ms"
    return f"{milliseconds / 1000:.1f}s"


def format_count(count: int) -> str:
    """Format a count in at most six characters."""
    if count < 100_000:
        return str(count)
    if count < 10_000_000:
        return f"{count / 1000:.0f}k"
    return f"{count / 1_000_000:.0f}M"


def format_compact_bytes(count: float) -> str:
    """Format a size in binary units, in at most six characters."""
    for unit in ("B", "K", "M", "G"):
        if count < 1024 or unit == "G":
            return f"{count:.0f}{unit}" if count >= 10 or unit == "B" else f"{count:.1f}{unit}"
        count /= 1024
    raise AssertionError("internal error: the unit loop ended without returning")
