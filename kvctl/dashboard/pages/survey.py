"""The pages that display surveys, and a placeholder for pages that an engine cannot support."""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import accumulate
from typing import Any, ClassVar

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Container

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.actions.context_menu import Menu, node_menu
from kvctl.dashboard.charts.ring_raster import layout_arcs, ring_strip
from kvctl.dashboard.model.explanations import Explanation
from kvctl.dashboard.model.overview_layout import SUMMARIES, SUMMARY_LINES
from kvctl.dashboard.model.surveyed_view import SurveyedView
from kvctl.dashboard.pages.base import Page, panel
from kvctl.dashboard.pages.overview import OverviewPage
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets import survey_rows as rows
from kvctl.dashboard.widgets.fault_pane import FaultPane
from kvctl.dashboard.widgets.fixed_table import Column, FixedTable, Row
from kvctl.dashboard.widgets.glyphs import BAD
from kvctl.dashboard.widgets.key_hints import cluster_key
from kvctl.dashboard.widgets.placement_panes import MarkedKeyPane
from kvctl.dashboard.widgets.ring_legend import describe_failure
from kvctl.dashboard.widgets.ring_pane import (
    RING_CAPTION,
    RING_TITLE,
    RingOverlay,
    RingPane,
    RingPicture,
)
from kvctl.dashboard.widgets.ring_picture import ring_labels
from kvctl.dashboard.widgets.sorted_table import HeadTable
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.engine.reports import describe_unavailable
from kvctl.manual.pages import section
from kvctl_node.advice import Advice
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap

RING_SLICES = 512
"""The number of equal slices in which a ring of unequal ranges is drawn."""
OUTAGE_LINES_MAX = 3
WAITING = "connecting..."


class _ManualHelp:
    """A mixin for pages whose help is in the manual, because they have no events to explain."""

    HELP: ClassVar[Any] = property(lambda _: section("cassandra-reference", "Dashboard"))

    def explanations(self, context: RenderContext) -> Iterator[Explanation | None]:
        return iter(())


class SurveyOverviewPage(_ManualHelp, OverviewPage):
    """The ring, the nodes, the gossip matrix and the pending hints."""

    SUMMARY = "ring, nodes, gossip and pending hints"
    KEYS = tuple(key for key in OverviewPage.KEYS if key.name == "w")  # type: ignore[assignment]
    DEFAULT_CSS = "SurveyOverviewPage #summaries FixedTable { height: 100%; }"

    def compose(self) -> ComposeResult:
        yield MarkedKeyPane()
        with Container(id="overview-top"):
            ring = panel(RING_TITLE, RingPane(id="ring"))
            ring.border_subtitle = RING_CAPTION
            yield ring
            with Container(id="overview-tables"):
                yield panel("nodes", FixedTable(id="nodes"))
                yield panel("gossip state", FixedTable(id="gossip"))
                yield FaultPane(id="faults")
        yield WrappedText(id="caveat")
        with Container(id=SUMMARIES):
            yield panel("pending hints", FixedTable(id="pending-hints"))

    def menu(self, context: RenderContext) -> Menu | None:
        return node_menu(context, self.selected_node)

    def lookup(self, view: ClusterView) -> None:
        return None

    def count_note_lines(self) -> int:
        caveat = self.query_one("#caveat")
        return caveat.outer_size.height * caveat.display

    def paint(self, context: RenderContext) -> None:
        view, nodes = context.view, self.query_one("#nodes", FixedTable)
        if not (isinstance(view, SurveyedView) and view.surveys):
            nodes.show((), (), context.problem or WAITING)
            return
        columns = (*rows.name_columns(view), *rows.NODE_COLUMNS)
        nodes.show(columns, rows.node_rows(context, view), context.empty_message("no nodes"))
        self.show_gossip(partial(rows.gossip_table, context, view))
        hints = self.query_one("#pending-hints", FixedTable)
        SurveyHintsPage.fill(hints, context)
        caveat, lines = self.query_one("#caveat", WrappedText), _caveats(view, context.shell)
        caveat.display = bool(lines)
        caveat.show(*lines)
        hints.set_class(self.lay_out(context) > SUMMARY_LINES, "panel")
        self.query_one(RingPane).picture = self._sliced_ring(context, view)

    def _sliced_ring(self, context: RenderContext, view: SurveyedView) -> RingPicture:
        survey = view.surveys[-1]
        if view.ring is None or survey.ring is None:
            return RingPicture()
        ends = list(accumulate(token_range.fraction for token_range in survey.ranges))
        indexes = [bisect_left(ends, position * ends[-1]) for position in ring_strip(RING_SLICES)]
        owners = tuple(view.ring.owners[index] for index in indexes)
        arcs = layout_arcs(PartitionMap(1, NO_PREVIOUS, view.ring.members, owners))
        labels = ring_labels(context, arcs.midpoints, {}, self.selected_node)
        health = context.health(self.selected_node)
        return RingPicture(
            arcs,
            context.node_indexes,
            context.use_symbols,
            tuple(health[index] for index in indexes),
            overlay=RingOverlay(labels=labels),
            offline=context.offline,
            sides=context.side_names,
            rim_side=context.side_name(self.selected_node),
            failure=describe_failure(context.availability(self.selected_node)),
        )


