"""The context menu, the help dialog and the entries of the command palette."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING

from textual.app import App, SystemCommand

from kvctl.dashboard.actions.shortcuts import Shortcuts
from kvctl.dashboard.command_interpreter import CommandInterpreter
from kvctl.dashboard.dialogs.common import HelpDialog, MenuDialog
from kvctl.dashboard.dialogs.help_text import collect_explanations, help_text
from kvctl.dashboard.dialogs.symbols import symbol_lines
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.keymap import is_permitted, is_supported, playback_keys
from kvctl.dashboard.navigator import Navigator
from kvctl.dashboard.pages import is_available
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.dashboard.widgets.key_hints import Key

if TYPE_CHECKING:
    from kvctl.dashboard.actions.context_menu import MenuItem
    from kvctl.engine.base import Engine


class Menus:
    """Opens the dialogs that list what the user can do."""

    def __init__(
        self,
        app: App[None],
        monitor: FeedMonitor,
        navigator: Navigator,
        status: StatusReporter,
        interpreter: CommandInterpreter,
        shortcuts: Shortcuts,
        *,
        engine: "Engine | None",
        read_only: bool,
    ) -> None:
        self._app = app
        self._monitor = monitor
        self._navigator = navigator
        self._status = status
        self._interpreter = interpreter
        self._shortcuts = shortcuts
        self._engine = engine
        self._read_only = read_only

    @property
    def _can_act(self) -> bool:
        return not (self._read_only or self._monitor.is_rewound)

    def open_context_menu(self, context: RenderContext | None) -> None:
        """Open the context menu for the item under the cursor."""
        menu = None if context is None else self._navigator.page.menu(context)
        if menu is None:
            self._status.show("nothing is selected", DIM)
            return
        allowed = [item for item in menu.choices if self._can_act or not item.modifies_cluster]
        dialog = MenuDialog(menu._replace(choices=allowed), self._status.shell)
        self._app.push_screen(dialog, self._on_choice)

    async def _on_choice(self, choice: "MenuItem | None") -> None:
        if choice is None:
            return
        if isinstance(choice.command, str):
            await self._app.run_action(choice.command, default_namespace=self._navigator.page)
        else:
            self._shortcuts.submit_command(*choice.command, *choice.options)

    def open_help(self, context: RenderContext | None) -> None:
        """Open the help dialog for the current page."""

        def follow(advice: str | None) -> None:
            if advice:
                self._app.call_later(self._app.run_action, f"follow({advice!r})")

        explanations = (
            [] if context is None else collect_explanations(self._navigator.page, context)
        )
        pages = [
            Key(key, name, about=f"{name}: {self._navigator.page_class(name).SUMMARY}")
            for key, name in self._navigator.pages.items()
            if is_available(name, self._engine)
        ]
        text = help_text(
            self._navigator.page,
            explanations,
            shell=self._status.shell,
            symbols=symbol_lines(
                self._navigator.page.NAME,
                is_survey=context is not None and context.view.is_last_write_wins,
                use_symbols=context is not None and context.use_symbols,
            ),
            is_offered=self._is_offered,
            playback=playback_keys(self._monitor, self._navigator.page),
            is_web=self._app.is_web,
            pages=pages,
            commands=self._interpreter.usages(),
        )
        self._app.push_screen(HelpDialog(text), follow)

    def _is_offered(self, key: Key) -> bool:
        can_act, is_web = self._can_act, self._app.is_web
        return is_supported(key, self._engine) and is_permitted(key, can_act=can_act, is_web=is_web)

    def palette_entries(self, open_prompt: Callable[[str], None]) -> Iterable[SystemCommand]:
        """Yield a command palette entry for every page and command."""
        for name in self._navigator.names:
            summary = self._navigator.page_class(name).SUMMARY
            yield SystemCommand(name, summary, partial(self._navigator.show_page, name))
        for usage, summary in self._interpreter.usages():
            # Titles are parsed as markup, so `[ID]` would be read as a style. Textual's `escape`
            # handles only lower-case tags.
            start_command = partial(open_prompt, f"{usage.split()[0]} ")
            yield SystemCommand(usage.replace("[", r"\["), summary, start_command)
