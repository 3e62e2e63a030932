"""The overview: the ring, the nodes, their beliefs about each other, and the last operations.

    0.4s  put  user:7   n2 → n2✓ n5✓ n1·      n5 for n3   degraded   1.3ms

Coordinators report the operations of all clients, or a sample if there are many. The mark after a
replica says whether it answered in time for the quorum, was not waited for, or was away without a
stand-in.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

from textual.app import ComposeResult
from textual.containers import Container

from kvctl.analysis.diagrams.ring_raster import arcs_of
from kvctl.analysis.explain import explain_quorum
from kvctl.analysis.model.dc_quorum import CenterQuorum
from kvctl.analysis.model.observation import OperationSeen
from kvctl.analysis.ring_walk import KeyWalk, walk_key
from kvctl.dashboard.actions.menu import operation_menu
from kvctl.dashboard.pages.base import Page, panel
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.fixed_table import Cell, Column, FixedTable, Row
from kvctl.dashboard.widgets.glyphs import (
    ANSWERED,
    ARROW,
    AWAY,
    BAD,
    DIM,
    OK,
    UNANSWERED,
    WARN,
    color_of_node,
)
from kvctl.dashboard.widgets.key_names import Key
from kvctl.dashboard.widgets.node_detail import NodeDetail
from kvctl.dashboard.widgets.node_rows import (
    NODE_COLUMNS,
    age_text,
    full_name,
    gossip_columns,
    gossip_rows,
    milliseconds_text,
    node_rows,
)
from kvctl.dashboard.widgets.ring_pane import Inside, Label, Line, RingPane, RingPicture
from kvctl.dashboard.widgets.sorted_table import HeadTable, SortedTable
from kvctl.text.width import cut_middle, steady

if TYPE_CHECKING:
    from kvctl.analysis.explain import Explanation
    from kvctl.dashboard.actions.menu import Menu


OPERATION_COLUMNS = (
    Column("AGE", 5, right=True),
    Column("OP", 3),
    Column("KEY", 12, most=28),
    Column(f"COORD {ARROW} REPLICAS", 17, most=32),
    Column("FALLBACKS", 9, most=22),
    Column("OUTCOME", 11, most=14),
    Column("LATENCY", 7, right=True),
)
_OUTCOME_STYLES = {"ok": "", "not found": DIM, "degraded": WARN, "conflict": WARN}


class Mark(NamedTuple):
    """The role of a node in the operation or key that the ring shows."""

    sign: str
    style: str
    is_reached: bool = True
    """Whether a line leads to it."""


def operation_rows(scene: Scene) -> list[Row]:
    """Newest first."""
    rows = []
    for operation in reversed(scene.view.operations):
        if not scene.matches(operation.key, operation.coordinator, operation.outcome):
            continue
        stand_ins = ", ".join(f"{node} for {owner}" for node, owner in operation.hinted.items())
        rows.append(
            Row(
                operation_key(operation),
                (
                    Cell(age_text(max(0, scene.now_ms - operation.at_ms)), DIM),
                    Cell(operation.op),
                    Cell(operation.key, "bold"),
                    Cell(replicas_text(operation)),
                    Cell(stand_ins, WARN),
                    Cell(operation.outcome, _OUTCOME_STYLES.get(operation.outcome, BAD)),
                    Cell(milliseconds_text(operation.took_ms)),
                ),
            )
        )
    return rows


def operation_key(operation: OperationSeen) -> str:
    """The key of its row."""
    return f"{operation.at_ms} {operation.coordinator} {operation.op} {operation.key}"


def operation_lines(operation: OperationSeen) -> tuple[tuple[str, str], ...]:
    """An operation in a few short lines, for the middle of the ring."""
    lines = [(f"{operation.op} {clipped(operation.key, 12)}", "bold")]
    lines += [
        (clipped(f"{node} for {primary}"), WARN) for node, primary in operation.hinted.items()
    ]
    return (*lines, (clipped(operation.outcome), _OUTCOME_STYLES.get(operation.outcome, BAD)))


def operation_marks(operation: OperationSeen) -> dict[str, Mark]:
    """Node → its role in an operation."""
    marks = {node: Mark(UNANSWERED, DIM) for node in operation.asked}
    marks |= {node: Mark(ANSWERED, OK) for node in operation.answered}
    marks |= {
        node: Mark(marks[node].sign if node in marks else UNANSWERED, WARN)
        for node in operation.hinted
    }
    absent = (*operation.hinted.values(), *operation.missing)
    return marks | {node: Mark(AWAY, BAD, is_reached=False) for node in absent}


def replicas_text(operation: OperationSeen) -> str:
    """The coordinator, an arrow, and every replica with its mark."""
    everyone = operation.asked or operation.answered
    replicas = [
        f"{node}{ANSWERED if node in operation.answered else UNANSWERED}" for node in everyone
    ]
    replicas += [f"{node}{AWAY}" for node in operation.missing]
    return " ".join((operation.coordinator, ARROW, *replicas))


def clipped(text: str, width: int = 20) -> str:
    """The text cut to `width` cells, with an ellipsis."""
    return cut_middle(steady(text), width)


NAME_WIDTH = 6
AWAY_EXPLAINED_MAX = 2
"""Nodes whose absence the help explains here."""
OPERATION_AGE_MAX_MS = 60_000
"""Older operations are not drawn: who was away then may be back."""


class OverviewPage(Page):
    """The first page."""

    NAME = "overview"
    SUMMARY = "ring, nodes, gossip and recent requests"
    KEYS = (Key("w", "locate"), Key("c", "quorum", acts=True))  # bound for all pages
    SCOPED_CSS = False
    DEFAULT_CSS = """
    OverviewPage #ring { height: 2; }
    OverviewPage #nodes { height: auto; max-height: 35vh; }
    OverviewPage #gossip { height: auto; max-height: 33vh; }
    OverviewPage #operations { height: 1fr; min-height: 2; }
    OverviewPage #overview-detail { display: none; }
    OverviewPage #overview-top, OverviewPage #overview-tables { height: auto; }
    OverviewPage #overview-top { max-height: 75vh; }
    .-low OverviewPage #nodes { max-height: 50vh; }
    .-wide OverviewPage #overview-top, .-vast OverviewPage #overview-top {
        layout: horizontal; max-height: 75%;
    }
    .-wide OverviewPage #ring, .-vast OverviewPage #ring {
        width: 40; height: 20; max-height: 100%;
    }
    .-wide OverviewPage #overview-tables, .-vast OverviewPage #overview-tables {
        width: 1fr; max-height: 100%;
    }
    .-told OverviewPage #operations { display: none; }
    .-told OverviewPage #overview-top { max-height: 100%; }
    .-vast OverviewPage #overview-tables { width: 78; }
    .-vast OverviewPage #overview-detail { display: block; width: 1fr; height: 20; }
    .-vast.-tall OverviewPage #ring { width: 64; max-width: 28%; height: 32; }
    .-vast.-tall OverviewPage #overview-detail { height: 32; }
    """

    def __init__(self) -> None:
        super().__init__()
        self.walked_key = ""
        """The key whose owners are shown; "" shows the last operation."""

    def compose(self) -> ComposeResult:
        with Container(id="overview-top"):
            yield panel("ring", RingPane(id="ring"))
            with Container(id="overview-tables"):
                yield panel("nodes", SortedTable(id="nodes"))
                yield panel("gossip state", FixedTable(id="gossip"))
            yield panel("node details", NodeDetail(id="overview-detail"))
        yield panel("recent requests", HeadTable(id="operations"))

    @property
    def table(self) -> FixedTable:
        """The table of the nodes, or the matrix."""
        gossip = self.query_one("#gossip", FixedTable)
        return gossip if gossip.has_focus else self.query_one("#nodes", FixedTable)

    def explanations(self, scene: Scene) -> Iterator[Explanation | None]:
        """Who is away, and what the quorum promises."""
        away = [one for one in super().explanations(scene) if one is not None]
        yield from away[:AWAY_EXPLAINED_MAX]
        yield explain_quorum(scene.view.quorum)

    def menu(self, scene: Scene) -> Menu | None:
        """An operation, or a node."""
        operations = self.query_one("#operations", FixedTable)
        if not operations.has_focus:
            return super().menu(scene)
        shown = {operation_key(one): one for one in scene.view.operations}
        operation = shown.get(operations.cursor_key)
        return None if operation is None else operation_menu(operation, scene)

    def walk(self, key: str) -> None:
        """Show the owners of a key from the next paint on; "" shows operations again."""
        self.walked_key = key
        self.revision += 1

    def step_back(self) -> bool:
        """Show operations again."""
        is_walking = bool(self.walked_key)
        self.walk("")
        return is_walking

    def paint(self, scene: Scene) -> None:
        nodes = self.query_one("#nodes", FixedTable)
        nodes.show(NODE_COLUMNS, node_rows(scene), scene.why_empty("no nodes yet"))
        gossip = self.query_one("#gossip", FixedTable)
        columns = gossip_columns(scene, gossip.size.width or self.app.size.width)
        gossip.show(columns, gossip_rows(scene, columns[-1].width))
        self.query_one("#operations", FixedTable).show(
            OPERATION_COLUMNS,
            operation_rows(scene),
            scene.why_empty("no requests since the dashboard started"),
        )
        self.query_one(RingPane).picture = self._picture(scene)
        detail = self.query_one(NodeDetail)
        if detail.display:
            detail.paint(scene, nodes.cursor_key)

    def _picture(self, scene: Scene) -> RingPicture:
        """The ring, and over it the way of a key or of the last operation."""
        view, moves, quorum = scene.view, scene.moves, scene.view.quorum
        if view.ring is None:
            return RingPicture()
        moving = frozenset[int]() if moves is None else moves.partitions
        centers = quorum.centers if isinstance(quorum, CenterQuorum) else ()
        arcs, selected = arcs_of(view.ring, moving, centers), self.selected_node
        marks: Mapping[str, Mark] = {}
        middle: tuple[tuple[str, str], ...] = ()
        marked, origin, way = None, 0.0, ""
        last = view.operations[-1] if view.operations else None
        walk = walk_key(view, self.walked_key) if self.walked_key else None
        if walk is not None:
            marks, middle, marked = _walk_marks(walk), _walk_lines(walk), walk.partition
            origin = arcs.places[walk.partition]
            way = " ".join(f"{name}{mark.sign}" for name, mark in marks.items())
        elif last is not None and scene.now_ms - last.at_ms <= OPERATION_AGE_MAX_MS:
            marks, middle, marked = (
                operation_marks(last),
                operation_lines(last),
                last.partition,
            )
            origin = arcs.middles.get(last.coordinator, origin)
            way = replicas_text(last)
        lines = (
            Line(origin, arcs.middles[name], mark.style)
            for name, mark in marks.items()
            if mark.is_reached and name in arcs.middles
        )
        inside = Inside(middle, _labels(scene, arcs.middles, marks, selected), tuple(lines))
        return RingPicture(
            arcs, scene.places, scene.in_signs, scene.health, moving, selected, marked, inside, way
        )


def _labels(
    scene: Scene, arcs: Mapping[str, float], marks: Mapping[str, Mark], selected: str
) -> tuple[Label, ...]:
    """The names of all nodes. Where there is no room for all, the first ones are shown: those with
    a mark, then the selected node."""
    labels = []
    for name in sorted(arcs, key=lambda one: (one not in marks, one != selected)):
        mark = marks.get(name)
        style = color_of_node(scene.places.get(name, 0)) if mark is None else mark.style
        text = clipped(full_name(scene.view, name), NAME_WIDTH)
        text += "" if mark is None else mark.sign
        labels.append(Label(arcs[name], text, f"bold {style}"))
    return tuple(labels)


def _walk_marks(walk: KeyWalk) -> dict[str, Mark]:
    """Node → its number among those that would take a write, or a mark for owners that are away."""
    marks = {}
    for number, slot in enumerate(walk.slots, 1):
        if slot.node is not None:
            marks[slot.node] = Mark(f"({number})", WARN if slot.hinted else OK)
        if slot.node != slot.primary:
            marks[slot.primary] = Mark(AWAY, BAD, is_reached=False)
    return marks


def _walk_lines(walk: KeyWalk) -> tuple[tuple[str, str], ...]:
    """A key and its stand-ins, in a few short lines."""
    lines = [(clipped(walk.key, 14), "bold"), (f"range {walk.partition}", DIM)]
    for slot in walk.slots:
        if slot.node is None:
            lines.append((clipped(f"{slot.primary} unreachable"), BAD))
        elif slot.hinted:
            lines.append((clipped(f"{slot.node} for {slot.primary}"), WARN))
    if walk.fallbacks:
        lines.append((clipped(f"next: {' '.join(walk.fallbacks)}", 14), DIM))
    return tuple(lines)
