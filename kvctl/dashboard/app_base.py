"""The read-only half of the application: its widgets, the feed's sink, and the timer that paints.

    feed ─▶ observe ─▶ view ─▶ (timer) ─▶ scene ─▶ the page shown

Observations change the view at once and draw nothing. A timer paints the page shown, but only if
the scene or the page changed; and it is painted after every action. Freezing keeps the picture,
while the view goes on. Data for a single page is looked up in a thread while that page is shown, so
the screen never waits for a node.

The first picture needs the overview and the lines above and below it. All else is loaded when that
picture is shown: the other pages with their modules, and the prompt. That takes longer than the
picture itself. Whatever a person does, by key, click or command, is an action of Textual, and
`run_action` lets every action wait until the rest is there. So no other code has to know of it.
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
from kvctl.analysis.feeds.recorder import Recorder
from kvctl.analysis.feeds.refresh_rate import QUIET_INTERVAL_MS, until_next_paint_s
from kvctl.analysis.feeds.replay import ReplayFeed
from kvctl.analysis.model.observation import NodeAnswered, NodeSilent, Observation
from kvctl.analysis.model.reducer import reduce
from kvctl.analysis.model.state import ClusterView
from kvctl.dashboard.keymap import keys_for, keys_lines
from kvctl.dashboard.pages import PAGES, page_class
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.pages.overview import OverviewPage
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.screens import HEIGHTS, WIDTHS, Dialog, MainScreen
from kvctl.dashboard.web.launch import end_without_server
from kvctl.dashboard.widgets.glyphs import OK, WARN
from kvctl.dashboard.widgets.header import header_text
from kvctl.dashboard.widgets.narration_pane import Story, StoryPane
from kvctl.dashboard.widgets.prompt import PromptLine
from kvctl.dashboard.widgets.replay_control import ReplayBar, change_speed, progress_text
from kvctl.dashboard.widgets.status_bar import NoticeLine
from kvctl.dashboard.widgets.terminal_compat import InAscii, OnBlack
from kvctl.dashboard.widgets.wrapped_text import TextPane, WrappedText
from kvctl.text.command_hints import command_line
from kvctl.text.node_names import still_run
from kvctl_node import VERSION
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.dashboard.lookups import Lookups

PAINTS_PER_S = 3
FIRST_PICTURE_S = 0.3
"""Maximum time that the first picture waits for the answers of all nodes."""
FEED_RETRY_S = 2.0
LOOKUP_INTERVAL_S = 1.0
LOOKUP_SHARE_MAX = 0.1
"""Maximum share of time spent on lookups, however long one takes."""
LOOKUP_RETRY_MAX_S = 3.0
"""Maximum pause after a lookup that a fault left incomplete, which mostly waited for timeouts."""
SEEK_MS = 5000
"""One step through a replay."""


class WatchingApp(App[None]):
    """Shows one cluster."""

    TITLE = "kvctl dashboard"
    PAGES: ClassVar[Mapping[str, str]] = PAGES
    """Key → the name of its page."""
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
        recorder: Recorder | None = None,
        ascii: bool = False,
        paints_per_s: int = PAINTS_PER_S,
        cluster_option: str = "",
        story: Story | None = None,
    ) -> None:
        """`open_lookups`: None: only the feed's data is shown.

        `cluster_option`: the cluster to name in commands; "" if it is kvctl's default.

        `paints_per_s` 0: only `paint` paints and only `look_up` looks things up, for tests.

        `story`: shown beside the picture.
        """
        # Only terminal colours together with NO_COLOR make Textual send no colours.
        super().__init__(ansi_color=True if "NO_COLOR" in os.environ else None)
        self._for_terminal: list[LineFilter] = [InAscii()] if ascii else []
        if self.console.color_system == "standard":
            # No colour of the 16 is close to the usual theme's backgrounds. This theme has none.
            self.theme = "ansi-dark"
            self._for_terminal.append(OnBlack())
        self.set_class(ascii, "-ascii")
        self.set_class(story is not None, "-told")
        self.page: Page = OverviewPage()
        """The page shown."""
        self.view = ClusterView()
        """The current view, even while the picture is frozen."""
        self.scene: Scene | None = None
        """The last scene painted."""
        self.frozen: ClusterView | None = None
        self.story = story
        self.cluster_option = cluster_option
        self.filters: dict[str, str] = {}
        """Page → the text that its rows must contain."""
        self._feed = feed
        self._replay = feed if isinstance(feed, ReplayFeed) else None
        self._clock = clock
        self._open_lookups = open_lookups
        self._lookups: Lookups | None = None
        self._look_now = asyncio.Event()
        self._recorder = recorder
        self._in_signs = ascii or self.no_color
        self._paints_per_s = paints_per_s
        self._painted: tuple[object, ...] = ()
        self._problem = ""
        self._waiting = 0
        self._told_versions: set[str] = set()
        """The nodes of which was said that they run another version."""
        self._loading = asyncio.Lock()
        self._is_whole = False
        """Whether all is loaded."""

    def page_class(self, name: str) -> type[Page]:
        """The class of one of its pages."""
        return page_class(name)

    def get_line_filters(self) -> Sequence[LineFilter]:
        """Textual's way to change everything that is drawn."""
        return [*super().get_line_filters(), *self._for_terminal]

    def get_default_screen(self) -> MainScreen:
        """Textual's way to choose the first screen."""
        return MainScreen(self.size)

    def compose(self) -> ComposeResult:
        yield TextPane(id="header")
        with ContentSwitcher(id="pages", initial=self.page.id):
            yield self.page
        with Vertical(id="bottom"):
            if self.story is not None:
                yield StoryPane(self.story)
            yield NoticeLine()
            if self._replay is not None:
                yield ReplayBar(self._replay)
            yield WrappedText(id="keys")

    async def load_rest(self) -> None:
        """Load what the first picture does not need, unless it is there already."""
        async with self._loading:
            if self._is_whole:
                return
            others = [name for name in self.PAGES.values() if name != self.page.NAME]
            pages = [self.page_class(name)() for name in others]
            for page in pages:
                page.display = False
            mounted = self.query_one("#pages").mount(*pages)
            await self.query_one("#bottom").mount(PromptLine())
            await mounted
            self._is_whole = True

    async def run_action(
        self,
        action: str | ActionParseResult,
        default_namespace: DOMNode | None = None,
        namespaces: Mapping[str, DOMNode] | None = None,
    ) -> bool:
        """Run an action when everything is loaded that it may need, and show what it changed."""
        await self.load_rest()
        is_handled = await super().run_action(action, default_namespace, namespaces)
        self.page.revision += 1
        self.call_later(self.paint)  # once for keys that came in a row
        return is_handled

    def on_mount(self) -> None:
        """Begin to watch and to paint."""
        # After a return from the shell, its output covers the picture.
        self.app_resume_signal.subscribe(self, lambda _: self.refresh(layout=True))
        self.run_worker(self._watch(), name="feed")
        if self._paints_per_s:
            self.run_worker(self._paint_for_ever(), name="paints")
            self.run_worker(self._look_up_for_ever(), name="lookups")
        if self.is_web:
            end_without_server()
        self.page.focus_first()
        if self._replay is not None and self._replay.recording.is_cut_off:
            self.notify_line(
                "the recording is truncated; the replay will end early", WARN, stays=True
            )
        self.call_after_refresh(self.paint)

    def on_resize(self) -> None:
        """Choose the columns and keys for the new size."""
        self.call_after_refresh(self.paint)

    @property
    def is_read_only(self) -> bool:
        """Whether it cannot change the cluster."""
        return True

    @property
    def is_typing(self) -> bool:
        """Whether a field for text gets the keys."""
        # Fields for one line and for several have this in common, and no class.
        return hasattr(self.focused, "selected_text")

    @property
    def text_filter(self) -> str:
        """The text that rows of the page shown must contain."""
        return self.filters.get(self.page.NAME, "")

    # ------------------------------------------------------------ watching

    async def _watch(self) -> None:
        """Run the feed; if it breaks, show that and try again."""
        while True:
            try:
                await self._feed.run(self)
                return
            except FeedError as error:
                self._problem = error.message
                await asyncio.sleep(FEED_RETRY_S)

    def observe(self, observation: Observation) -> None:
        """Apply an observation of the feed."""
        before, self.view = self.view, reduce(self.view, observation)
        if before.cluster_id != self.view.cluster_id and before.cluster_id:
            self.on_another_cluster()
        self._problem = ""
        if self.frozen is not None:
            self._waiting += 1
        if self._recorder is not None:
            self._recorder.record(observation)
        if isinstance(observation, NodeAnswered | NodeSilent) and self._replay is None:
            self._tell_versions()

    def _tell_versions(self) -> None:
        """Say that more nodes run another version, with what ends that; and when it has ended."""
        others = other_versions(self.view)
        if others.keys() - self._told_versions:
            self._told_versions |= others.keys()
            sentence = still_run(others)
            self.notify_line(sentence, WARN, command=("restart", "--all"), stays=True)
        elif self._told_versions and not others:
            self._told_versions = set()
            self.notify_line(f"no nodes are running a version other than {VERSION}", OK)

    def on_another_cluster(self) -> None:
        """Start again: the cluster was purged, and a new one has its name."""
        self._lookups = None
        for page in self.query(Page):
            page.forget()
        name = self.view.cluster
        self.notify_line(f"cluster {name!r} was recreated; cleared the dashboard's history")

    def replace(self, view: ClusterView) -> None:
        """Use the view after a jump in a replay."""
        self.view = view
        self._problem = ""

    @property
    def now_ms(self) -> int:
        """The time of the picture: the clock, or the position of a replay."""
        return self._clock() if self._replay is None else self._replay.position_ms

    # ------------------------------------------------------------ freezing and replaying

    def action_freeze(self) -> None:
        """Freeze or unfreeze the picture. A replay is paused or resumed."""
        if self._replay is not None:
            self._replay.paused = not self._replay.paused
            self.notify_line("replay paused" if self._replay.paused else "replay resumed")
        else:
            self.frozen = self.view if self.frozen is None else None
            self._waiting = 0

    def action_seek(self, steps: int) -> None:
        """Jump in a replay, by steps of five seconds."""
        if self._replay is not None:
            self._replay.seek(self._replay.position_ms + steps * SEEK_MS)

    def action_speed(self, steps: int) -> None:
        """Play a replay faster or slower."""
        if self._replay is not None:
            change_speed(self._replay, steps)

    # ------------------------------------------------------------ looking things up

    def look_now(self) -> None:
        """Run the lookup of the page shown as soon as possible."""
        self._look_now.set()

    async def _look_up_for_ever(self) -> None:
        """Run the lookups of the page shown, about once per second."""
        while True:
            began_s = time.monotonic()
            self._look_now.clear()
            await self.look_up()
            pause_s = max(LOOKUP_INTERVAL_S, (time.monotonic() - began_s) / LOOKUP_SHARE_MAX)
            if self.page.awaits_recovery:
                pause_s = min(pause_s, LOOKUP_RETRY_MAX_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._look_now.wait()

    async def look_up(self) -> None:
        """Run the lookup of the page shown, in a thread."""
        page, cluster_id, open_lookups = self.page, self.view.cluster_id, self._open_lookups
        if open_lookups is None or self.frozen or not page.is_attached:
            return
        lookup = page.lookup(self.view)
        if lookup is None:
            return
        try:
            if self._lookups is None:
                self._lookups = await asyncio.to_thread(open_lookups)
            answer = await asyncio.to_thread(lookup, self._lookups)
        except StoreError as error:
            page.on_lookup_failed(error)
            return
        if cluster_id == self.view.cluster_id:
            if isinstance(answer, Observation):
                self.observe(answer)
            page.take(answer)

    # ------------------------------------------------------------ painting

    async def _paint_for_ever(self) -> None:
        """Paint the first picture as soon as possible, and then a few times per second."""
        with suppress(TimeoutError):  # a node or the whole cluster is away: the picture says so
            async with asyncio.timeout(FIRST_PICTURE_S):
                while not self.view.is_complete:
                    await asyncio.sleep(0.01)
        self.paint()
        is_drawn = asyncio.Event()
        self.call_after_refresh(is_drawn.set)
        await is_drawn.wait()
        await self.load_rest()
        # The command that began this process switched the collector off. What is loaded now stays.
        gc.freeze()
        gc.enable()
        while True:
            await asyncio.sleep(until_next_paint_s(self._clock(), self._paints_per_s))
            self.paint()

    def paint(self) -> None:
        """Paint the page shown, if anything has changed."""
        if not self.is_running:
            return
        page, replay = self.page, self._replay
        scene = Scene(
            self.view if self.frozen is None else self.frozen,
            now_ms=self.now_ms,
            kind=self._feed.kind,
            problem=self._problem,
            frozen=self.frozen is not None,
            waiting=self._waiting,
            filter=self.text_filter,
            recording=self._recorder is not None and not self._recorder.problem,
            replay="" if replay is None else progress_text(replay),
            read_only=self.is_read_only,
            in_signs=self._in_signs,
        )
        # Ages grow with the clock. While the nodes answer, each of their answers renews them.
        seen_ms, sizes = scene.now_ms // QUIET_INTERVAL_MS, self._sizes()
        painted = (scene, seen_ms, page.NAME, page.revision, sizes)
        if painted == self._painted:
            return
        self._painted, self.scene = painted, scene
        page.paint(scene)
        header = header_text(scene, max(20, self.size.width), [page.NAME, page.trail])
        self.query_one("#header", TextPane).show(header)
        keys = keys_for(page, can_act=not self.is_read_only, is_replay=replay is not None)
        lines = keys_lines(tuple(self.PAGES.items()), page.NAME, keys, self.size)
        self.query_one("#keys", WrappedText).show(*lines)
        if replay is not None:
            self.query_one(ReplayBar).paint()
        if isinstance(self.screen, Dialog):
            self.screen.renew()
        self.call_after_refresh(self._paint_if_resized, sizes)

    def _sizes(self) -> tuple[Size, ...]:
        """The room of what fills it with text."""
        return (self.size, *(pane.size for pane in self.page.query("TextPane, FixedTable")))

    def _paint_if_resized(self, sizes: tuple[Size, ...]) -> None:
        """Paint for the room that there is after the last paint, if it assumed another."""
        if self._sizes() != sizes:
            self.paint()

    def on_replay_bar_jumped(self) -> None:
        """Somebody clicked on a moment of the recording."""
        self.paint()

    def notify_line(
        self,
        sentence: str,
        style: str = "",
        hint: str = "",
        command: Sequence[str] = (),
        *,
        stays: bool = False,
    ) -> None:
        """Show a message above the keys. `command`: the equivalent command, without `kvctl`.

        It disappears after a while, unless it `stays` until the next message.
        """
        line = command_line(command, self.cluster_option)
        self.query_one(NoticeLine).say(sentence, style, hint, line, stays=stays)


def wall_clock_ms() -> int:
    """The clock of a live dashboard."""
    return time.time_ns() // 1_000_000
