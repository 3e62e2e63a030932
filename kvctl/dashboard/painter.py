"""Painting of the current page, the header and the footer.

The page is painted on a timer and after every action, but only if the render context or the page
has changed. If a bug interrupts that, a notice covers the page until a later paint succeeds.
Another notice covers it while the cluster does not exist.
"""

import asyncio
import gc
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from rich.text import Text
from textual.app import App
from textual.geometry import Size

from kvctl.analysis.cluster_view.reducer import without_liveness
from kvctl.dashboard.defects import DefectError, contain
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.feeds.polling_rate import IDLE_INTERVAL_MS, next_paint_delay_s
from kvctl.dashboard.keymap import active_keys, global_footer_keys, playback_keys
from kvctl.dashboard.model.outages import is_down
from kvctl.dashboard.navigator import Navigator
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.screens import Dialog
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.stall_watchdog import StallWatchdog
from kvctl.dashboard.widgets.footer import footer_lines
from kvctl.dashboard.widgets.glyphs import ALARM, BAD, DIM
from kvctl.dashboard.widgets.header import header_text
from kvctl.dashboard.widgets.key_hints import Key
from kvctl.dashboard.widgets.replay_control import ReplayBar, progress_text
from kvctl.dashboard.widgets.wrapped_text import TextPane, WrappedText

PAINTS_PER_S = 3
FIRST_FRAME_TIMEOUT_S = 0.3
"""How long the first frame waits for all nodes to respond."""


