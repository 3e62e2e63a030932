"""A Textual driver that takes its size from the terminal, even if `COLUMNS` and `LINES` are set.

Textual prefers those variables, but a process's environment does not change with its window.
"""

import os
from contextlib import suppress

from textual.drivers.linux_driver import LinuxDriver


class TerminalSizeDriver(LinuxDriver):
    """A driver that uses the variables only if the terminal reports no size."""

    def _get_terminal_size(self) -> tuple[int, int]:
        with suppress(OSError):
            columns, lines = os.get_terminal_size(self.fileno)
            if columns and lines:
                return columns, lines
        return super()._get_terminal_size()
