"""The read-only base application: the widget layout, the feed's sink and the paint timer.

    feed ─▶ observe ─▶ view ─▶ (timer) ─▶ render context ─▶ current page

Observations update the view immediately but draw nothing. The current page is painted on a timer
and after every action, but only if the render context or the page has changed. Freezing holds the
display while the view keeps updating. Data that only one page needs is fetched in a thread while
that page is visible, so the UI never waits for a node.

The first frame needs only the overview, the header and the footer. The other pages, their modules
and the prompt take longer to load than that frame, so they are loaded after it is drawn. Every key
press, click and command is a Textual action, and `run_action` makes each action wait for loading to
finish, so no other code needs to be aware of the delay.
"""

from __future__ import annotations

import asyncio
import gc
import os
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, ClassVar

from textual.actions import ActionParseResult
from textual.app import App, ComposeResult
from textual.containers import Vertical
from textual.dom import DOMNode
from textual.filter import LineFilter
from textual.geometry import Size
from textual.widgets import ContentSwitcher

from kvctl.analysis.explain import other_versions
from kvctl.analysis.feeds.base import Clock, Feed, FeedError
from kvctl.analysis.feeds.recorder import FeedRecorder
from kvctl.analysis.feeds.refresh_rate import IDLE_INTERVAL_MS, next_paint_delay_s
from kvctl.analysis.feeds.replay import ReplayFeed
from kvctl.analysis.model.observation import NodeResponse, NodeSilent, Observation
from kvctl.analysis.model.reducer import reduce
from kvctl.analysis.model.state import ClusterView
from kvctl.dashboard.keymap import active_keys, footer_lines
from kvctl.dashboard.pages import PAGES, page_class
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.pages.overview import OverviewPage
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.screens import HEIGHTS, WIDTHS, Dialog, MainScreen
from kvctl.dashboard.web.launch import exit_with_server
from kvctl.dashboard.widgets.glyphs import OK, WARN
from kvctl.dashboard.widgets.header import header_text
from kvctl.dashboard.widgets.narration_pane import Narration, NarrationPane
from kvctl.dashboard.widgets.prompt import PromptLine
from kvctl.dashboard.widgets.replay_control import ReplayBar, change_speed, progress_text
from kvctl.dashboard.widgets.status_bar import StatusBar
from kvctl.dashboard.widgets.terminal_compat import AsciiFilter, BlackBackgroundFilter
from kvctl.dashboard.widgets.wrapped_text import TextPane, WrappedText
from kvctl.text.command_hints import command_line
from kvctl.text.node_names import describe_outdated_nodes
from kvctl_node import VERSION
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.dashboard.lookups import Lookups

PAINTS_PER_S = 3
FIRST_FRAME_TIMEOUT_S = 0.3
"""How long the first frame waits for all nodes to respond."""
FEED_RETRY_S = 2.0
LOOKUP_INTERVAL_S = 1.0
LOOKUP_SHARE_MAX = 0.1
"""The maximum fraction of time spent on lookups, however slow each one is."""
LOOKUP_RETRY_MAX_S = 3.0
"""The maximum delay before retrying an incomplete lookup, whose time was mostly timeouts."""
SEEK_MS = 5000
"""How far one seek step moves in a replay."""


