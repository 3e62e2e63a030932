"""The overview page: the ring, the nodes, the gossip matrix and recent requests.

    0.4s  put  user:7   n2 → n2✓ n5✓ n1·      n5 for n3   degraded   1.3ms

Coordinators report the requests of all clients, or a sample under heavy load. The mark after a
replica shows whether it counted toward the quorum, was contacted but not counted, or was
unreachable with no fallback node.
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
    """A node's role in the request or key that the ring highlights."""

    sign: str
    style: str
    is_reached: bool = True
    """Whether a line is drawn to the node."""


def operation_rows(scene: Scene) -> list[Row]:
    """Return a row for each request that matches the filter, newest first."""
    rows = []
    for operation in reversed(scene.view.operations):
        if not scene.matches(operation.key, operation.coordinator, operation.outcome):
            continue
        fallbacks = ", ".join(f"{node} for {primary}" for node, primary in operation.hinted.items())
        rows.append(
            Row(
                operation_key(operation),
                (
                    Cell(age_text(max(0, scene.now_ms - operation.at_ms)), DIM),
                    Cell(operation.op),
                    Cell(operation.key, "bold"),
                    Cell(replicas_text(operation)),
                    Cell(fallbacks, WARN),
                    Cell(operation.outcome, _OUTCOME_STYLES.get(operation.outcome, BAD)),
                    Cell(milliseconds_text(operation.took_ms)),
                ),
            )
        )
    return rows


def operation_key(operation: OperationSeen) -> str:
    """Return the row key for a request."""
    return f"{operation.at_ms} {operation.coordinator} {operation.op} {operation.key}"


def operation_lines(operation: OperationSeen) -> tuple[tuple[str, str], ...]:
    """Summarize a request in a few short lines for the center of the ring."""
    lines = [(f"{operation.op} {clipped(operation.key, 12)}", "bold")]
    lines += [
        (clipped(f"{node} for {primary}"), WARN) for node, primary in operation.hinted.items()
    ]
    return (*lines, (clipped(operation.outcome), _OUTCOME_STYLES.get(operation.outcome, BAD)))


def operation_marks(operation: OperationSeen) -> dict[str, Mark]:
    """Map each node involved in a request to its mark."""
    marks = {node: Mark(UNANSWERED, DIM) for node in operation.asked}
    marks |= {node: Mark(ANSWERED, OK) for node in operation.answered}
    marks |= {
        node: Mark(marks[node].sign if node in marks else UNANSWERED, WARN)
        for node in operation.hinted
    }
    absent = (*operation.hinted.values(), *operation.missing)
    return marks | {node: Mark(AWAY, BAD, is_reached=False) for node in absent}


def replicas_text(operation: OperationSeen) -> str:
    """Format the coordinator, an arrow, and each replica with its mark."""
    contacted = operation.asked or operation.answered
    replicas = [
        f"{node}{ANSWERED if node in operation.answered else UNANSWERED}" for node in contacted
    ]
    replicas += [f"{node}{AWAY}" for node in operation.missing]
    return " ".join((operation.coordinator, ARROW, *replicas))


def clipped(text: str, width: int = 20) -> str:
    """Escape `text` and shorten it to `width` cells with an ellipsis."""
    return cut_middle(steady(text), width)


NAME_WIDTH = 6
AWAY_EXPLAINED_MAX = 2
"""The maximum number of node outages that this page's help explains."""
OPERATION_AGE_MAX_MS = 60_000
"""The age after which a request is not drawn, because its nodes may have recovered since."""


