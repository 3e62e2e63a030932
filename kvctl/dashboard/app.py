"""The dashboard application, which lays out the screen and routes input to its collaborators.

To add a key, list it in `keymap` (or in a page's `KEYS`) and add an `action_*` method that calls a
collaborator. Collaborators never import this module: each receives the ones it needs, and uses the
application only through Textual's `App` interface.
"""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

from msgspec.structs import replace
from textual.actions import ActionParseResult, SkipAction
from textual.app import ComposeResult, SystemCommand
from textual.binding import BindingType
from textual.containers import Vertical
from textual.dom import DOMNode
from textual.events import Event, MouseEvent, Paste
from textual.screen import ModalScreen, Screen
from textual.widgets import ContentSwitcher

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard import keymap
from kvctl.dashboard.actions.action import Action
from kvctl.dashboard.actions.controller import (
    ActionRunner,
    EngineActionRunner,
    ReplayActionRunner,
    notify_read_only,
)
from kvctl.dashboard.actions.example_conflict import create_conflict
from kvctl.dashboard.actions.members import capacity_prompt
from kvctl.dashboard.actions.shortcuts import Shortcuts
from kvctl.dashboard.command_interpreter import CommandInterpreter, DashboardInterpreter
from kvctl.dashboard.defects import DefectError
from kvctl.dashboard.dialogs.common import EndDemoDialog
from kvctl.dashboard.edits import Edits
from kvctl.dashboard.exit_report import ExitReport
from kvctl.dashboard.export import copy_rows, save_screenshot
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.feeds.base import Clock, Feed
from kvctl.dashboard.feeds.recorder import FeedRecorder
from kvctl.dashboard.key_browser.launch import BrowserLauncher
from kvctl.dashboard.key_opener import KeyOpener
from kvctl.dashboard.key_queue import KeyQueue
from kvctl.dashboard.lookup_runner import LookupRunner, ThreadedLookupRunner, look_up_forever
from kvctl.dashboard.menus import Menus
from kvctl.dashboard.navigator import Navigator
from kvctl.dashboard.pages import PAGES, page_class
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.painter import PAINTS_PER_S, Painter
from kvctl.dashboard.pasted_commands import PastedCommands
from kvctl.dashboard.pasting import pasted_text
from kvctl.dashboard.screens import HEIGHTS, WIDTHS, Dialog, MainScreen, Palette, is_typing
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.slow_motion import POLL_INTERVAL_S, SlowMotionControl
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.terminal_app import TerminalApp
from kvctl.dashboard.themes import select_theme
from kvctl.dashboard.traffic.control import TrafficControl
from kvctl.dashboard.value_position import ends_in_value
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.dashboard.widgets.narration_pane import Narration, NarrationPane
from kvctl.dashboard.widgets.prompt import PromptLine
from kvctl.dashboard.widgets.replay_control import ReplayBar
from kvctl.dashboard.widgets.status_bar import StatusBar
from kvctl.dashboard.widgets.wrapped_text import TextPane, WrappedText
from kvctl.engine.roles import NodeControl

if TYPE_CHECKING:
    from kvctl.dashboard.node_queries import Lookups
    from kvctl.engine.base import Engine

_PRIORITY_ACTIONS = (
    *("command", "filter", "walk", "inspect_selected", "quorum"),
    *("seek", "tell_of_k", "browse", "link", "turn_narration"),
)


