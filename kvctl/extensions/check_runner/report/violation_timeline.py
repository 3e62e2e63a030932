"""A timeline of a violation, with a row for each process and a bar for each operation.

    process 3   ├── write 3.7 ──┤
    process 5                      ├ read 2.1 ┤        time runs to the right

The operations that demonstrate the violation are dark, and concurrent operations on the same key
are pale. An open-ended bar is an operation that never completed. An arrow leads from a write to
each read of its value.

If the history names nodes, they appear below the processes. There, arrows are messages: from the
client to the coordinator, on to the replicas, and back. A dot marks a replica that stored or read
the value before the client received its response. This shows why a read missed a write.
"""

from collections.abc import Hashable, Iterable

from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from kvctl.extensions.check.history.history import History
from kvctl.extensions.check.history.operation import Operation, Outcome
from kvctl.extensions.check.verdict import Violation
from kvctl.extensions.check_runner.report.plots import (
    COLORS,
    NS_PER_S,
    draw_faults,
    hide_frame,
    render_svg,
)
from kvctl.text.node_names import natural_order

OTHERS_MAX = 12
"""The maximum number of concurrent operations that are drawn for context."""
WRITERS_MAX = 3
"""The maximum number of observed writes that are added to a timeline with their messages."""
LABEL_CHARS = 36
WRITE_MESSAGE_COLOR, READ_MESSAGE_COLOR = "#3a5fa0", "#a0562a"
"""The colors for the messages of writes and reads, respectively."""


@rc_context({"text.parse_math": False})  # Dollar signs in a value are not math markup.
def draw_violation(history: History, violation: Violation) -> str:
    """Return the timeline as an `<svg>` element, or "" if the violation has no operations."""
    if not violation.operations:
        return ""
    involved = {op.invoked for op in violation.operations}
    visible = _select_operations(history, violation, involved)
    observations = _write_read_pairs(visible)
    written = {write.invoked for write, read in observations if read.invoked in involved}
    labeled = involved | written if len(written) <= WRITERS_MAX else involved
    nodes = _participating_nodes(op for op in visible if op.invoked in labeled)
    rows = [*dict.fromkeys(map(_row, visible)), *nodes]
    figure = Figure(figsize=(10, 0.7 + 0.42 * len(rows)), layout="constrained")
    axes = figure.subplots()
    axes.plot([0.0] * len(rows), rows, alpha=0)  # This invisible line fixes the row order.
    begin_ns = min(op.invoked_ns for op in visible)
    end_ns = max(op.completed_ns or op.invoked_ns for op in visible) + 1
    begin_s, width_ms = begin_ns / NS_PER_S, (end_ns - begin_ns) / 1e6
    draw_faults(axes, history.faults, end_ns / NS_PER_S, unit_s=1e-3, start_s=begin_s)
    spans = {
        op.invoked: (
            (op.invoked_ns - begin_ns) / 1e6,
            ((op.completed_ns or end_ns) - begin_ns) / 1e6,
        )
        for op in visible
    }
    for op in visible:
        left_ms, right_ms = spans[op.invoked]
        bar_ms = max(right_ms - left_ms, width_ms / 400)
        color, alpha = COLORS[op.outcome], 0.9 if op.invoked in involved else 0.25
        axes.barh(_row(op), bar_ms, left=left_ms, height=0.5, color=color, alpha=alpha)
        if op.invoked in labeled:
            is_near_end = left_ms > 0.7 * width_ms
            _draw_label(
                axes, op, "right" if is_near_end else "left", right_ms if is_near_end else left_ms
            )
            _draw_messages(axes, op, left_ms, right_ms)
    for write, read in observations:
        # Messages replace these arrows where they are drawn.
        alpha = 0.9 if not nodes and {write.invoked, read.invoked} <= involved else 0.25
        begin, end = spans[write.invoked][0], spans[read.invoked][1]
        _draw_arrow(axes, (begin, _row(write)), (end, _row(read)), "#444444", alpha=alpha)
    axes.hlines(nodes, 0, width_ms, colors="#bbbbbb", linewidth=0.8, zorder=0)
    axes.set_ylim(len(rows) - 0.5, -0.9)
    axes.set_xlim(0, width_ms)
    axes.set_xlabel(f"time (ms), starting {begin_s:.3f} s into the run")
    hide_frame(axes)
    return render_svg(figure)