def _caveats(view: SurveyedView, shell: ShellCommands) -> list[Text]:
    """Return the lines about the ring and the unavailable keyspaces."""
    survey = view.surveys[-1]
    outages = (survey.status.unavailable or ()) if survey.ring else ()
    lines = [Text(describe_unavailable(outage), BAD) for outage in outages]
    if len(lines) > OUTAGE_LINES_MAX:
        more = len(lines) - OUTAGE_LINES_MAX + 1
        summary = Advice.join(
            f"{more} more keyspaces are unavailable", Advice("see {}", ("status",))
        )
        lines[-more:] = [Text(shell.advice(summary), BAD)]
    return [*lines, *([Text(survey.caveat)] if survey.caveat else [])]


class TablePage(_ManualHelp, Page):
    """A page with one table, in which each row belongs to a node."""

    DEFAULT_CSS = "TablePage FixedTable { height: 1fr; }"
    NODE_TITLE: ClassVar[str] = "NODE"
    COLUMNS: ClassVar[tuple[Column, ...]] = ()
    ROWS: ClassVar[Callable[[RenderContext, SurveyedView], list[Row]]]
    EMPTY: ClassVar[str] = "no nodes"
    TABLE: ClassVar[type[FixedTable]] = FixedTable

    def compose(self) -> ComposeResult:
        yield panel(self.SUMMARY, self.TABLE())

    def row_nodes(self, key: str) -> Sequence[str]:
        return key.split()[:1]

    def paint(self, context: RenderContext) -> None:
        self.fill(self.table, context)

    @classmethod
    def fill(cls, table: FixedTable, context: RenderContext) -> None:
        """Show this page's rows in `table`."""
        view = context.view
        if isinstance(view, SurveyedView) and view.surveys:
            columns = (*rows.name_columns(view, cls.NODE_TITLE), *cls.COLUMNS)
            table.show(columns, cls.ROWS(context, view), context.empty_message(cls.EMPTY))
        else:
            table.show((), (), context.problem or WAITING)


class SurveyNodesPage(TablePage):
    NAME = "nodes"
    SUMMARY = "addresses, versions and problems"
    LISTS_NODES = True
    COLUMNS = rows.DETAIL_COLUMNS
    ROWS = rows.detail_rows


class SurveyHintsPage(TablePage):
    NAME = "hints"
    SUMMARY = "hint files on each node, by target replica"
    NODE_TITLE = "HOLDER"
    COLUMNS = rows.HINT_COLUMNS
    ROWS = rows.hint_rows
    EMPTY = "no pending hints"


class SurveyRepairsPage(TablePage):
    NAME = "merkle"
    SUMMARY = "running and recent repairs, by coordinator"
    COLUMNS = rows.REPAIR_COLUMNS
    ROWS = rows.repair_rows
    EMPTY = "no repairs have run since the nodes started"
    TABLE = HeadTable
    KEYS = (
        cluster_key(
            "F", "repair", "repair", "Repair the selected node, or all nodes if none is listed."
        ),
    )

    async def action_repair(self) -> None:
        if self.cursor_node:
            await self.app.run_action("to_node('repair')")
        else:
            self.host.submit_command("repair")


class SurveyLoadPage(TablePage):
    NAME = "load"
    SUMMARY = "request rates and latency, by coordinator"
    LISTS_NODES = True
    COLUMNS = rows.LOAD_COLUMNS
    ROWS = rows.load_rows


SURVEY_PAGES: dict[str, type[Page]] = {page.NAME: page for page in TablePage.__subclasses__()}
SURVEY_PAGES[SurveyOverviewPage.NAME] = SurveyOverviewPage


def notice_page(name: str, sentence: str) -> type[Page]:
    """Return the class of a page that only says why it is not available."""

    class NoticePage(TablePage):
        NAME = name
        SUMMARY = "not available"

        def paint(self, context: RenderContext) -> None:
            self.table.show((), (), sentence)

    return NoticePage