class ReadOnlyApp(App[None]):
    """A dashboard that displays one cluster without changing it."""

    TITLE = "kvctl dashboard"
    PAGES: ClassVar[Mapping[str, str]] = PAGES
    """Page names by key binding."""
    HORIZONTAL_BREAKPOINTS = WIDTHS
    VERTICAL_BREAKPOINTS = HEIGHTS
    CSS = """
    Screen { background: $background; }
    ModalScreen { background: $background 50%; }
    Static { link-style: none; link-style-hover: reverse; link-background-hover: $background; }
    #header { dock: top; background: $panel; }
    #pages { height: 1fr; }
    #bottom { dock: bottom; height: auto; }
    #keys { background: $panel; text-wrap: nowrap; }
    #bottom.-asking #keys { display: none; }
    .panel { border-top: solid $surface-lighten-2; border-title-color: $text-muted; }
    .panel:focus { border-top: solid $primary; border-title-color: $text; }
    .-wide .panel, .-vast .panel { border: round $surface-lighten-2; }
    .-wide .panel:focus, .-vast .panel:focus { border: round $primary; }
    .-low .panel, .-narrow RingPane { border: none !important; }
    .-ascii SearchIcon { display: none; }
    """

    def __init__(
        self,
        feed: Feed,
        *,
        clock: Clock,
        open_lookups: Callable[[], Lookups] | None = None,
        recorder: FeedRecorder | None = None,
        ascii: bool = False,
        paints_per_s: int = PAINTS_PER_S,
        cluster_option: str = "",
        narration: Narration | None = None,
    ) -> None:
        """Create the application.

        * `open_lookups`: a factory for on-demand queries. If None, only the feed's data is shown.
        * `paints_per_s`: the paint rate. Tests pass 0, then call `paint` and `look_up` themselves.
        * `cluster_option`: the cluster name to show in commands, or "" for the default cluster.
        * `narration`: text to show below the current page.
        """
        # Textual omits color codes only if NO_COLOR is combined with ANSI colors.
        super().__init__(ansi_color=True if "NO_COLOR" in os.environ else None)
        self._terminal_filters: list[LineFilter] = [AsciiFilter()] if ascii else []
        if self.console.color_system == "standard":
            # None of the 16 colors is close to the default theme's backgrounds, so use a theme
            # without backgrounds.
            self.theme = "ansi-dark"
            self._terminal_filters.append(BlackBackgroundFilter())
        self.set_class(ascii, "-ascii")
        self.set_class(narration is not None, "-told")
        self.page: Page = OverviewPage()
        """The current page."""
        self.view = ClusterView()
        """The latest view, which keeps updating while the display is frozen."""
        self.render_context: RenderContext | None = None
        """The context of the most recent paint."""
        self.frozen: ClusterView | None = None
        self.narration = narration
        self.cluster_option = cluster_option
        self.filters: dict[str, str] = {}
        """The filter text of each page, by page name."""
        self._feed = feed
        self._replay = feed if isinstance(feed, ReplayFeed) else None
        self._clock = clock
        self._open_lookups = open_lookups
        self._lookups: Lookups | None = None
        self._lookup_requested = asyncio.Event()
        self._recorder = recorder
        self._use_symbols = ascii or self.no_color
        self._paints_per_s = paints_per_s
        self._painted: tuple[object, ...] = ()
        self._problem = ""
        self._observed_while_frozen = 0
        self._reported_skew: set[str] = set()
        """The nodes that have already been reported as running a different version."""
        self._loading = asyncio.Lock()
        self._is_fully_loaded = False
        """Whether all pages and the prompt are mounted."""

    def page_class(self, name: str) -> type[Page]:
        """Return the class of the page called `name`."""
        return page_class(name)

    def get_line_filters(self) -> Sequence[LineFilter]:
        """Add the filters for limited terminals, which Textual applies to all output."""
        return [*super().get_line_filters(), *self._terminal_filters]

    def get_default_screen(self) -> MainScreen:
        """Return the main screen, with its size classes already set."""
        return MainScreen(self.size)

    def compose(self) -> ComposeResult:
        yield TextPane(id="header")
        with ContentSwitcher(id="pages", initial=self.page.id):
            yield self.page
        with Vertical(id="bottom"):
            if self.narration is not None:
                yield NarrationPane(self.narration)
            yield StatusBar()
            if self._replay is not None:
                yield ReplayBar(self._replay)
            yield WrappedText(id="keys")

    async def finish_loading(self) -> None:
        """Mount the remaining pages and the prompt, unless they are already mounted."""
        async with self._loading:
            if self._is_fully_loaded:
                return
            others = [name for name in self.PAGES.values() if name != self.page.NAME]
            pages = [self.page_class(name)() for name in others]
            for page in pages:
                page.display = False
            mounted = self.query_one("#pages").mount(*pages)
            await self.query_one("#bottom").mount(PromptLine())
            await mounted
            self._is_fully_loaded = True

    async def run_action(
        self,
        action: str | ActionParseResult,
        default_namespace: DOMNode | None = None,
        namespaces: Mapping[str, DOMNode] | None = None,
    ) -> bool:
        """Run a Textual action once loading has finished, then schedule a repaint."""
        await self.finish_loading()
        is_handled = await super().run_action(action, default_namespace, namespaces)
        self.page.revision += 1
        self.call_later(self.paint)  # a burst of keys is painted only once
        return is_handled

    def on_mount(self) -> None:
        """Start the feed, paint and lookup workers."""
        # Redraw after a suspend, because the shell's output has overwritten the screen.
        self.app_resume_signal.subscribe(self, lambda _: self.refresh(layout=True))
        self.run_worker(self._run_feed(), name="feed")
        if self._paints_per_s:
            self.run_worker(self._paint_forever(), name="paints")
            self.run_worker(self._look_up_forever(), name="lookups")
        if self.is_web:
            exit_with_server()
        self.page.focus_main_widget()
        if self._replay is not None and self._replay.recording.is_truncated:
            self.show_status(
                "the recording is truncated; the replay will end early", WARN, sticky=True
            )
        self.call_after_refresh(self.paint)

    def on_resize(self) -> None:
        """Repaint with the columns and key hints that fit the new size."""
        self.call_after_refresh(self.paint)

    @property
    def is_read_only(self) -> bool:
        """Whether the dashboard cannot change the cluster."""
        return True

    @property
    def is_typing(self) -> bool:
        """Whether a text field has the focus."""
        # `Input` and `TextArea` share this attribute, but have no text-specific base class.
        return hasattr(self.focused, "selected_text")

    @property
    def text_filter(self) -> str:
        """The filter text of the current page."""
        return self.filters.get(self.page.NAME, "")

    # ------------------------------------------------------------ feed

    async def _run_feed(self) -> None:
        """Run the feed. If it fails, show the error and retry."""
        while True:
            try:
                await self._feed.run(self)
                return
            except FeedError as error:
                self._problem = error.message
                await asyncio.sleep(FEED_RETRY_S)

    def observe(self, observation: Observation) -> None:
        """Apply an observation from the feed."""
        before, self.view = self.view, reduce(self.view, observation)
        if before.cluster_id != self.view.cluster_id and before.cluster_id:
            self.on_another_cluster()
        self._problem = ""
        if self.frozen is not None:
            self._observed_while_frozen += 1
        if self._recorder is not None:
            self._recorder.record(observation)
        if isinstance(observation, NodeResponse | NodeSilent) and self._replay is None:
            self._report_version_skew()

    def _report_version_skew(self) -> None:
        """Warn when more nodes are found to run a different version, and report when none do."""
        others = other_versions(self.view)
        if others.keys() - self._reported_skew:
            self._reported_skew |= others.keys()
            message = describe_outdated_nodes(others)
            self.show_status(message, WARN, command=("restart", "--all"), sticky=True)
        elif self._reported_skew and not others:
            self._reported_skew = set()
            self.show_status(f"no nodes are running a version other than {VERSION}", OK)

    def on_another_cluster(self) -> None:
        """Reset the pages after the cluster was purged and recreated with the same name."""
        self._lookups = None
        for page in self.query(Page):
            page.reset_lookups()
        name = self.view.cluster
        self.show_status(f"cluster {name!r} was recreated; cleared the dashboard's history")

    def replace(self, view: ClusterView) -> None:
        """Replace the view after a replay seeks to another position."""
        self.view = view
        self._problem = ""

    @property
    def now_ms(self) -> int:
        """The displayed time: the wall clock, or the playback position in a replay."""
        return self._clock() if self._replay is None else self._replay.position_ms

    # ------------------------------------------------------------ freeze and replay controls

    def action_freeze(self) -> None:
        """Freeze or unfreeze the display. In a replay, pause or resume playback."""
        if self._replay is not None:
            self._replay.paused = not self._replay.paused
            self.show_status("replay paused" if self._replay.paused else "replay resumed")
        else:
            self.frozen = self.view if self.frozen is None else None
            self._observed_while_frozen = 0

    def action_seek(self, steps: int) -> None:
        """Seek a replay forward or backward in steps of `SEEK_MS`."""
        if self._replay is not None:
            self._replay.seek(self._replay.position_ms + steps * SEEK_MS)

    def action_speed(self, steps: int) -> None:
        """Speed up or slow down a replay."""
        if self._replay is not None:
            change_speed(self._replay, steps)

    # ------------------------------------------------------------ lookups

    def request_lookup(self) -> None:
        """Run the current page's lookup as soon as possible."""
        self._lookup_requested.set()

    async def _look_up_forever(self) -> None:
        """Run the current page's lookup about once per second."""
        while True:
            started_s = time.monotonic()
            self._lookup_requested.clear()
            await self.look_up()
            pause_s = max(LOOKUP_INTERVAL_S, (time.monotonic() - started_s) / LOOKUP_SHARE_MAX)
            if self.page.awaits_recovery:
                pause_s = min(pause_s, LOOKUP_RETRY_MAX_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._lookup_requested.wait()

    async def look_up(self) -> None:
        """Run the current page's lookup in a thread."""
        page, cluster_id, open_lookups = self.page, self.view.cluster_id, self._open_lookups
        if open_lookups is None or self.frozen or not page.is_attached:
            return
        lookup = page.lookup(self.view)
        if lookup is None:
            return
        try:
            if self._lookups is None:
                self._lookups = await asyncio.to_thread(open_lookups)
            result = await asyncio.to_thread(lookup, self._lookups)
        except StoreError as error:
            page.on_lookup_failed(error)
            return
        if cluster_id == self.view.cluster_id:
            if isinstance(result, Observation):
                self.observe(result)
            page.receive_lookup(result)

    # ------------------------------------------------------------ painting

    async def _paint_forever(self) -> None:
        """Paint the first frame as soon as possible, then repaint a few times per second."""
        with suppress(TimeoutError):  # the frame will show which nodes are not responding
            async with asyncio.timeout(FIRST_FRAME_TIMEOUT_S):
                while not self.view.is_complete:
                    await asyncio.sleep(0.01)
        self.paint()
        is_drawn = asyncio.Event()
        self.call_after_refresh(is_drawn.set)
        await is_drawn.wait()
        await self.finish_loading()
        # The CLI disabled garbage collection for startup. Everything loaded so far is permanent, so
        # exclude it from collection.
        gc.freeze()
        gc.enable()
        while True:
            await asyncio.sleep(next_paint_delay_s(self._clock(), self._paints_per_s))
            self.paint()

    def paint(self) -> None:
        """Paint the current page if anything has changed."""
        if not self.is_running:
            return
        page, replay = self.page, self._replay
        context = RenderContext(
            self.view if self.frozen is None else self.frozen,
            now_ms=self.now_ms,
            kind=self._feed.kind,
            problem=self._problem,
            frozen=self.frozen is not None,
            observed_while_frozen=self._observed_while_frozen,
            filter=self.text_filter,
            recording=self._recorder is not None and not self._recorder.problem,
            replay="" if replay is None else progress_text(replay),
            read_only=self.is_read_only,
            use_symbols=self._use_symbols,
        )
        # Displayed ages must advance with the clock even if no response triggers a repaint.
        tick, sizes = context.now_ms // IDLE_INTERVAL_MS, self._sizes()
        painted = (context, tick, page.NAME, page.revision, sizes)
        if painted == self._painted:
            return
        self._painted, self.render_context = painted, context
        page.paint(context)
        # Do not repeat a name that the page shares with the cluster, as it does in the lab.
        page_name = "" if context.view.cluster == page.NAME else page.NAME
        header = header_text(context, max(20, self.size.width), [page_name, page.breadcrumb])
        self.query_one("#header", TextPane).show(header)
        keys = active_keys(page, can_act=not self.is_read_only, is_replay=replay is not None)
        lines = footer_lines(tuple(self.PAGES.items()), page.NAME, keys, self.size)
        self.query_one("#keys", WrappedText).show(*lines)
        if replay is not None:
            self.query_one(ReplayBar).paint()
        if isinstance(self.screen, Dialog):
            self.screen.update_content()
        self.call_after_refresh(self._paint_if_resized, sizes)

    def _sizes(self) -> tuple[Size, ...]:
        """Return the sizes of the screen and of the widgets whose content depends on their size."""
        return (self.size, *(pane.size for pane in self.page.query("TextPane, FixedTable")))

    def _paint_if_resized(self, sizes: tuple[Size, ...]) -> None:
        """Paint again if the last paint changed the sizes that it was computed for."""
        if self._sizes() != sizes:
            self.paint()

    def on_replay_bar_jumped(self) -> None:
        """Repaint after the user clicks on the replay bar."""
        self.paint()

    def show_status(
        self,
        message: str,
        style: str = "",
        hint: str = "",
        command: Sequence[str] = (),
        *,
        sticky: bool = False,
    ) -> None:
        """Show a message in the status bar, with the equivalent `kvctl` arguments in `command`.

        The message expires after a while. If `sticky` is set, it remains until the next message.
        """
        line = command_line(command, self.cluster_option)
        self.query_one(StatusBar).show_message(message, style, hint, line, sticky=sticky)


def wall_clock_ms() -> int:
    """Return the wall-clock time in milliseconds."""
    return time.time_ns() // 1_000_000
