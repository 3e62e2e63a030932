"""Columns and rows for the node table and gossip matrix, and compact number formatting."""

from __future__ import annotations

from kvctl.analysis.diagrams.sparkline import sparkline
from kvctl.analysis.model.state import ClusterView, Condition
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.fixed_table import SCROLLBAR_WIDTH, Cell, Column, Row
from kvctl.dashboard.widgets.glyphs import (
    BAD,
    DIM,
    WARN,
    color_of_node,
    column_heads,
    condition_of_belief,
    sign_of,
    sign_of_node,
    style_of,
)

HEARTBEAT_WIDTH = 12
HEARTBEAT_TOP_MS = 4000
"""The heartbeat age at the top of the sparkline, which is roughly where suspicion starts."""
PHI_WARN = 3.0
"""The phi at which a healthy node would be this late only once in a thousand heartbeats."""
PHI_BAD = 8.0

NODE_COLUMNS = (
    Column("", 1),
    Column("NODE", 7),
    Column("STATE", 13),
    Column("OWNS", 6, right=True),
    Column("PHI", 4, right=True),
    Column("HEARTBEAT", HEARTBEAT_WIDTH),
    Column("KEYS", 8, right=True),
    Column("HINTS", 6, right=True),
    Column("RTT", 7, right=True),
)
"""The basic columns, chosen to fit an 80-column terminal."""
VIEWER_WIDTH = 8
BELIEF_WIDTHS = (9, 3, 1)
"""Gossip matrix column widths for glyph, letter and age; glyph and letter; or glyph only."""
LOAD_COLUMNS = (
    Column("CPU", 5, right=True, spare=True),
    Column("RSS", 7, right=True, spare=True),
    Column("MSG/S", 7, right=True, spare=True),
    Column("IN FLIGHT", 9, right=True, spare=True),
)


def node_rows(scene: Scene) -> list[Row]:
    """Return a row of `NODE_COLUMNS` and `LOAD_COLUMNS` for each node that matches the filter."""
    return [
        Row(name, _node_cells(scene, name, index) + _load_cells(scene, name))
        for name, index in scene.places.items()
        if scene.matches(name, scene.conditions[name].value, scene.view.nodes[name].declared.zone)
    ]


def full_name(view: ClusterView, name: str) -> str:
    """Return a node's name, followed by `@` and its data center if it has one."""
    node = view.nodes.get(name)
    return f"{name}@{node.declared.dc}" if node is not None and node.declared.dc else name


def _node_cells(scene: Scene, name: str, place: int) -> tuple[Cell, ...]:
    node, condition = scene.view.nodes[name], scene.conditions[name]
    snapshot, phi = node.said, scene.phis.get(name)
    has_responded = node.answered_ms > 0
    faded = "" if node.answers else DIM
    return (
        Cell(sign_of_node(place), color_of_node(place)),
        Cell(full_name(scene.view, name), "bold"),
        _state_cell(scene, name),
        Cell(f"{node.share:.1%}"),
        _phi_cell(phi),
        Cell(
            sparkline(
                node.heartbeat_ages_ms,
                HEARTBEAT_WIDTH,
                top=HEARTBEAT_TOP_MS,
            ),
            style_of(condition),
        ),
        Cell(count_text(snapshot.keys) if has_responded else "-", faded),
        Cell(
            count_text(snapshot.hints) if has_responded else "-", WARN if snapshot.hints else faded
        ),
        Cell(milliseconds_text(node.answer.rtt_ms) if node.answers else "-", faded),
    )


def _state_cell(scene: Scene, name: str) -> Cell:
    """Return the cell that shows a node's condition.

    For a running node, a problem that the node reports takes precedence, followed by a version
    mismatch.
    """
    condition, node = scene.conditions[name], scene.view.nodes[name]
    symbol = sign_of(condition)
    if condition is Condition.UP and node.said.state != "ok":
        return Cell(f"{symbol} {node.said.state}", WARN)
    if node.version and condition in (Condition.UP, Condition.SUSPECT):
        return Cell(f"{symbol} v{node.version}", WARN)
    return Cell(f"{symbol} {condition.value}", style_of(condition))


