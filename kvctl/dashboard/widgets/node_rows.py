"""Nodes as rows: the common columns and cells of tables."""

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
"""The heartbeat age at the top of the sparkline; about where suspicion begins."""
PHI_WARN = 3.0
"""A silence this long happens once in a thousand times."""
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
"""75 cells and the spaces between them: fits 80 columns."""
VIEWER_WIDTH = 8
BELIEF_WIDTHS = (9, 3, 1)
"""Widths of a column in the belief matrix: sign, letter and age; sign and letter; sign only."""
LOAD_COLUMNS = (
    Column("CPU", 5, right=True, spare=True),
    Column("RSS", 7, right=True, spare=True),
    Column("MSG/S", 7, right=True, spare=True),
    Column("IN FLIGHT", 9, right=True, spare=True),
)


def node_rows(scene: Scene) -> list[Row]:
    """One row for each node that matches the filter, for `NODE_COLUMNS` and `LOAD_COLUMNS`."""
    return [
        Row(name, _node_cells(scene, name, place) + _load_cells(scene, name))
        for name, place in scene.places.items()
        if scene.matches(name, scene.conditions[name].value, scene.view.nodes[name].declared.zone)
    ]


def full_name(view: ClusterView, name: str) -> str:
    """A node's name, with its data center if there are several."""
    node = view.nodes.get(name)
    return f"{name}@{node.declared.dc}" if node is not None and node.declared.dc else name


def _node_cells(scene: Scene, name: str, place: int) -> tuple[Cell, ...]:
    node, condition = scene.view.nodes[name], scene.conditions[name]
    said, phi = node.said, scene.phis.get(name)
    known = node.answered_ms > 0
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
        Cell(count_text(said.keys) if known else "-", faded),
        Cell(count_text(said.hints) if known else "-", WARN if said.hints else faded),
        Cell(milliseconds_text(node.answer.rtt_ms) if node.answers else "-", faded),
    )


def _state_cell(scene: Scene, name: str) -> Cell:
    """The node's condition. If it is up, but says that something is wrong, that; else the version
    that it runs, if it is another one."""
    condition, node = scene.conditions[name], scene.view.nodes[name]
    sign = sign_of(condition)
    if condition is Condition.UP and node.said.state != "ok":
        return Cell(f"{sign} {node.said.state}", WARN)
    if node.version and condition in (Condition.UP, Condition.SUSPECT):
        return Cell(f"{sign} v{node.version}", WARN)
    return Cell(f"{sign} {condition.value}", style_of(condition))


def _phi_cell(phi: float | None) -> Cell:
    if phi is None:
        return Cell("-", DIM)
    return Cell(f"{min(phi, 99):.1f}", BAD if phi > PHI_BAD else WARN if phi > PHI_WARN else "")


def _load_cells(scene: Scene, name: str) -> tuple[Cell, ...]:
    node = scene.view.nodes[name]
    if not node.answers:
        return (Cell("-", DIM),) * len(LOAD_COLUMNS)
    said, rates = node.said, node.rates
    return (
        Cell(f"{rates.cpu_share:.0%}"),
        Cell(bytes_text(said.rss_bytes)),
        Cell(count_text(round(rates.messages))),
        Cell(str(said.in_flight)),
    )


def gossip_columns(scene: Scene, width: int) -> tuple[Column, ...]:
    """One column for each node, after the observer's name: with ages if they fit."""
    names = tuple(scene.view.nodes)
    room = (width - VIEWER_WIDTH - 1 - SCROLLBAR_WIDTH) // max(1, len(names)) - 1
    column = next((one for one in BELIEF_WIDTHS if one <= room), BELIEF_WIDTHS[-1])
    heads = column_heads(names, column)
    return (Column("OBSERVER", VIEWER_WIDTH), *(Column(head, column) for head in heads))


def gossip_rows(scene: Scene, belief_width: int) -> list[Row]:
    """Each node's belief about each other: state, and age of the newest heartbeat that it knows.

    The last beliefs of a node that does not answer are dim, and their age grows.
    """
    rows = []
    for viewer in scene.view.nodes:
        if not scene.matches(viewer):
            continue
        beliefs, node = scene.view.beliefs.get(viewer, {}), scene.view.nodes[viewer]
        answers = node.answers
        since_ms = 0 if answers else max(0, scene.now_ms - node.answered_ms)
        cells = [Cell(viewer, "bold" if answers else DIM)]
        for member in scene.view.nodes:
            belief = beliefs.get(member)
            if viewer == member:
                cells.append(Cell(("self" if belief_width > 4 else "-") if answers else "", DIM))
            elif belief is None:
                cells.append(Cell("?" if answers else "", DIM))
            else:
                condition = condition_of_belief(belief.state)
                age = _belief_age(belief.age_ms + since_ms)
                text = f"{sign_of(condition)} {age}"[:belief_width]
                cells.append(Cell(text, style_of(condition) if answers else DIM))
        rows.append(Row(viewer, tuple(cells)))
    return rows


def _belief_age(age_ms: int) -> str:
    """The age of a heartbeat. Below one second it is constant, to avoid repaints."""
    return "<1s" if age_ms < 1000 else age_text(age_ms)


def age_text(age_ms: int) -> str:
    """A duration in at most five characters."""
    seconds = age_ms / 1000
    if seconds < 10:
        return f"{seconds:.1f}s"
    if seconds < 100:
        return f"{seconds:.0f}s"
    minutes = seconds / 60
    return f"{minutes:.0f}m" if minutes < 100 else f"{minutes / 60:.0f}h"


def milliseconds_text(milliseconds: float) -> str:
    """A latency in at most seven characters."""
    if milliseconds < 1000:
        return f"{milliseconds:.1f}ms"
    return f"{milliseconds / 1000:.1f}s"


def count_text(count: int) -> str:
    """A count in at most six characters."""
    if count < 100_000:
        return str(count)
    if count < 10_000_000:
        return f"{count / 1000:.0f}k"
    return f"{count / 1_000_000:.0f}M"


def bytes_text(count: float) -> str:
    """A size in at most six characters, binary units."""
    for unit in ("B", "K", "M", "G"):
        if count < 1024 or unit == "G":
            return f"{count:.0f}{unit}" if count >= 10 or unit == "B" else f"{count:.1f}{unit}"
        count /= 1024
    raise AssertionError("unreachable: the largest unit fits any size")