class Painter:
    """Turns the monitor's view into a render context and paints it."""

    def __init__(
        self,
        app: App[None],
        monitor: FeedMonitor,
        navigator: Navigator,
        *,
        read_only: bool,
        can_act: bool,
        footer_keys: Sequence[str],
        use_symbols: bool,
        shell: ShellCommands,
        after_paint: Callable[[], None],
        show_defect: Callable[[DefectError], None],
    ) -> None:
        self.render_context: RenderContext | None = None
        """The context of the most recent paint."""
        self._app = app
        self._monitor = monitor
        self._navigator = navigator
        self._read_only = read_only
        self._can_act = can_act
        self._footer_key_names = footer_keys
        self._use_symbols = use_symbols
        self._shell = shell
        self._after_paint = after_paint
        self._show_defect = show_defect
        self._painted: tuple[object, ...] = ()

    async def run(self, paints_per_s: int) -> None:
        """Paint the first frame as soon as possible, then repaint a few times per second."""
        with suppress(TimeoutError):  # the frame will show which nodes are not responding
            async with asyncio.timeout(FIRST_FRAME_TIMEOUT_S):
                while not self._monitor.view.is_complete:
                    await asyncio.sleep(0.01)
        self.paint()
        is_drawn = asyncio.Event()
        self._app.call_after_refresh(is_drawn.set)
        await is_drawn.wait()
        await self._navigator.finish_loading()
        # The CLI disabled garbage collection for startup. Everything loaded so far is permanent, so
        # exclude it from collection.
        gc.freeze()
        gc.enable()
        with StallWatchdog(self._app) as watchdog:
            while True:
                await asyncio.sleep(next_paint_delay_s(self._monitor.clock(), paints_per_s))
                self.paint()
                self._app.call_after_refresh(watchdog.on_refresh)

    def paint(self) -> None:
        """Paint the current page if anything has changed."""
        if not self._app.is_running:
            return
        context, page = self._create_context(), self._navigator.page
        # Displayed ages must advance with the clock even if no response triggers a repaint.
        tick, sizes = context.now_ms // IDLE_INTERVAL_MS, self._sizes()
        painted = (context, tick, page.NAME, page.revision, sizes)
        if painted == self._painted:
            return
        self._painted, self.render_context = painted, context
        defects = [page.lookup_defect] if page.lookup_defect else []
        with contain(defects.append):
            page.paint(context)
        with contain(defects.append):
            self._paint_frame(context, page)
        self._cover_page(page, defects[0] if defects else None)
        with contain(self._close_dialog):
            # A dialog becomes the current screen before its widgets exist.
            if isinstance(self._app.screen, Dialog) and self._app.screen.is_mounted:
                self._app.screen.update_content()
            self._after_paint()
        self._app.call_after_refresh(self._paint_if_resized, sizes)

    def _create_context(self) -> RenderContext:
        monitor = self._monitor
        view = without_liveness(monitor.view) if monitor.problem else monitor.view
        context = RenderContext(
            view if monitor.frozen is None else monitor.frozen,
            now_ms=monitor.now_ms,
            kind=monitor.feed.kind,
            problem=monitor.problem,
            frozen=monitor.frozen is not None,
            observed_while_frozen=monitor.observed_while_frozen,
            filter=self._navigator.text_filter,
            recording=monitor.is_recording,
            replay="" if monitor.replay is None else progress_text(monitor.replay),
            read_only=self._read_only,
            use_symbols=self._use_symbols,
            shell=self._shell,
        )
        if not monitor.is_rewound:
            return context
        return replace(
            context,
            now_ms=monitor.frozen_ms,
            kind=FeedKind.REPLAY,
            problem="",
            rewound_ms=monitor.frozen_ms,
            read_only=True,
        )

    def _paint_frame(self, context: RenderContext, page: Page) -> None:
        """Paint the header, the footer and the replay bar."""
        can_act = self._can_act and not self._monitor.is_rewound
        # Do not repeat a name that the page shares with the cluster, as it does in the lab.
        page_name = "" if context.view.cluster == page.NAME else page.NAME
        node, width = page.selected_node, max(20, self._app.size.width)
        header = header_text(context, width, [page_name, page.breadcrumb], node)
        self._app.query_one("#header", TextPane).show(header)
        lines = footer_lines(
            tuple(self._navigator.pages.items()),
            page.NAME,
            self._footer_keys(can_act=can_act, is_node_down=is_down(context.view, node)),
            active_keys(
                page, playback_keys(self._monitor, page), can_act=can_act, is_web=self._app.is_web
            ),
            self._app.size,
        )
        self._app.query_one("#keys", WrappedText).show(*lines)
        bar, replay = self._app.query_one(ReplayBar), self._monitor.replay
        if replay is not None:
            bar.paint(replay.recording, replay.position_ms)
        else:
            bar.paint(self._monitor.frozen_history, self._monitor.frozen_ms)

    def _cover_page(self, page: Page, defect: DefectError | None) -> None:
        """Hide a page that a bug or the cluster's deletion has left out of date, or show it again.

        The page keeps its layout and its focus, so the next attempt to paint it can succeed.
        """
        cover = self._app.query_one("#page-defect", WrappedText)
        header = self._app.query_one("#header", TextPane)
        is_deleted = self._monitor.is_deleted and self._monitor.frozen is None
        cover.display = is_deleted or defect is not None
        if is_deleted:
            lines = [Text("The cluster has been deleted.", BAD)]
            engine = ["--engine", "cassandra"] if self._monitor.view.is_last_write_wins else []
            if up := self._shell.command(["up", *engine]):
                lines += [Text("The dashboard reconnects if you create it again:"), Text(f"  {up}")]
            cover.show(*lines)
            header.show(Text.assemble(("DELETED", ALARM), f"  {self._monitor.problem}"))
        elif defect is not None:
            cover.show(Text(defect.message, BAD), Text(defect.hint, DIM))
            header.show(Text.assemble(("ERROR", ALARM), f"  the {page.NAME} page cannot be shown"))

    def _close_dialog(self, defect: DefectError) -> None:
        """Close a dialog that could not be updated, because its text may no longer be true."""
        if isinstance(self._app.screen, Dialog):
            self._app.screen.dismiss()
        elif defect.is_repeated:
            return
        self._show_defect(defect)

    def _footer_keys(self, *, can_act: bool, is_node_down: bool) -> tuple[Key, ...]:
        """Return the global keys, offering to start a node that is down instead of killing it."""
        return tuple(
            Key("R", "start") if is_node_down and key.name == "K" else key
            for key in global_footer_keys(can_act=can_act, names=self._footer_key_names)
            if not (key.action == "browse" and self._monitor.is_rewound)
        )

    def _sizes(self) -> tuple[Size, ...]:
        """Return the sizes of the screen and of the widgets whose content depends on their size."""
        return (
            self._app.size,
            self._navigator.page.size,
            *(pane.size for pane in self._navigator.page.query("TextPane, FixedTable")),
        )

    def _paint_if_resized(self, sizes: tuple[Size, ...]) -> None:
        """Paint again if any size has changed since `sizes` was measured for the last paint."""
        if self._sizes() != sizes:
            self.paint()
