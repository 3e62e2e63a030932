"""The nodes page, which lists all nodes with their load and shows one node in detail."""

from textual.app import ComposeResult
from textual.containers import Container

from kvctl.dashboard.pages.base import Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.node_detail import NodeDetail
from kvctl.dashboard.widgets.node_rows import DETAIL_COLUMNS, node_columns, node_rows
from kvctl.dashboard.widgets.sorted_table import SortedTable


class NodesPage(Page):
    """The page with the node table and the selected node's details."""

    NAME = "nodes"
    SUMMARY = "node status and details"
    LISTS_NODES = True
    SCOPED_CSS = False
    DEFAULT_CSS = """
    NodesPage #node-list { height: auto; max-height: 60%; }
    NodesPage #node-detail { height: 1fr; }
    .-vast NodesPage #nodes-body { layout: horizontal; }
    .-vast NodesPage #node-list { width: 109; max-height: 100%; }
    .-vast NodesPage #node-detail { width: 1fr; }
    """

    def compose(self) -> ComposeResult:
        with Container(id="nodes-body"):
            yield panel("nodes", SortedTable(id="node-list"))
            yield panel("node details", NodeDetail(id="node-detail"))

    def paint(self, context: RenderContext) -> None:
        columns = (*node_columns(context.view), *DETAIL_COLUMNS)
        self.table.show(columns, node_rows(context), context.empty_message("no nodes yet"))
        only_storage = self.narrated_view == "storage"
        self.query_one(NodeDetail).paint(context, self.cursor_node, only_storage=only_storage)
