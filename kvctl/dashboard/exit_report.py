"""The warnings about the work that a dashboard could not finish before it ended.

However a dashboard ends, short of SIGKILL:

1. Every action that the user has confirmed runs to its end, in order and within its own timeouts.
2. Every long task is awaited, continues in the background, or gets a warning.
3. The keys of the background traffic are deleted, or get a warning.
4. Every warning is printed. If no terminal can show it, as after a browser tab or a terminal window
   has closed, it is also saved for the cluster's next dashboard.

`termination` and `web.tab_driver` turn each way of ending into a normal quit, and keep any further
signal from interrupting `KvctlApp.finish_work`.
"""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from kvctl.dashboard.termination import has_closed
from kvctl.errors import HomeError
from kvctl.paths import make_private_directory, write_private_file

if TYPE_CHECKING:
    from kvctl.terminal.output import Output

_STANDARD_ERROR = 2


class ExitWarning(msgspec.Struct, frozen=True):
    """Work that was left undone, and how to finish it."""

    message: str
    hint: str = ""


class ExitReport:
    """Delivers the warnings of one cluster's dashboards."""

    def __init__(self, out: Output, folder: Path | None) -> None:
        """`folder` holds the saved warnings. It is None if the cluster has no directory."""
        self._out = out
        self._folder = folder

    def announce(self, message: str) -> None:
        """Say why the process has not exited yet."""
        self._out.note(message)

    def warn(self, warnings: Sequence[ExitWarning]) -> None:
        """Print the warnings, and save them unless a terminal has shown them."""
        for warning in warnings:
            self._out.warn(warning.message, hint=warning.hint)
        if warnings and has_closed(_STANDARD_ERROR):
            try:
                self._save(warnings)
            except HomeError as error:
                self._out.warn(error.message)

    def _save(self, warnings: Sequence[ExitWarning]) -> None:
        if self._folder is not None and self._folder.parent.exists():  # It may have been purged.
            make_private_directory(self._folder)
            name = f"{time.time_ns()}-{os.getpid()}.json"
            write_private_file(self._folder / name, msgspec.json.encode(warnings))

    def take_saved(self) -> list[ExitWarning]:
        """Return the saved warnings, oldest first, and delete them."""
        warnings: list[ExitWarning] = []
        for path in sorted(self._folder.glob("*.json")) if self._folder else ():
            with suppress(FileNotFoundError):  # Another dashboard has taken them.
                content = path.read_bytes()
                path.unlink()
                warnings += msgspec.json.decode(content, type=list[ExitWarning])
        return warnings