class KvctlApp(TerminalApp):
    """The interactive dashboard for one cluster.

    The `create_*` methods supply the collaborators that differ for a simulated cluster.
    """

    TITLE = "kvctl dashboard"
    PAGES: ClassVar[Mapping[str, str]] = PAGES
    """Page names by key binding."""
    BINDINGS: ClassVar[list[BindingType]] = keymap.BINDINGS
    FOOTER_KEYS: ClassVar[Sequence[str]] = keymap.FOOTER_KEYS
    starts_in_slow_motion = False
    """Whether to turn slow motion on at startup. Set this before running the application."""
    exit_report: ExitReport | None = None
    """The receiver of the notices about unfinished work. Set this before running, too."""
    HORIZONTAL_BREAKPOINTS = WIDTHS
    VERTICAL_BREAKPOINTS = HEIGHTS
    CSS = """
    Screen { background: $background; }
    ModalScreen { background: $background 50%; }
    Static { link-style: none; link-style-hover: reverse; link-background-hover: $background; }
    ToastRack { margin-bottom: 4; }
    #header { dock: top; background: $panel; }
    #pages { height: 1fr; layers: default cover; }
    #page-defect { display: none; layer: cover; height: 1fr; background: $background; }
    #bottom { dock: bottom; height: auto; }
    #keys { background: $panel; text-wrap: nowrap; }
    #bottom.-asking #keys { display: none; }
    .panel { border-top: solid $rule; border-title-color: $text-muted; }
    .panel:focus { border-top: solid $primary; border-title-color: $text; }
    .-wide .panel, .-vast .panel { border: round $rule; }
    .-wide .panel:focus, .-vast .panel:focus { border: round $primary; }
    .-low .panel, .-narrow RingPane, .-narrow #nodes, .-tiny #nodes { border: none !important; }
    CommandList:nocolor > .option-list--option-highlighted { text-style: underline; }
    .-ascii SearchIcon { display: none; }
    """

    def __init__(
        self,
        feed: Feed,
        *,
        clock: Clock,
        open_engine: "Callable[[], Engine] | None" = None,
        read_only: bool = False,
        usage_marker: Path | None = None,
        open_lookups: "Callable[[], Lookups] | None" = None,
        recorder: FeedRecorder | None = None,
        ascii: bool = False,
        paints_per_s: int = PAINTS_PER_S,
        cluster_option: str | None = None,
        narration: Narration | None = None,
    ) -> None:
        """Create the application.

        * `open_engine`: a factory for the cluster's engine, whose capabilities select the pages and
          actions. If None, the cluster cannot be changed or browsed.
        * `read_only` and `usage_marker`: see `EngineActionRunner`.
        * `open_lookups`: a factory for on-demand queries. If None, only the feed's data is shown.
        * `paints_per_s`: the paint rate. Tests pass 0, then call `paint` and `look_up` themselves.
        * `cluster_option`: see `ShellCommands.cluster`. Without an engine, it is always None.
        * `narration`: text to show below the current page.
        """
        super().__init__(ascii=ascii)
        self.narration = narration
        self._paints_per_s = paints_per_s
        self._k_notice_shown = False
        self._keys = KeyQueue(self, super().on_event)
        self._open_engine = open_engine
        self._engine = None if open_engine is None else open_engine()
        """An engine that is only asked for its capabilities, and so never connects."""

        shell = ShellCommands(None if open_engine is None else cluster_option)
        self.status = StatusReporter(self, shell)
        self.monitor = FeedMonitor(
            feed, clock, self.status, recorder, can_rewind=open_engine is not None
        )
        self.navigator = Navigator(
            self,
            self.PAGES,
            self.create_first_page(),
            repaint=self.paint,
            page_class=self.page_class,
        )
        self.monitor.on_cluster_erased(self.navigator.reset_lookups)
        self.lookups = self.create_lookup_runner(open_lookups)
        self.actions = self.create_action_runner(read_only, usage_marker)
        self.shortcuts = Shortcuts(self, self.monitor, self.navigator, self.status, self.actions)
        self.key_opener = KeyOpener(self, self.navigator, self.status)
        self.interpreter = self.create_interpreter()
        read_only = self.actions.is_read_only
        self.key_browser = BrowserLauncher(
            self, self.monitor, self.status, self.key_opener, open_engine, read_only=read_only
        )
        self.traffic = TrafficControl(
            self, self.monitor, self.status, None if read_only else open_engine
        )
        self.menus = Menus(
            self,
            self.monitor,
            self.navigator,
            self.status,
            self.interpreter,
            self.shortcuts,
            engine=self._engine,
            read_only=not self.can_control_nodes,
        )
        self.painter = self._create_painter(use_symbols=self.is_ascii or self.no_color)

    @cached_property
    def slow_motion(self) -> SlowMotionControl:
        """The collaborator that holds the lease on slow motion."""
        read_only, is_demo = self.actions.is_read_only, self.narration is not None
        return SlowMotionControl(
            self.monitor, self.status, self._engine, read_only=read_only, is_demo=is_demo
        )

    @cached_property
    def _pasted_commands(self) -> PastedCommands:
        return PastedCommands(self, self.interpreter, self.status)

    def _create_painter(self, *, use_symbols: bool) -> Painter:
        return Painter(
            self,
            self.monitor,
            self.navigator,
            read_only=self.actions.is_read_only,
            can_act=self.can_control_nodes,
            footer_keys=self.FOOTER_KEYS,
            use_symbols=use_symbols,
            shell=self.status.shell,
            after_paint=self.shortcuts.withdraw_outdated_question,
            show_defect=self.show_defect,
        )

    @property
    def can_control_nodes(self) -> bool:
        """Whether to offer the keys and menu items that stop nodes and inject faults."""
        is_managed = self._engine is None or isinstance(self._engine, NodeControl)
        return is_managed and not self.actions.is_read_only

    def create_first_page(self) -> Page:
        """Return the page to show at startup."""
        return self.page_class("overview")()

    def create_lookup_runner(self, open_lookups: "Callable[[], Lookups] | None") -> LookupRunner:
        """Return the collaborator that fetches page-specific data."""
        return ThreadedLookupRunner(self.monitor, open_lookups)

    def create_action_runner(self, read_only: bool, usage_marker: Path | None) -> ActionRunner:
        """Return the collaborator that changes the cluster."""
        if self._open_engine is None:
            return ReplayActionRunner(self.monitor, self.status)
        return EngineActionRunner(
            self,
            self.monitor,
            self.status,
            repaint=self.paint,
            open_engine=self._open_engine,
            read_only=read_only,
            usage_marker=usage_marker,
        )

    def create_interpreter(self) -> CommandInterpreter:
        """Return the collaborator that runs typed commands."""
        return DashboardInterpreter(
            self, self.monitor, self.navigator, self.status, self.actions, engine=self._engine
        )

    def page_class(self, name: str) -> type[Page]:
        """Return the class of the page called `name`."""
        return page_class(name, self._engine)

    # ------------------------------------------------------------ Textual hooks

    def show_defect(self, defect: DefectError) -> None:
        """Show a bug in the status bar, or in a notification if a dialog may cover the bar."""
        if isinstance(self.screen, ModalScreen):
            self.notify(f"{defect.message}; {defect.hint}", severity="error", markup=False)
        else:
            self.status.show_error(defect)

    def get_default_screen(self) -> MainScreen:
        """Return the main screen, with its size classes already set."""
        return MainScreen(self.size)

    def compose(self) -> ComposeResult:
        yield TextPane(id="header")
        with ContentSwitcher(id="pages", initial=self.page.id):
            yield self.page
            yield WrappedText(id="page-defect")
        with Vertical(id="bottom"):
            if self.narration is not None:
                yield NarrationPane(self.narration, has_nodes=lambda: bool(self.view.nodes))
            yield StatusBar(hides_if_empty=self.narration is not None)
            yield ReplayBar()
            yield WrappedText(id="keys")

    async def on_event(self, event: Event) -> None:
        """Pass keyboard input through the queue that keeps it in order."""
        if isinstance(event, MouseEvent) and not self.screen_stack:
            return  # It was still queued when the application closed its screens.
        if not self._keys.offer(event):
            await super().on_event(event)

    def on_mount(self) -> None:
        """Start the keyboard, feed, paint and lookup workers."""
        self.actions.show_first_use_tip()
        self.run_essential_worker(self._keys.run(), name="keys")
        self.run_essential_worker(self.monitor.run(), name="feed")
        if self._paints_per_s:
            self.run_essential_worker(self.painter.run(self._paints_per_s), name="paints")
            self.run_essential_worker(look_up_forever(self.lookups, self.navigator), name="lookups")
            self.set_interval(POLL_INTERVAL_S, self.slow_motion.poll)
            if self.exit_report is not None:
                adopt = None if self.actions.is_read_only else self.key_browser.adopt
                show_saved = partial(self.exit_report.show_saved, self, adopt)
                self.set_interval(POLL_INTERVAL_S, show_saved)
        if self.starts_in_slow_motion:
            self.run_worker(self.slow_motion.start(), name="slow motion")
        self.page.focus_main_widget()
        self.monitor.warn_if_truncated()
        self.call_after_refresh(self.paint)

    def on_unmount(self) -> None:
        self.slow_motion.close()

    def finish_work(self) -> None:
        """Finish the actions, then delete the traffic's keys, which may need restarted nodes."""
        report, advice = self.exit_report, self.status.shell.advice
        announce = report.announce if report else lambda _: None
        left = [*self.actions.finish(announce), *self.edits.finish(announce)]
        left += (*self._pasted_commands.finish(), *self.traffic.finish())
        if report is not None:
            report.deliver([replace(item, hint=advice(item.hint)) for item in left])

    def on_prompt_line_commands_pasted(self, event: PromptLine.CommandsPasted) -> None:
        self.run_worker(self._pasted_commands.run(event.script))

    def on_paste(self, event: Paste) -> None:
        """Offer to run commands that are pasted while the prompt is closed."""
        if is_typing(self):
            return
        if isinstance(self.screen, ModalScreen):
            self.notify("nothing was pasted, because no text field is open", severity="warning")
        else:
            self.run_worker(self._pasted_commands.run(pasted_text(event)))

    def on_resize(self) -> None:
        """Repaint with the columns and key hints that fit the new size."""
        # A terminal that shrinks and grows back loses text, but Textual may see no change in size.
        self.refresh()
        self.call_after_refresh(self.paint)

    def on_replay_bar_clicked(self, event: ReplayBar.Clicked) -> None:
        self.monitor.jump(event.at_ms)
        self.paint()

    async def run_action(
        self,
        action: "str | ActionParseResult",
        default_namespace: DOMNode | None = None,
        namespaces: Mapping[str, DOMNode] | None = None,
    ) -> bool:
        """Run a Textual action once loading has finished, then schedule a repaint.

        Every key press, click and command passes through here, so no other code has to wait for
        the pages that are loaded after the first frame.
        """
        await self.navigator.finish_loading()
        is_handled = await super().run_action(action, default_namespace, namespaces)
        self.page.revision += 1
        self.call_later(self.paint)  # a burst of keys is painted only once
        return is_handled

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Disable priority bindings while the user is typing or a dialog needs their keys.

        A priority binding is handled before the next key is dispatched. Text that is typed or
        pasted right after the key that opens the prompt therefore goes to the prompt, not to a
        table or dialog.
        """
        if action == "seek" and self.page.uses_arrow_keys:
            return False
        if action == "speed":
            return self.monitor.replay is not None
        if action in ("step_history", "skip_to_change"):
            return self.monitor.frozen_history is not None
        if action == "inspect_selected" and self.key_opener.defers_to_page:
            return False
        if action == "turn_narration" and self.narration is None:
            return False
        if action in _PRIORITY_ACTIONS:
            if is_typing(self) or (action == "seek" and self.monitor.replay is None):
                return False
            screen = self.screen
            if isinstance(screen, Dialog):
                return action in screen.yields_to
            return not isinstance(screen, ModalScreen)
        return True

    def get_system_commands(self, screen: Screen[Any]) -> Iterable[SystemCommand]:
        """Return the entries of the command palette."""
        return self.menus.palette_entries(self.open_command_prompt)

    # ------------------------------------------------------------ the `PageHost` interface

    @property
    def view(self) -> ClusterView:
        """The latest view of the cluster, or the past one to which the user has rewound."""
        frozen = self.monitor.frozen
        return frozen if frozen is not None and self.monitor.is_rewound else self.monitor.view

    @property
    def page(self) -> Page:
        """The current page."""
        return self.navigator.page

    @property
    def edits(self) -> Edits:
        """The unsaved edits."""
        return self.key_browser.edits

    @property
    def can_start_traffic(self) -> bool:
        """Whether pressing T would start the background traffic."""
        return self._engine is not None and self.can_control_nodes and not self.monitor.is_rewound

    def submit_command(self, *words: str) -> None:
        """Resolve a command such as `kill n2` and submit its action."""
        self.shortcuts.submit_command(*words)

    def submit_action(self, action: Action) -> None:
        """Run an action, asking for confirmation first if needed."""
        self.actions.submit(action)

    def refuse_if_rewound(self) -> bool:
        """Return True and tell the user if the display shows the past, which allows no action."""
        return self.monitor.refuse_if_rewound()

    def request_lookup(self) -> None:
        """Run the current page's lookup as soon as possible."""
        self.navigator.lookup_requested.set()

    def show_status(
        self, message: str, style: str = "", hint: str = "", command: Sequence[str] = ()
    ) -> None:
        """Show a message in the status bar."""
        self.status.show(message, style, hint, command)

    def paint(self) -> None:
        """Paint the current page if anything has changed."""
        self.painter.paint()

    # ------------------------------------------------------------ keys

    def action_show_page(self, name: str) -> None:
        self.navigator.show_page(name)

    def action_show_node(self, page: str, node: str) -> None:
        self.navigator.show_node(page, node)

    def action_show_selected_node(self, page: str) -> None:
        if node := self.page.selected_node:
            self.navigator.show_node(page, node)
        else:
            self.navigator.show_page(page)

    def action_show_subject(self) -> None:
        if self.narration is not None:
            self.navigator.show_subject(self.narration.subject)

    def action_walk_key(self, key: str) -> None:
        self.key_opener.locate(key)

    def action_inspect(self, key: str) -> None:
        self.key_opener.inspect(key)

    def action_step_back(self) -> None:
        self.key_opener.step_back()

    def action_freeze(self) -> None:
        self.monitor.toggle_freeze()

    def action_seek(self, steps: int) -> None:
        self.monitor.seek(steps)

    def action_step_history(self, direction: int) -> None:
        self.monitor.step(direction)

    def action_skip_to_change(self, direction: int) -> None:
        self.monitor.skip_to_change(direction)

    def action_speed(self, steps: int) -> None:
        self.monitor.change_speed(steps)

    def action_act(self, command: str) -> None:
        self.shortcuts.submit_command(command)

    def action_follow(self, advice: str) -> None:
        """Press the key or run the `:command` that the user has clicked."""
        if self.page.has_focus_within:  # The click has focused the pane that holds the advice.
            self.page.focus_main_widget()
        if advice.startswith(":"):
            self.interpreter.run(advice[1:])
        else:
            self.simulate_key(advice)

    async def action_on_page(self, action: str) -> None:
        await self.run_action(action, default_namespace=self.page)

    def action_create_conflict(self) -> None:
        self.actions.submit(create_conflict(self.view))

    def action_to_node(self, command: str) -> None:
        self.shortcuts.run_on_selected_node(command)

    def action_add_node(self) -> None:
        self.shortcuts.add_node()

    def action_partition(self) -> None:
        self.shortcuts.plan_partition()

    async def action_link(self) -> None:
        await self.shortcuts.plan_link_fault()

    def action_traffic(self) -> None:
        """Toggle the traffic, unless one keystroke would write to a cluster that others manage."""
        if self.refuse_if_rewound():
            return
        if self._engine is None or isinstance(self._engine, NodeControl):
            self.traffic.toggle()
        else:
            error = self._engine.unsupported(NodeControl.feature, "background traffic")
            self.status.show_error(error)

    async def action_slow_motion(self) -> None:
        if not self.refuse_if_rewound():
            await self.slow_motion.toggle()

    def action_browse(self) -> None:
        self.key_browser.open()

    def action_undo(self) -> None:
        self.actions.undo()

    def action_open(self) -> None:
        if key := self.navigator.unmatched_filter:
            self.key_opener.inspect(key)
        else:
            self.menus.open_context_menu(self.painter.render_context)

    def action_help(self) -> None:
        self.menus.open_help(self.painter.render_context)

    def action_toggle_theme(self) -> None:
        select_theme(self, is_dark=not self.current_theme.dark)

    def action_export_screen(self) -> None:
        save_screenshot(self, self.page.NAME, self.status)

    def action_command_palette(self) -> None:
        if not isinstance(self.screen, Palette):
            self.push_screen(Palette())

    def action_go_on(self) -> None:
        if self.narration is not None:
            self.query_one(NarrationPane).advance()

    def action_turn_narration(self, by: int) -> None:
        if by > 0:
            self.query_one(NarrationPane).advance()
        else:
            self.query_one(NarrationPane).go_back()

    async def action_quit(self) -> None:
        """Quit, but ask first if that would end an unfinished demo."""
        if self.narration is None or self.narration.is_finished:
            self.exit()
        elif not isinstance(self.screen, EndDemoDialog):
            self.push_screen(EndDemoDialog(), lambda confirmed: self.exit() if confirmed else None)

    def action_interrupt(self) -> None:
        """Copy the selected text, or else quit, except from an editor or in a browser."""
        if any(table.marked_rows for table in self.screen.query(FixedTable)):
            self.action_copy_rows()
        elif getattr(self.focused, "selected_text", "") or self.screen.get_selected_text():
            raise SkipAction
        elif isinstance(self.screen, Dialog) and self.screen.protect_draft():
            return
        elif self.is_web:
            self.status.show("nothing is selected to copy", DIM, "press q to quit")
        else:
            self.exit()

    def action_copy_rows(self) -> None:
        marked = (table for table in self.screen.query(FixedTable) if table.marked_rows)
        table = next(marked, None) or self.page.table
        if not (isinstance(self.screen, Dialog) and self.screen.copy_marked_rows()):
            copy_rows(table, self.status)

    def action_suggest_key(self, key: str, purpose: str) -> None:
        """Name the key that the user probably meant."""
        if self.actions.is_read_only:  # All of these keys change the cluster.
            notify_read_only(self.status, self.monitor)
        elif not self.refuse_if_rewound():
            self.status.show(f"press {key} to {purpose}", DIM)

    def action_tell_of_k(self) -> None:
        """Show a one-time notice that `k` moves the cursor up and that `K` kills a node."""
        if not self._k_notice_shown and self.can_control_nodes:
            self._k_notice_shown = True
            self.status.show(
                "the k key moves the cursor up; press K (uppercase) to kill a node", DIM
            )
        raise SkipAction

    # ------------------------------------------------------------ prompts

    def action_filter(self) -> None:
        """Prompt for a filter, and apply it to the current page as the user types."""
        self._close_dialog()
        self.query_one(PromptLine).open(
            "/", self.key_opener.set_filter, restore=self.navigator.text_filter
        )

    def action_walk(self) -> None:
        """Prompt for a key to open and to mark on the ring."""
        self._close_dialog()
        self.query_one(PromptLine).open("locate key: ", self.key_opener.locate, keeps_spaces=True)

    def action_inspect_selected(self) -> None:
        """Open the page of the selected key, or prompt for a key."""
        if key := self.navigator.unmatched_filter or self.page.selected_key:
            self.key_opener.inspect(key)
        else:
            prompt = self.query_one(PromptLine)
            prompt.open("inspect key: ", self.key_opener.inspect, keeps_spaces=True)

    def action_quorum(self) -> None:
        """Open the prompt with a command that changes R, W or the quorum mode."""
        if self.actions.refuse(["config", "set"]):
            return
        quorum = self.view.quorum
        self.open_command_prompt(f"config set r={quorum.r} w={quorum.w} mode={quorum.mode}")

    def action_set_capacity(self, node: str) -> None:
        self.open_command_prompt(capacity_prompt(node))

    def action_command(self, value: str = "") -> None:
        self.open_command_prompt(value)

    def open_command_prompt(self, value: str = "") -> None:
        """Open the `:` prompt with `value` filled in."""
        self._close_dialog()
        self.query_one(PromptLine).open(
            ":",
            self.interpreter.run,
            value=value,
            complete=self.interpreter.complete,
            ends_in_value=partial(ends_in_value, values_of=self.interpreter.values_of),
        )

    def _close_dialog(self) -> None:
        """Dismiss any open dialog, so that the prompt can take the focus."""
        if isinstance(self.screen, Dialog):
            self.screen.dismiss()


def wall_clock_ms() -> int:
    """Return the wall-clock time in milliseconds."""
    return time.time_ns() // 1_000_000