def _phi_cell(phi: float | None) -> Cell:
    if phi is None:
        return Cell("-", DIM)
    return Cell(f"{min(phi, 99):.1f}", BAD if phi > PHI_BAD else WARN if phi > PHI_WARN else "")


def _load_cells(scene: Scene, name: str) -> tuple[Cell, ...]:
    node = scene.view.nodes[name]
    if not node.answers:
        return (Cell("-", DIM),) * len(LOAD_COLUMNS)
    snapshot, rates = node.said, node.rates
    return (
        Cell(f"{rates.cpu_share:.0%}"),
        Cell(bytes_text(snapshot.rss_bytes)),
        Cell(count_text(round(rates.messages))),
        Cell(str(snapshot.in_flight)),
    )


def gossip_columns(scene: Scene, width: int) -> tuple[Column, ...]:
    """Return the observer column and one column per node, wide enough for ages if they fit."""
    names = tuple(scene.view.nodes)
    room = (width - VIEWER_WIDTH - 1 - SCROLLBAR_WIDTH) // max(1, len(names)) - 1
    column_width = next(
        (candidate for candidate in BELIEF_WIDTHS if candidate <= room), BELIEF_WIDTHS[-1]
    )
    headings = column_heads(names, column_width)
    return (
        Column("OBSERVER", VIEWER_WIDTH),
        *(Column(heading, column_width) for heading in headings),
    )


def gossip_rows(scene: Scene, belief_width: int) -> list[Row]:
    """Return each node's liveness view: every peer's state and latest heartbeat age.

    The row of a node that is not responding is dimmed, and its ages keep increasing.
    """
    rows = []
    for observer in scene.view.nodes:
        if not scene.matches(observer):
            continue
        liveness, node = scene.view.beliefs.get(observer, {}), scene.view.nodes[observer]
        is_responding = node.answers
        since_ms = 0 if is_responding else max(0, scene.now_ms - node.answered_ms)
        cells = [Cell(observer, "bold" if is_responding else DIM)]
        for member in scene.view.nodes:
            entry = liveness.get(member)
            if observer == member:
                cells.append(
                    Cell(("self" if belief_width > 4 else "-") if is_responding else "", DIM)
                )
            elif entry is None:
                cells.append(Cell("?" if is_responding else "", DIM))
            else:
                condition = condition_of_belief(entry.state)
                age = _belief_age(entry.age_ms + since_ms)
                text = f"{sign_of(condition)} {age}"[:belief_width]
                cells.append(Cell(text, style_of(condition) if is_responding else DIM))
        rows.append(Row(observer, tuple(cells)))
    return rows


def _belief_age(age_ms: int) -> str:
    """Format a heartbeat age, using a constant below one second to avoid repaints."""
    return "<1s" if age_ms < 1000 else age_text(age_ms)


def age_text(age_ms: int) -> str:
    """Format a duration in at most five characters."""
    seconds = age_ms / 1000
    if seconds < 10:
        return f"{seconds:.1f}s"
    if seconds < 100:
        return f"{seconds:.0f}s"
    minutes = seconds / 60
    return f"{minutes:.0f}m" if minutes < 100 else f"{minutes / 60:.0f}h"


def milliseconds_text(milliseconds: float) -> str:
    """Format a latency in at most seven characters."""
    if milliseconds < 1000:
        return f"{milliseconds:.1f}ms"
    return f"{milliseconds / 1000:.1f}s"


def count_text(count: int) -> str:
    """Format a count in at most six characters."""
    if count < 100_000:
        return str(count)
    if count < 10_000_000:
        return f"{count / 1000:.0f}k"
    return f"{count / 1_000_000:.0f}M"


def bytes_text(count: float) -> str:
    """Format a size in binary units, in at most six characters."""
    for unit in ("B", "K", "M", "G"):
        if count < 1024 or unit == "G":
            return f"{count:.0f}{unit}" if count >= 10 or unit == "B" else f"{count:.1f}{unit}"
        count /= 1024
    raise AssertionError("unreachable: the largest unit fits any size")
