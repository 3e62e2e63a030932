"""Page loading, page switching, per-page filters, and the history that Escape goes back through.

The first frame needs only one page, the header and the footer. The other pages, their modules and
the prompt take longer to load than that frame, so they are loaded after it is drawn.
"""

import asyncio
from collections.abc import Callable, Mapping

from textual.app import App
from textual.widgets import ContentSwitcher

from kvctl.dashboard.pages import UNNUMBERED_PAGES
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.pages.overview import OverviewPage
from kvctl.dashboard.widgets.narration_pane import Subject
from kvctl.dashboard.widgets.prompt import PromptLine
from kvctl.dashboard.widgets.status_bar import StatusBar

PAGE_HISTORY_MAX = 20


class Navigator:
    """Owns the pages and tracks which one is visible."""

    def __init__(
        self,
        app: App[None],
        pages: Mapping[str, str],
        first_page: Page,
        *,
        repaint: Callable[[], None],
        page_class: Callable[[str], type[Page]],
    ) -> None:
        self.pages = pages
        """Page names by key binding."""
        self.names = (*pages.values(), *UNNUMBERED_PAGES)
        """The names of all pages."""
        self.page = first_page
        """The current page."""
        self.lookup_requested = asyncio.Event()
        """Set when the current page's lookup should run as soon as possible."""
        self._app = app
        self._first_page = first_page
        self._repaint = repaint
        self._page_class = page_class
        self._history: list[tuple[str, Callable[[], None] | None]] = []
        """The pages that Escape returns to, most recent last, and what to call on each return."""
        self._filters: dict[str, str] = {}
        """The filter text of each page, by page name."""
        self._loading = asyncio.Lock()
        self._is_fully_loaded = False
        """Whether all pages and the prompt are mounted."""

    def page_class(self, name: str) -> type[Page]:
        """Return the class of the page called `name`."""
        return type(self._first_page) if name == self._first_page.NAME else self._page_class(name)

    async def finish_loading(self) -> None:
        """Mount the remaining pages and the prompt, unless they are already mounted.

        Do nothing once the application is exiting, because Textual then refuses to mount widgets.
        """
        async with self._loading:
            if self._is_fully_loaded or not self.page.is_attached:
                return
            others = [name for name in self.names if name != self.page.NAME]
            pages = [self.page_class(name)() for name in others]
            for page in pages:
                page.display = False
            mounted = self._app.query_one("#pages").mount(*pages)
            await self._app.query_one("#bottom").mount(PromptLine())
            await mounted
            self._is_fully_loaded = True

    def show_page(self, name: str, on_return: Callable[[], None] | None = None) -> None:
        """Switch to a page, and remember the current one for Escape, which calls `on_return`."""
        if name != self.page.NAME or on_return is not None:
            self._history = [*self._history[-PAGE_HISTORY_MAX:], (self.page.NAME, on_return)]
        self._switch_to(name)

    def _switch_to(self, name: str) -> None:
        selected = self.page.selected_node
        self.page = self._app.query_one(f"#page-{name}", Page)
        self._app.query_one("#pages", ContentSwitcher).current = self.page.id
        page_key = next((key for key, page in self.pages.items() if page == name), "")
        self._app.query_one(StatusBar).set_page_key(page_key)
        self.lookup_requested.set()
        self._repaint()  # The cursor can only move to a row that has been painted.
        self.page.focus_main_widget()
        self.page.inherit_selection(selected)
        self._repaint()

    def show_node(self, page: str, node: str) -> None:
        """Switch to `page` and select `node` on it."""
        self.show_page(page)
        self.page.show_node(node)

    def show_subject(self, subject: Subject) -> None:
        """Show what a narrated step is about."""
        self.show_page(subject.page)
        overview = self._app.query_one(OverviewPage)
        if subject.page == "key" and subject.key:
            self.show_key(subject.key)
        overview.locate("" if subject.page == "key" else subject.key)
        overview.show_counters(subject.view == "heartbeats")
        self.set_filter(subject.filter)
        if subject.node:
            self.page.show_node(subject.node)
        if subject.pair:
            self.page.show_pair(*subject.pair)

    def show_key(self, key: str, on_return: Callable[[], None] | None = None) -> None:
        """Open the page of `key`."""
        from kvctl.dashboard.pages.key import KeyPage  # noqa: PLC0415 - fast startup

        self._app.query_one(KeyPage).show_key(key)
        self._filters.pop(KeyPage.NAME, None)
        self.show_page(KeyPage.NAME, on_return)

    def mark_key(self, key: str) -> None:
        """Mark `key` on the ring of the overview and vnodes pages. Pass "" to remove the mark."""
        self._app.query_one(OverviewPage).locate(key)
        self.page.revision += 1

    def step_back(self) -> None:
        """Clear the filter, go back within the page, or return to the previous page."""
        if self.text_filter:
            self.set_filter("")
        elif not self.page.step_back() and self._history:
            name, on_return = self._history.pop()
            self._switch_to(name)
            if on_return is not None:
                on_return()

    @property
    def text_filter(self) -> str:
        """The filter text of the current page."""
        return self._filters.get(self.page.NAME, "")

    @property
    def unmatched_filter(self) -> str:
        """The current page's filter if it hides all rows, in which case it may be a key."""
        return self.text_filter if self.text_filter and not self.page.has_rows else ""

    def set_filter(self, text: str) -> None:
        """Filter the current page. The cursor stays with the selected node if that has a row.

        Otherwise, filtering a list of nodes selects the node that the cursor lands on.
        """
        page, selected = self.page, self.page.selected_node
        self._filters[page.NAME] = text
        self._repaint()
        if page.cursor_node != selected:
            page.inherit_selection(selected)
        if page.LISTS_NODES:
            page.select_cursor_node(page.table)
        self._repaint()

    def reset_lookups(self) -> None:
        """Discard the lookup results of all pages."""
        for page in self._app.query(Page):
            page.reset_lookups()
