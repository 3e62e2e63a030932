"""The complete dashboard application: navigation, the command palette and typed commands.

It extends `ReadOnlyApp`, which displays the cluster, and `WritableApp`, which changes it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar

from textual.actions import SkipAction
from textual.app import SystemCommand
from textual.binding import BindingType
from textual.command import CommandPalette
from textual.screen import ModalScreen, Screen
from textual.widgets import ContentSwitcher

from kvctl.dashboard import keymap
from kvctl.dashboard.actions.commands import USAGES
from kvctl.dashboard.actions.controller import WritableApp
from kvctl.dashboard.app_base import wall_clock_ms
from kvctl.dashboard.command_line import complete_line, parse_command
from kvctl.dashboard.dialogs.common import HelpDialog, MenuDialog
from kvctl.dashboard.dialogs.help_text import collect_explanations, help_text
from kvctl.dashboard.export import strip_web_fonts, write_new_file
from kvctl.dashboard.pages.base import Page
from kvctl.dashboard.pages.overview import OverviewPage
from kvctl.dashboard.screens import Dialog
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK
from kvctl.dashboard.widgets.key_names import Key
from kvctl.dashboard.widgets.prompt import PromptLine
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.dashboard.actions.menu import MenuItem

__all__ = ["KvctlApp", "wall_clock_ms"]

PAGE_HISTORY_MAX = 20


class KvctlApp(WritableApp):
    """The interactive dashboard for one cluster."""

    BINDINGS: ClassVar[list[BindingType]] = keymap.BINDINGS

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._page_history: list[str] = []
        """The pages that Escape returns to, most recent last."""
        self._k_notice_shown = False

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Disable priority bindings while the user is typing or a dialog needs their keys.

        A priority binding is handled before the next key is dispatched. Text that is typed or
        pasted right after the key that opens the prompt therefore goes to the prompt, not to a
        table or dialog.
        """
        if action in ("command", "filter", "walk", "quorum", "seek", "tell_of_k"):
            if self.is_typing or (action == "seek" and self._replay is None):
                return False
            screen = self.screen
            if isinstance(screen, Dialog):
                return action in screen.yields_to
            return not isinstance(screen, ModalScreen)
        return True

    def _close_dialog(self) -> None:
        """Dismiss any open dialog, so that the prompt can take the focus."""
        if isinstance(self.screen, Dialog):
            self.screen.dismiss()

    def action_interrupt(self) -> None:
        """Copy the selected text, or else quit from any screen. The cluster keeps running."""
        if getattr(self.focused, "selected_text", "") or self.screen.get_selected_text():
            raise SkipAction
        self.exit()

    def action_renamed(self, before: str, now: str, what: str) -> None:
        """Show the new binding for a key that has been remapped."""
        self.show_status(f"{before} has been remapped; press {now} to {what}", DIM)

    def action_tell_of_k(self) -> None:
        """Show a one-time notice that `k` moves the cursor up and that `K` kills a node."""
        if not self._k_notice_shown and not self.is_read_only:
            self._k_notice_shown = True
            self.show_status(
                "k has been remapped to move the cursor up; press K to kill a node", DIM
            )
        raise SkipAction

    # ------------------------------------------------------------ navigation

    def action_show_page(self, name: str) -> None:
        """Switch to a page, and remember the current one for Escape."""
        if name != self.page.NAME:
            self._page_history = [*self._page_history[-PAGE_HISTORY_MAX:], self.page.NAME]
        self._show_page(name)

    def _show_page(self, name: str) -> None:
        self.page = self.query_one(f"#page-{name}", Page)
        self.query_one("#pages", ContentSwitcher).current = self.page.id
        self.request_lookup()
        self.paint()
        self.page.focus_main_widget()

    def action_show_node(self, page: str, node: str) -> None:
        """Switch to `page` and select `node` on it."""
        self.action_show_page(page)
        self.page.show_node(node)

    def action_open(self) -> None:
        """Open the context menu for the item under the cursor."""
        menu = None if self.render_context is None else self.page.menu(self.render_context)
        if menu is None:
            self.show_status("nothing is selected", DIM)
            return
        allowed = [
            item for item in menu.choices if not (item.modifies_cluster and self.is_read_only)
        ]
        dialog = MenuDialog(menu._replace(choices=allowed), self.cluster_option)
        self.push_screen(dialog, self._on_choice)

    async def _on_choice(self, choice: MenuItem | None) -> None:
        if choice is None:
            return
        if isinstance(choice.command, str):
            await self.run_action(choice.command, default_namespace=self.page)
        else:
            self.submit_command(*choice.command)

    def action_go_on(self) -> None:
        if self.narration is not None:
            self.narration.proceed()

    def action_export_screen(self) -> None:
        """Save a screenshot as an SVG file in the working directory."""
        if self.is_web:
            self.show_status("the web dashboard cannot save files", DIM)
            return
        try:
            svg = strip_web_fonts(self.export_screenshot(title="kvctl"))
            name = write_new_file(f"kvctl-{self.page.NAME}", "svg", svg)
        except StoreError as error:
            self.show_status(error.message, BAD, error.hint)
        else:
            self.show_status(f"saved screenshot to {name}", OK)

    def action_filter(self) -> None:
        """Prompt for a filter, and apply it to the current page as the user types."""
        self._close_dialog()
        self.query_one(PromptLine).open("/", self._set_filter, restore=self.text_filter)

    def _set_filter(self, text: str) -> None:
        self.filters[self.page.NAME] = text
        self.paint()
        if self.page.selection_table is not None:
            # Filtering down to a node counts as selecting it deliberately.
            self.page.selection_table.cursor_drifted = False

    def action_step_back(self) -> None:
        """Clear the filter, go back within the page, or return to the previous page."""
        if self.text_filter:
            self._set_filter("")
        elif not self.page.step_back() and self._page_history:
            self._show_page(self._page_history.pop())

    def action_walk(self) -> None:
        """Prompt for a key and show its replicas on the ring."""
        self._close_dialog()
        self.query_one(PromptLine).open("locate key: ", self.action_walk_key)

    def action_walk_key(self, key: str) -> None:
        """Show the replicas of `key` on the overview page."""
        self.action_show_page(OverviewPage.NAME)
        self.query_one(OverviewPage).locate(key)
        self.paint()

    def action_help(self) -> None:
        def press(key: str | None) -> None:
            if key:
                self.call_later(self.simulate_key, key)

        explanations = (
            []
            if self.render_context is None
            else collect_explanations(self.page, self.render_context)
        )
        can_act = not self.is_read_only
        pages = [
            Key(key, f"{name}: {self.page_class(name).SUMMARY}") for key, name in self.PAGES.items()
        ]
        text = help_text(
            self.page,
            explanations,
            can_act=can_act,
            pages=pages,
            commands=self.command_usages(),
        )
        self.push_screen(HelpDialog(text), press)

    def action_command_palette(self) -> None:
        if not isinstance(self.screen, CommandPalette):
            self.push_screen(CommandPalette(placeholder="search pages and commands"))

    def get_system_commands(self, screen: Screen[Any]) -> Iterable[SystemCommand]:
        """Yield a command palette entry for every page and command."""
        for name in self.PAGES.values():
            summary = self.page_class(name).SUMMARY
            yield SystemCommand(name, summary, partial(self.action_show_page, name))
        for usage, summary in self.command_usages():
            # Titles are parsed as markup, so `[ID]` would be read as a style. Textual's `escape`
            # handles only lower-case tags.
            open_prompt = partial(self._open_command_prompt, f"{usage.split()[0]} ")
            yield SystemCommand(usage.replace("[", r"\["), summary, open_prompt)

    # ------------------------------------------------------------ commands

    def command_usages(self) -> Sequence[tuple[str, str]]:
        """Return the usage line and summary of each command that can be typed."""
        return USAGES

    def complete_command(self, text: str) -> str:
        """Return `text` with its last word completed, or "" if there is no completion."""
        return complete_line(text, self.view, tuple(self.PAGES.values()))

    def action_command(self) -> None:
        self._open_command_prompt()

    def _open_command_prompt(self, value: str = "") -> None:
        self._close_dialog()
        self.query_one(PromptLine).open(
            ":", self.run_command, value=value, complete=self.complete_command
        )

    def run_command(self, text: str) -> None:
        """Run a typed command."""
        pages = tuple(self.PAGES.values())
        resolved = self.try_resolve(parse_command, text, self.view, pages) if text else None
        if isinstance(resolved, str):
            self.call_next(self.run_action, resolved)
        elif resolved is not None:
            self.query_one(OverviewPage).locate("")  # let the ring show the new operation
            self.submit_action(resolved)
            if resolved.words[0] == "merkle":
                self.action_show_page("merkle")
                self.page.show_pair(*resolved.words[1:])
                self._set_filter("")

    def action_quorum(self) -> None:
        """Open the prompt with a command that changes R, W or the quorum mode."""
        quorum = self.view.quorum
        self._open_command_prompt(f"config set r={quorum.r} w={quorum.w} mode={quorum.mode}")
