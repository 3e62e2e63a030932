"""A page: one of the screens under the keys 1 to 8.

To add one: subclass `Page`, compose widgets, paint them from a `Scene`, and give it a key in
`kvctl.dashboard.pages`. `paint` is called a few times per second while the page is shown, and
only if the view changed or somebody did something. It passes rows and pictures to widgets that
redraw only the differences. Code that needs no screen belongs in
`kvctl.analysis`.

A page asks the application for actions on the cluster (`host`), and looks up data that no other
page shows (`lookup`, `take`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Protocol, TypeVar, cast

from textual.containers import Container
from textual.widget import Widget

from kvctl.analysis.explain import explain_absence, explain_versions
from kvctl.analysis.model.state import ClusterView
from kvctl.dashboard.actions.menu import node_menu
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.glyphs import BAD, DIM
from kvctl.dashboard.widgets.key_names import Key, bindings_of
from kvctl.manual.pages import section

if TYPE_CHECKING:
    from kvctl.analysis.explain import Explanation
    from kvctl.dashboard.actions.action import Action
    from kvctl.dashboard.actions.menu import Menu
    from kvctl.dashboard.lookups import Lookups
    from kvctl_node.errors import StoreError

Lookup = Callable[["Lookups"], object]
"""A lookup for one page; called in a thread."""
_Panel = TypeVar("_Panel", bound=Widget)


def panel(title: str, widget: _Panel) -> _Panel:
    """The widget with a border and a title, if the screen has room for them."""
    widget.border_title = title
    return widget.add_class("panel")


class Host(Protocol):
    """The application, as far as pages need it."""

    view: ClusterView
    page: Page

    def act(self, *words: str) -> None:
        """Do what a command means."""

    def do(self, action: Action) -> None:
        """Have an action carried out."""

    def look_now(self) -> None:
        """Have `lookup` called now."""

    def notify_line(
        self, sentence: str, style: str = "", hint: str = "", command: Sequence[str] = ()
    ) -> None:
        """Show a message above the keys."""

    def paint(self) -> None:
        """Paint the page, if anything has changed."""


class Page(Container):
    """Base of all pages."""

    DEFAULT_CSS = "Page { height: 1fr; }"

    NAME: ClassVar[str] = ""
    """One lower-case word: its command and its title; its id is `page-<name>`."""
    SUMMARY: ClassVar[str] = ""
    """Its content, in a few words."""
    KEYS: ClassVar[tuple[Key, ...]] = ()
    """Its own keys, which work while it is shown."""

    def __init_subclass__(cls, **options: Any) -> None:
        cls.BINDINGS = bindings_of(cls.KEYS)
        super().__init_subclass__(**options)

    def __init__(self) -> None:
        super().__init__(id=f"page-{self.NAME}")
        self.revision = 0
        """Raised to have it painted although the view did not change: by the application after
        every action, and by the page for what comes otherwise, such as an answer."""
        self._looked: tuple[object, int] = (None, 0)
        """The signs of change at the last lookup, and its time."""

    @property
    def host(self) -> Host:
        """The application."""
        return cast("Host", self.app)

    def say(self, sentence: str, hint: str = "", command: Sequence[str] = ()) -> None:
        """Show a message above the keys: a sentence, a hint, and the words of a command."""
        self.host.notify_line(sentence, DIM, hint, command)

    def lookup(self, view: ClusterView) -> Lookup | None:
        """The next lookup, or None. Called about once per second while the page is shown."""
        return None

    def is_due(self, signs: object, at_ms: int, again_after_ms: int) -> bool:
        """Whether to repeat a costly lookup: if these signs of a change are others than at the last
        one, and regularly. True counts as a lookup."""
        before, looked_ms = self._looked
        if signs == before and at_ms < looked_ms + again_after_ms:
            return False
        self._looked = (signs, at_ms)
        return True

    def look_again(self) -> None:
        """Make the next lookup due, whatever the signs are."""
        self._looked = (None, 0)

    def take(self, answer: object) -> None:
        """Receive the answer of the last `lookup`. Observations are already in the view."""

    def on_lookup_failed(self, error: StoreError) -> None:
        """Report that the last `lookup` failed, unless the user has moved to another page."""
        if self.host.page is self:
            self.host.notify_line(error.message, BAD, error.hint)

    @property
    def awaits_recovery(self) -> bool:
        """Whether a fault left the last lookup incomplete, so that it should be retried soon."""
        return False

    def forget(self) -> None:
        """Drop the answers of lookups: the dashboard shows another cluster now."""

    def on_refused(self, action: Action) -> None:
        """An action of this page failed, or was only partly done."""

    def on_fixed_table_cursor_moved(self) -> None:
        """Paint again: much of a page depends on the row under the cursor."""
        self.revision += 1
        self.host.paint()

    def paint(self, scene: Scene) -> None:
        """Show what is true now."""
        raise NotImplementedError

    @property
    def HELP(self) -> str:  # type: ignore[override]
        """How to read it, in a few sentences; from the manual."""
        return section("dashboard", self.NAME)

    @property
    def table(self) -> FixedTable:
        """The table that the page is about, the first one."""
        return self.query_one(FixedTable)

    @property
    def choosing_table(self) -> FixedTable | None:
        """The table whose cursor chooses the node; None if something else does."""
        return self.table

    @property
    def selected_node(self) -> str:
        """The node that K, P and R act on; "" if none is selected."""
        return self.table.cursor_key

    def menu(self, scene: Scene) -> Menu | None:
        """What Enter shows of the thing under the cursor; None if there is none."""
        return node_menu(scene, self.selected_node)

    def show_node(self, name: str) -> None:
        """Put the cursor on a node, or show only what is about it."""

    def show_pair(self, one: str, other: str) -> None:
        """Put the cursor on a pair of nodes, where the page has pairs."""

    def explanations(self, scene: Scene) -> Iterable[Explanation | None]:
        """What the help answers first: the questions that the picture raises now. As a rule, why
        nodes are away, the selected one first."""
        yield explain_versions(scene.view)
        names = sorted(scene.conditions, key=lambda name: name != self.selected_node)
        for name in names:
            condition, can_act = scene.conditions[name], not scene.read_only
            yield explain_absence(scene.view, name, condition, scene.now_ms, can_act=can_act)

    @property
    def trail(self) -> str:
        """The selected item, for the header, or ""."""
        return self.selected_node

    def step_back(self) -> bool:
        """Undo the last navigation step on this page; False if there is none."""
        return False

    def focus_first(self) -> None:
        """Focus the main widget, at once: keys that have come already are for this page."""
        self.screen.set_focus(self.table)
