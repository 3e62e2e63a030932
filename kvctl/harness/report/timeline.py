"""Draws the operations around a violation: a row for each process, a bar for each operation.

    process 3   ├── write 3.7 ──┤
    process 5                      ├ read 2.1 ┤        time runs to the right

The operations that show the violation are dark; others on the same key at that time are pale. A bar
without an end is an operation with an unknown outcome. An arrow leads from a write to each read of
its value.

Servers are below the processes, if the history names them. Arrows are messages: from the client to
the server it asked, from there to the replicas, and back. A dot is a copy that was stored or read
before the client had its answer. This shows why a read missed a write.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable

from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from kvctl.check.history.history import History
from kvctl.check.history.operation import Operation, Outcome
from kvctl.check.verdict import Violation
from kvctl.harness.report.plots import COLORS, NS_PER_S, draw_faults, svg_of, without_frame
from kvctl.text.node_names import natural_order

OTHERS_MAX = 12
"""Maximum pale operations."""
WRITERS_MAX = 3
"""If more writes were read, they are drawn without their messages."""
LABEL_CHARS = 36
MESSAGE_COLORS = ("#3a5fa0", "#a0562a")
"""For changes, and for reads."""


@rc_context({"text.parse_math": False})  # a value with two dollar signs is no formula
def draw_violation(history: History, violation: Violation) -> str:
    """The picture as an `<svg>` element; "" if no operation shows the violation."""
    if not violation.operations:
        return ""
    matter = {one.invoked for one in violation.operations}
    shown = _around(history, violation, matter)
    read_by = _read_by(shown)
    written = {write.invoked for write, read in read_by if read.invoked in matter}
    told = matter | written if len(written) <= WRITERS_MAX else matter
    nodes = _servers_of(one for one in shown if one.invoked in told)
    rows = [*dict.fromkeys(map(_row, shown)), *nodes]
    figure = Figure(figsize=(10, 0.7 + 0.42 * len(rows)), layout="constrained")
    axes = figure.subplots()
    axes.plot([0.0] * len(rows), rows, alpha=0)  # gives the rows their order
    begin_ns = min(one.invoked_ns for one in shown)
    end_ns = max(one.completed_ns or one.invoked_ns for one in shown) + 1
    begin_s, width_ms = begin_ns / NS_PER_S, (end_ns - begin_ns) / 1e6
    draw_faults(axes, history.faults, end_ns / NS_PER_S, unit_s=1e-3, start_s=begin_s)
    spans = {
        one.invoked: (
            (one.invoked_ns - begin_ns) / 1e6,
            ((one.completed_ns or end_ns) - begin_ns) / 1e6,
        )
        for one in shown
    }
    for one in shown:
        left_ms, right_ms = spans[one.invoked]
        bar_ms = max(right_ms - left_ms, width_ms / 400)
        color, alpha = COLORS[one.outcome], 0.9 if one.invoked in matter else 0.25
        axes.barh(_row(one), bar_ms, left=left_ms, height=0.5, color=color, alpha=alpha)
        if one.invoked in told:
            is_late = left_ms > 0.7 * width_ms
            _draw_label(axes, one, "right" if is_late else "left", right_ms if is_late else left_ms)
            _draw_messages(axes, one, left_ms, right_ms)
    for write, read in read_by:
        # Messages replace these arrows where they are drawn.
        alpha = 0.9 if not nodes and {write.invoked, read.invoked} <= matter else 0.25
        begin, end = spans[write.invoked][0], spans[read.invoked][1]
        _arrow(axes, (begin, _row(write)), (end, _row(read)), "#444444", alpha=alpha)
    axes.hlines(nodes, 0, width_ms, colors="#bbbbbb", linewidth=0.8, zorder=0)
    axes.set_ylim(len(rows) - 0.5, -0.9)
    axes.set_xlim(0, width_ms)
    axes.set_xlabel(f"time (ms), starting {begin_s:.3f} s into the run")
    without_frame(axes)
    return svg_of(figure)


def _row(operation: Operation) -> str:
    """The row of its process, by name; those of the servers are below."""
    return f"process {operation.process}"


def _draw_label(axes: Axes, operation: Operation, side: str, place_ms: float) -> None:
    """Above its bar, from one of its sides on."""
    place, above = (place_ms, _row(operation)), (0, 10)
    axes.annotate(_label(operation), place, above, textcoords="offset points", fontsize=9, ha=side)


def _arrow(
    axes: Axes, begin: tuple[float, str], end: tuple[float, str], color: str, alpha: float = 1.0
) -> None:
    """Between two points, each as milliseconds and row."""
    style = {"arrowstyle": "->", "color": color, "alpha": alpha}
    axes.annotate("", xy=end, xytext=begin, arrowprops=style)


def _draw_messages(axes: Axes, operation: Operation, left_ms: float, right_ms: float) -> None:
    """Draw the messages from the client to its server, from there to the replicas, and back.

    Their times are not recorded, so they are spread over the operation.
    """
    asked, process = operation.node, _row(operation)
    if asked is None:
        return
    color = MESSAGE_COLORS[operation.f == "read"]
    moments = [left_ms + (right_ms - left_ms) * part / 4 for part in range(5)]
    _arrow(axes, (moments[0], process), (moments[1], asked), color)
    for replica in operation.replicas or ():
        axes.plot(moments[2], replica, "o", color=color, markersize=6)
        if replica != asked:
            _arrow(axes, (moments[1], asked), (moments[2], replica), color)
            _arrow(axes, (moments[2], replica), (moments[3], asked), color, alpha=0.5)
    _arrow(axes, (moments[3], asked), (moments[4], process), color, alpha=0.5)


def _servers_of(operations: Iterable[Operation]) -> list[str]:
    """The servers that took part, as far as recorded."""
    return sorted(
        {name for one in operations if one.node for name in (one.node, *(one.replicas or ()))},
        key=natural_order,
    )


def _read_by(shown: list[Operation]) -> list[tuple[Operation, Operation]]:
    """Writes, each with a read that shows its value."""
    changes = (one for one in shown if one.f != "read" and one.value is not None)
    writes = {one.value[1] if one.f == "cas" else one.value: one for one in changes}
    return [
        (writes[value], read)
        for read in shown
        if read.f == "read" and read.outcome is Outcome.OK
        for value in _values_of(read)
        if value in writes
    ]


def _values_of(read: Operation) -> tuple[Hashable, ...]:
    if read.siblings is not None:
        return read.siblings
    return read.value if isinstance(read.value, tuple) else (read.value,)


def _around(history: History, violation: Violation, matter: set[int]) -> list[Operation]:
    """The operations of the violation, the writes that they read, and others at that time."""
    begin_ns = min(one.invoked_ns for one in violation.operations)
    end_ns = max(one.completed_ns or one.invoked_ns for one in violation.operations)
    on_key = history.by_key.get(violation.key, ())
    needed = [one for one in on_key if one.invoked in matter]
    changes = [one for one in on_key if one.f != "read"]
    written = {write.invoked: write for write, _ in _read_by([*changes, *needed])}
    # Some values of a read may be old, and their writes would stretch the time axis.
    if len(written) <= WRITERS_MAX:
        needed += [one for number, one in written.items() if number not in matter]
    others = [
        one
        for one in on_key
        if one not in needed
        and one.invoked_ns <= end_ns
        and (one.completed_ns or end_ns) >= begin_ns
    ]
    return sorted([*needed, *others[-OTHERS_MAX:]], key=lambda one: one.invoked)


def _label(operation: Operation) -> str:
    text = f"{operation.f} {operation.shown}"
    return text if len(text) <= LABEL_CHARS else text[: LABEL_CHARS - 3] + "..."
