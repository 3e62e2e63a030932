"""The ring's picture of a cluster, with node labels and the route of a key or a request."""

from collections.abc import Mapping
from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import OperationObservation
from kvctl.dashboard.charts.ring_raster import layout_arcs
from kvctl.dashboard.model.ring_walk import KeyWalk, walk_key
from kvctl.dashboard.model.short_keys import shorten_key
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import (
    BAD,
    COUNTED,
    DIM,
    OK,
    UNREACHABLE,
    WARN,
    alarm_style,
    condition_symbol,
    node_color,
    side_color,
)
from kvctl.dashboard.widgets.node_rows import full_name
from kvctl.dashboard.widgets.request_rows import OUTCOME_STYLES, format_replicas
from kvctl.dashboard.widgets.ring_legend import describe_failure
from kvctl.dashboard.widgets.ring_pane import Label, Line, RingOverlay, RingPicture
from kvctl.health.multi_dc_quorum import MultiDcQuorum
from kvctl.text.width import clip

NAME_WIDTH = 6
OPERATION_AGE_MAX_MS = 5000
"""The age after which a request is not drawn."""


class Mark(NamedTuple):
    """A node's role in the request or key that the ring highlights."""

    symbol: str
    style: str
    is_reached: bool = True
    """Whether a line is drawn to the node."""


def ring_picture(context: RenderContext, selected: str, located_key: str) -> RingPicture:
    """Return the ring, with the replicas of the located key or the route of the latest request."""
    view, rebalance, quorum = context.view, context.rebalance, context.view.quorum
    if view.ring is None:
        return RingPicture()
    moving = frozenset[int]() if rebalance is None else rebalance.partitions
    dcs = quorum.centers if isinstance(quorum, MultiDcQuorum) else ()
    arcs = layout_arcs(view.ring, moving, dcs)
    marks: Mapping[str, Mark] = {}
    caption: tuple[tuple[str, str], ...] = ()
    midpoints, route = arcs.midpoints, ""
    lines: tuple[Line, ...] = ()
    last = view.operations[-1] if view.operations else None
    walk = walk_key(view, located_key) if located_key else None
    if walk is not None:
        marks, caption = _walk_marks(walk), _walk_lines(walk)
        route = " ".join(f"{name}{mark.symbol}" for name, mark in marks.items())
    elif last is not None and _is_current(context, last):
        marks, caption, route = operation_marks(last), operation_lines(last), format_replicas(last)
        lines = tuple(
            Line(midpoints.get(last.coordinator, 0.0), midpoints[name], mark.style)
            for name, mark in marks.items()
            if mark.is_reached and name in midpoints
        )
    overlay = RingOverlay(caption, ring_labels(context, midpoints, marks, selected), lines)
    return RingPicture(
        arcs,
        context.node_indexes,
        context.use_symbols,
        context.health(selected),
        moving,
        overlay,
        route,
        context.offline,
        context.side_names,
        context.side_name(selected),
        "(v: vnodes)",
        describe_failure(context.availability(selected)),
    )


def _is_current(context: RenderContext, operation: OperationObservation) -> bool:
    """Return True if a request is recent, and the nodes that served it can still be reached."""
    return context.now_ms - operation.at_ms <= OPERATION_AGE_MAX_MS and not any(
        name in context.offline or context.is_cut(operation.coordinator, name)
        for name in (operation.coordinator, *operation.answered)
    )


def ring_labels(
    context: RenderContext, arcs: Mapping[str, float], marks: Mapping[str, Mark], selected: str
) -> tuple[Label, ...]:
    """Return the node labels in priority order, because they may not all fit.

    Nodes that are not responding come first, followed by marked nodes and the selected node.
    """
    labels = []
    offline = context.offline
    for name in sorted(
        arcs, key=lambda node: (node not in offline, node not in marks, node != selected)
    ):
        mark = marks.get(name)
        style = node_color(context.node_indexes.get(name, 0)) if mark is None else mark.style
        text = clip(full_name(context.view, name), NAME_WIDTH)
        if name in offline:
            condition = context.conditions[name]
            text, style = f"{condition_symbol(condition)} {text}", alarm_style(condition)
        else:
            side = context.side_names.get(name)
            style = side_color(side) if side and mark is None else style
            text = text if mark is None else text + mark.symbol
        emphasis = "bold underline" if name == selected else "bold"
        labels.append(Label(arcs[name], text, f"{emphasis} {style}"))
    return tuple(labels)


def _walk_marks(walk: KeyWalk) -> dict[str, Mark]:
    """Number the nodes that would store a write, and mark the primaries that would not."""
    marks = {}
    for number, slot in enumerate(walk.slots, 1):
        if slot.node is not None:
            marks[slot.node] = Mark(f"({number})", WARN if slot.hinted else OK)
        if slot.node != slot.primary:
            marks[slot.primary] = Mark(UNREACHABLE, BAD, is_reached=False)
    return marks


def _walk_lines(walk: KeyWalk) -> tuple[tuple[str, str], ...]:
    """Summarize the fallback nodes that a write of a key would use, in a few short lines."""
    lines = [(shorten_key(walk.key, 14), "bold")]
    for slot in walk.slots:
        if slot.node is None:
            lines.append((clip(f"{slot.primary} unreachable"), BAD))
        elif slot.hinted:
            lines.append((clip(f"{slot.node} for {slot.primary}"), WARN))
    return tuple(lines)


def operation_lines(operation: OperationObservation) -> tuple[tuple[str, str], ...]:
    """Summarize a request in a few short lines for the center of the ring."""
    lines = [(f"{operation.op} {shorten_key(operation.key, 12)}", "bold")]
    lines += [(clip(f"{node} for {primary}"), WARN) for node, primary in operation.hinted.items()]
    return (*lines, (clip(operation.outcome), OUTCOME_STYLES.get(operation.outcome, BAD)))


def operation_marks(operation: OperationObservation) -> dict[str, Mark]:
    """Map each node involved in a request to its mark."""
    marks = {node: Mark("", DIM) for node in operation.asked}
    marks |= {node: Mark(COUNTED, OK) for node in operation.answered}
    marks |= {
        node: Mark(marks[node].symbol if node in marks else "", WARN) for node in operation.hinted
    }
    absent = (*operation.hinted.values(), *operation.missing)
    return marks | {node: Mark(UNREACHABLE, BAD, is_reached=False) for node in absent}
