"""The base class of the pages that the keys 1 to 8 select.

To add a page, subclass `Page`, compose its widgets, paint them from a `RenderContext`, and assign
it a key in `kvctl.dashboard.pages`. While the page is visible, `paint` is called up to a few times
per second, whenever the view changes or the user acts. It passes rows and drawings to widgets that
redraw only what changed. Logic that does not need a screen belongs in
`kvctl.dashboard.model`.

A page requests changes to the cluster through `host`, and fetches page-specific data with `lookup`
and `receive_lookup`.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Protocol, cast

from textual.containers import Container
from textual.widget import Widget

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.actions.context_menu import node_menu
from kvctl.dashboard.model.explanations import explain_outage, explain_versions
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.glyphs import BAD, DIM
from kvctl.dashboard.widgets.key_hints import Key, to_bindings
from kvctl.manual.pages import section
from kvctl_node.advice import Hint

if TYPE_CHECKING:
    from kvctl.dashboard.actions.action import Action
    from kvctl.dashboard.actions.context_menu import Menu
    from kvctl.dashboard.defects import DefectError
    from kvctl.dashboard.edits import Edits
    from kvctl.dashboard.model.explanations import Explanation
    from kvctl.dashboard.node_queries import Lookups
    from kvctl.dashboard.widgets.narration_pane import Narration
    from kvctl_node.errors import StoreError

Lookup = Callable[["Lookups"], object]
"""A page's query, which is called in a worker thread."""


def panel[Panel: Widget](title: str, widget: Panel) -> Panel:
    """Give `widget` a title and a border, which are shown if the screen is large enough."""
    widget.border_title = title
    return widget.add_class("panel")


class PageHost(Protocol):
    """The application interface that pages depend on."""

    view: ClusterView
    page: Page
    narration: Narration | None

    @property
    def edits(self) -> "Edits":
        """The unsaved edits."""

    @property
    def can_start_traffic(self) -> bool:
        """Whether pressing T would start the background traffic."""

    def submit_command(self, *words: str) -> None:
        """Resolve a command such as `kill n2` and submit its action."""

    def submit_action(self, action: "Action") -> None:
        """Run an action, asking for confirmation first if needed."""

    def refuse_if_rewound(self) -> bool:
        """Return True and tell the user if the display shows the past, which allows no action."""

    def request_lookup(self) -> None:
        """Run the current page's lookup as soon as possible."""

    def show_status(
        self, message: str, style: str = "", hint: Hint = "", command: Sequence[str] = ()
    ) -> None:
        """Show a message in the status bar."""

    def paint(self) -> None:
        """Paint the current page if anything has changed."""