class OverviewPage(Page):
    """The page that the dashboard opens on."""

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
        """The key whose replicas the ring shows, or "" to show the latest request."""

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
        """The gossip matrix if it has the focus, and otherwise the node table."""
        gossip = self.query_one("#gossip", FixedTable)
        return gossip if gossip.has_focus else self.query_one("#nodes", FixedTable)

    def explanations(self, scene: Scene) -> Iterator[Explanation | None]:
        """Explain node outages, followed by the guarantees of the quorum settings."""
        outages = [item for item in super().explanations(scene) if item is not None]
        yield from outages[:AWAY_EXPLAINED_MAX]
        yield explain_quorum(scene.view.quorum)

    def menu(self, scene: Scene) -> Menu | None:
        """Return the menu for the selected request or node, depending on the focus."""
        operations = self.query_one("#operations", FixedTable)
        if not operations.has_focus:
            return super().menu(scene)
        by_key = {operation_key(item): item for item in scene.view.operations}
        operation = by_key.get(operations.cursor_key)
        return None if operation is None else operation_menu(operation, scene)

    def walk(self, key: str) -> None:
        """Show the replicas of `key` from the next paint on. Pass "" to show requests again."""
        self.walked_key = key
        self.revision += 1

    def step_back(self) -> bool:
        """Stop showing the located key, and show requests again."""
        was_locating = bool(self.walked_key)
        self.walk("")
        return was_locating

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
        """Return the ring, overlaid with the route of the located key or the latest request."""
        view, rebalance, quorum = scene.view, scene.moves, scene.view.quorum
        if view.ring is None:
            return RingPicture()
        moving = frozenset[int]() if rebalance is None else rebalance.partitions
        dcs = quorum.centers if isinstance(quorum, CenterQuorum) else ()
        arcs, selected = arcs_of(view.ring, moving, dcs), self.selected_node
        marks: Mapping[str, Mark] = {}
        caption: tuple[tuple[str, str], ...] = ()
        marked, origin, route = None, 0.0, ""
        last = view.operations[-1] if view.operations else None
        walk = walk_key(view, self.walked_key) if self.walked_key else None
        if walk is not None:
            marks, caption, marked = _walk_marks(walk), _walk_lines(walk), walk.partition
            origin = arcs.places[walk.partition]
            route = " ".join(f"{name}{mark.sign}" for name, mark in marks.items())
        elif last is not None and scene.now_ms - last.at_ms <= OPERATION_AGE_MAX_MS:
            marks, caption, marked = (
                operation_marks(last),
                operation_lines(last),
                last.partition,
            )
            origin = arcs.middles.get(last.coordinator, origin)
            route = replicas_text(last)
        lines = (
            Line(origin, arcs.middles[name], mark.style)
            for name, mark in marks.items()
            if mark.is_reached and name in arcs.middles
        )
        overlay = Inside(caption, _labels(scene, arcs.middles, marks, selected), tuple(lines))
        return RingPicture(
            arcs,
            scene.places,
            scene.in_signs,
            scene.health,
            moving,
            selected,
            marked,
            overlay,
            route,
        )


def _labels(
    scene: Scene, arcs: Mapping[str, float], marks: Mapping[str, Mark], selected: str
) -> tuple[Label, ...]:
    """Return the node labels in priority order, because they may not all fit.

    Marked nodes come first, followed by the selected node.
    """
    labels = []
    for name in sorted(arcs, key=lambda node: (node not in marks, node != selected)):
        mark = marks.get(name)
        style = color_of_node(scene.places.get(name, 0)) if mark is None else mark.style
        text = clipped(full_name(scene.view, name), NAME_WIDTH)
        text += "" if mark is None else mark.sign
        labels.append(Label(arcs[name], text, f"bold {style}"))
    return tuple(labels)


def _walk_marks(walk: KeyWalk) -> dict[str, Mark]:
    """Number the nodes that would store a write, and mark the unreachable primaries."""
    marks = {}
    for number, slot in enumerate(walk.slots, 1):
        if slot.node is not None:
            marks[slot.node] = Mark(f"({number})", WARN if slot.hinted else OK)
        if slot.node != slot.primary:
            marks[slot.primary] = Mark(AWAY, BAD, is_reached=False)
    return marks


def _walk_lines(walk: KeyWalk) -> tuple[tuple[str, str], ...]:
    """Summarize a key's range and fallback nodes in a few short lines."""
    lines = [(clipped(walk.key, 14), "bold"), (f"range {walk.partition}", DIM)]
    for slot in walk.slots:
        if slot.node is None:
            lines.append((clipped(f"{slot.primary} unreachable"), BAD))
        elif slot.hinted:
            lines.append((clipped(f"{slot.node} for {slot.primary}"), WARN))
    if walk.fallbacks:
        lines.append((clipped(f"next: {' '.join(walk.fallbacks)}", 14), DIM))
    return tuple(lines)
