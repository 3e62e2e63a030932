"""A Textual application that adapts to its terminal's encoding, colors, size and signals."""

import os
import sys
from collections.abc import Sequence
from typing import Any

from textual.driver import Driver
from textual.filter import LineFilter

from kvctl.dashboard.guarded_app import GuardedApp
from kvctl.dashboard.platform import IN_BROWSER
from kvctl.dashboard.terminal_encoding import use_terminal_encoding
from kvctl.dashboard.termination import ignore_needless_resumes, quit_on_termination
from kvctl.dashboard.themes import css_variables, has_16_colors, install_themes, theme_filters
from kvctl.dashboard.widgets.terminal_compat import AsciiFilter
from kvctl.terminal.display import UTF8, limited_encoding


class TerminalApp(GuardedApp):
    """The base class of the dashboard and the lab."""

    def __init__(self, *, ascii: bool) -> None:
        """Create the application. A terminal with a limited encoding implies `ascii`."""
        # Textual omits color codes only if NO_COLOR is combined with ANSI colors.
        super().__init__(ansi_color=True if "NO_COLOR" in os.environ else None)
        encoding = limited_encoding(sys.__stderr__)
        self.is_ascii = ascii or encoding is not None
        self._terminal_filters = [AsciiFilter(encoding or UTF8)] if self.is_ascii else []
        install_themes(self)
        self.set_class(self.is_ascii, "-ascii")

    async def run_async(self, **options: Any) -> None:
        """Run until the user quits or a signal arrives, and then call `finish_work`."""
        if IN_BROWSER:
            await super().run_async(**options)
            return
        with quit_on_termination(self.exit), use_terminal_encoding():
            try:
                await super().run_async(**options)
            finally:
                self.finish_work()

    def finish_work(self) -> None:
        """Finish what the user has started. The screen is gone, and signals have no effect."""

    def get_driver_class(self) -> type[Driver]:
        """Replace Textual's drivers for a terminal and for a browser tab."""
        driver = super().get_driver_class()
        if driver.__name__ == "WebDriver":
            from kvctl.dashboard.web.tab_driver import TabDriver  # noqa: PLC0415 - fast startup

            return TabDriver
        if IN_BROWSER or driver.__name__ != "LinuxDriver":
            return driver
        from kvctl.dashboard.terminal_size import TerminalSizeDriver  # noqa: PLC0415 - not in a browser

        return TerminalSizeDriver

    def get_line_filters(self) -> Sequence[LineFilter]:
        """Add the filters for the theme and the terminal, which Textual applies to all output."""
        colors = theme_filters(is_dark=self.current_theme.dark, has_16_colors=has_16_colors(self))
        return [*colors, *super().get_line_filters(), *self._terminal_filters]

    def get_theme_variable_defaults(self) -> dict[str, str]:
        """Define the CSS variables that Textual's own themes lack."""
        return css_variables(self.current_theme)

    def on_mount(self) -> None:
        # Redraw after a suspend, because the shell's output has overwritten the screen.
        self.app_resume_signal.subscribe(self, lambda _: self.refresh(layout=True))
        if not (IN_BROWSER or self.is_web or self.is_headless):
            ignore_needless_resumes()