class Page(Container):
    """The base class of all pages."""

    DEFAULT_CSS = "Page { height: 1fr; }"

    NAME: ClassVar[str] = ""
    """One lower-case word, used as the page's command and title, and in its ID `page-<name>`."""
    SUMMARY: ClassVar[str] = ""
    """A short description of the page's contents."""
    KEYS: ClassVar[tuple[Key, ...]] = ()
    """The key bindings that are active only on this page."""
    LISTS_NODES: ClassVar[bool] = False
    """Whether the main table has one row per node, so that its cursor is the selection."""

    def __init_subclass__(cls, **options: Any) -> None:
        cls.BINDINGS = to_bindings(cls.KEYS)
        super().__init_subclass__(**options)

    def __init__(self) -> None:
        super().__init__(id=f"page-{self.NAME}")
        self.revision = 0
        """A counter that forces a repaint when the view has not changed.

        The application increments it after every action, and the page does so for other changes,
        such as a lookup result.
        """
        self.lookup_defect: DefectError | None = None
        """The bug that interrupted the last lookup, if any."""
        self._last_lookup: tuple[object, int] = (None, 0)
        """The fingerprint and time of the last lookup."""
        self._hastened: object = None
        """The fingerprint for which `hasten_lookup` last requested a lookup."""
        self._selected_node = ""
        """The node that the user selected last."""

    @property
    def host(self) -> PageHost:
        """The application that hosts the page."""
        return cast("PageHost", self.app)

    @property
    def narrated_view(self) -> str | None:
        """The part of the page that a demo's step is about, or None outside a demo."""
        narration = self.host.narration
        return None if narration is None else narration.subject.view

    def show_message(self, message: str, hint: Hint = "", command: Sequence[str] = ()) -> None:
        """Show a dimmed message in the status bar, with an optional hint and command."""
        self.host.show_status(message, DIM, hint, command)

    def lookup(self, view: ClusterView) -> Lookup | None:
        """Return the query to run next, or None. Called about once per second while visible."""
        return None

    def claim_lookup(self, fingerprint: object, at_ms: int, interval_ms: int) -> bool:
        """Return True if an expensive lookup is due, and record it as done.

        A lookup is due if `fingerprint` has changed or `interval_ms` has passed since the last one.
        """
        previous, previous_ms = self._last_lookup
        if fingerprint == previous and at_ms < previous_ms + interval_ms:
            return False
        self._last_lookup = (fingerprint, at_ms)
        return True

    def hasten_lookup(self, fingerprint: object) -> None:
        """Look up at once, instead of at the next interval, if `fingerprint` has changed."""
        if fingerprint != self._hastened:
            self._hastened = fingerprint
            self.host.request_lookup()

    def invalidate_lookup(self) -> None:
        """Make the next lookup due even if its fingerprint has not changed."""
        self._last_lookup = (None, 0)

    def receive_lookup(self, result: object) -> None:
        """Handle the result of `lookup`. If it is an observation, the view already includes it."""

    def on_lookup_failed(self, error: "StoreError") -> None:
        """Report that the last `lookup` failed, unless the user has moved to another page."""
        if self.host.page is self:
            self.host.show_status(error.message, BAD, error.advice)

    @property
    def offered_keys(self) -> tuple[Key, ...]:
        """Those of `KEYS` that apply to the selected row, which the footer lists."""
        return self.KEYS

    @property
    def awaits_recovery(self) -> bool:
        """Whether the last lookup should be retried soon, because a fault left it incomplete."""
        return False

    def reset_lookups(self) -> None:
        """Discard cached lookup results, because the dashboard shows a different cluster."""

    def on_fixed_table_cursor_moved(self) -> None:
        """Repaint, because much of a page depends on the row under the cursor."""
        self.revision += 1
        self.host.paint()

    def paint(self, context: RenderContext) -> None:
        """Update the page's widgets from `context`."""
        raise NotImplementedError

    @property
    def HELP(self) -> str:  # type: ignore[override]
        """The page's section of the manual, which explains how to read it."""
        return section("dashboard-reference", self.NAME)

    @property
    def table(self) -> FixedTable:
        """The page's main table, which is the first one by default."""
        return self.query_one(FixedTable)

    @property
    def cursor_node(self) -> str:
        """The node that the row under the cursor refers to, or "" if there is none."""
        nodes = self.row_nodes(self.table.cursor_key)
        return self._selected_node if self._selected_node in nodes else next(iter(nodes), "")

    def row_nodes(self, key: str) -> Sequence[str]:
        """Return the nodes that the row with `key` can select, starting with the default."""
        return (key,)

    @property
    def selected_node(self) -> str:
        """The node that K, P and R act on, or "" if no node is selected.

        In a list of nodes, this is the node under the cursor. In any other list, a filter or a new
        row can move the cursor away from the selected node.
        """
        nodes, cursor_node = self.host.view.nodes, self.cursor_node
        if cursor_node in nodes:
            self._selected_node = self._selected_node or cursor_node
            if self.LISTS_NODES:
                return cursor_node
        return self._selected_node if self._selected_node in nodes else ""

    @property
    def selection_warning(self) -> str:
        """Why the user may have another node than `selected_node` in mind, or ""."""
        cursor_node = self.cursor_node
        if cursor_node == self._selected_node:
            return ""
        if not self.LISTS_NODES:
            return f"the highlighted row is about {cursor_node}" if cursor_node else ""
        return f"{self._selected_node} is not {'listed' if cursor_node else 'highlighted'}"

    def on_mount(self) -> None:
        for table in self.query(FixedTable):
            table.after_user_move = self.select_cursor_node

    def select_cursor_node(self, table: FixedTable) -> None:
        """Select the node under the cursor, after the user has moved it in the main table."""
        if table is self.table and self.cursor_node in self.host.view.nodes:
            self._selected_node = self.cursor_node
            self.revision += 1

    def inherit_selection(self, name: str) -> None:
        """Select a node, and move the cursor to the node's first row if it is not on one."""
        self._selected_node, table = name, self.table
        keys = [row.key for row in table.rows if name in self.row_nodes(row.key)]
        if keys:
            table.move_to(table.cursor_key if table.cursor_key in keys else keys[0])
        self.revision += 1

    @property
    def has_rows(self) -> bool:
        """Whether any row has passed the filter."""
        return bool(self.table.rows)

    @property
    def selected_key(self) -> str:
        """The stored key that the row under the cursor is about, or ""."""
        return ""

    @property
    def uses_arrow_keys(self) -> bool:
        """Whether left and right go to the page even in a replay or the lab."""
        return False

    def menu(self, context: RenderContext) -> "Menu | None":
        """Return the context menu for the item under the cursor, or None if there is no item."""
        return node_menu(context, self.cursor_node)

    def show_node(self, name: str) -> None:
        """Select a node, or restrict the page to that node."""
        self.inherit_selection(name)

    def show_pair(self, first: str, second: str) -> None:
        """Select a pair of nodes, if the page lists pairs."""

    def explanations(self, context: RenderContext) -> "Iterable[Explanation | None]":
        """Yield the explanations that the help shows for the page's current contents.

        By default, these cover version skew and node outages, starting with the selected node.
        """
        yield explain_versions(context.view)
        names = sorted(context.conditions, key=lambda name: name != self.selected_node)
        for name in names:
            yield explain_outage(
                context.view,
                name,
                context.conditions[name],
                context.now_ms,
                can_act=not context.read_only,
                is_selected=name == self.selected_node,
            )

    @property
    def breadcrumb(self) -> str:
        """The name of the selected item for the header, unless that item is a node."""
        return ""

    def step_back(self) -> bool:
        """Go back one step within the page. Return False if there is nowhere to go back to."""
        return False

    def focus_main_widget(self) -> None:
        """Focus the main widget immediately, because already queued keys are meant for it."""
        self.screen.set_focus(self.table)