def _row(operation: Operation) -> str:
    """Return the name of the row for the operation's process."""
    return f"process {operation.process}"


def _point(axes: Axes, time_ms: float, row: str) -> tuple[float, float]:
    """Return numeric coordinates. With a recent NumPy, Matplotlib 3.9 cannot annotate a name."""
    return time_ms, float(axes.convert_yunits([row])[0])  # type: ignore[no-untyped-call]


def _draw_label(axes: Axes, operation: Operation, side: str, position_ms: float) -> None:
    """Draw the label above the operation's bar, aligned to `side` at `position_ms`."""
    anchor, offset = _point(axes, position_ms, _row(operation)), (0, 10)
    axes.annotate(
        _label(operation), anchor, offset, textcoords="offset points", fontsize=9, ha=side
    )


def _draw_arrow(
    axes: Axes, begin: tuple[float, str], end: tuple[float, str], color: str, alpha: float = 1.0
) -> None:
    """Draw an arrow between two points, each given as (milliseconds, row)."""
    style = {"arrowstyle": "->", "color": color, "alpha": alpha}
    axes.annotate("", xy=_point(axes, *end), xytext=_point(axes, *begin), arrowprops=style)


def _draw_messages(axes: Axes, operation: Operation, left_ms: float, right_ms: float) -> None:
    """Draw the messages from the client to the coordinator, on to the replicas, and back.

    Message times are not recorded, so the arrows are spaced evenly across the operation.
    """
    coordinator, process = operation.node, _row(operation)
    if coordinator is None:
        return
    color = READ_MESSAGE_COLOR if operation.f == "read" else WRITE_MESSAGE_COLOR
    times_ms = [left_ms + (right_ms - left_ms) * part / 4 for part in range(5)]
    _draw_arrow(axes, (times_ms[0], process), (times_ms[1], coordinator), color)
    for replica in operation.replicas or ():
        axes.plot(times_ms[2], replica, "o", color=color, markersize=6)
        if replica != coordinator:
            _draw_arrow(axes, (times_ms[1], coordinator), (times_ms[2], replica), color)
            _draw_arrow(axes, (times_ms[2], replica), (times_ms[3], coordinator), color, alpha=0.5)
    _draw_arrow(axes, (times_ms[3], coordinator), (times_ms[4], process), color, alpha=0.5)


def _participating_nodes(operations: Iterable[Operation]) -> list[str]:
    """Return the recorded coordinators and replicas of `operations`, in natural order."""
    return sorted(
        {name for op in operations if op.node for name in (op.node, *(op.replicas or ()))},
        key=natural_order,
    )


def _write_read_pairs(operations: list[Operation]) -> list[tuple[Operation, Operation]]:
    """Pair each write with every read that returned its value."""
    changes = (op for op in operations if op.f != "read" and op.value is not None)
    writes = {op.value[1] if op.f == "cas" else op.value: op for op in changes}
    return [
        (writes[value], read)
        for read in operations
        if read.f == "read" and read.outcome is Outcome.OK
        for value in _returned_values(read)
        if value in writes
    ]


def _returned_values(read: Operation) -> tuple[Hashable, ...]:
    if read.siblings is not None:
        return read.siblings
    return read.value if isinstance(read.value, tuple) else (read.value,)


def _select_operations(
    history: History, violation: Violation, involved: set[int]
) -> list[Operation]:
    """Return the violation's operations, the writes they observed, and concurrent operations."""
    begin_ns = min(op.invoked_ns for op in violation.operations)
    end_ns = max(op.completed_ns or op.invoked_ns for op in violation.operations)
    on_key = history.by_key.get(violation.key, ())
    needed = [op for op in on_key if op.invoked in involved]
    changes = [op for op in on_key if op.f != "read"]
    written = {write.invoked: write for write, _ in _write_read_pairs([*changes, *needed])}
    # A read of many values may include old ones, whose writes would stretch the time axis.
    if len(written) <= WRITERS_MAX:
        needed += [op for number, op in written.items() if number not in involved]
    others = [
        op
        for op in on_key
        if op not in needed and op.invoked_ns <= end_ns and (op.completed_ns or end_ns) >= begin_ns
    ]
    return sorted([*needed, *others[-OTHERS_MAX:]], key=lambda op: op.invoked)


def _label(operation: Operation) -> str:
    text = f"{operation.f} {operation.shown}"
    return text if len(text) <= LABEL_CHARS else text[: LABEL_CHARS - 3] + "..."
