"""The report on the work that was in progress when a dashboard ended.

However a dashboard ends, short of SIGKILL:

1. Every action that the user has confirmed runs to its end, in order and within its own timeouts.
2. Every long task is awaited, continues in the background, or gets a warning.
3. The keys of the background traffic are deleted, or get a warning.
4. Every outcome and warning is printed. If no terminal can show it, as after a browser tab or a
   terminal window has closed, it is also saved for the cluster's next dashboard.

`termination` and `web.tab_driver` turn each way of ending into a normal quit, and keep any further
signal from interrupting `KvctlApp.finish_work`.
"""

import os
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
from textual.app import App

from kvctl.dashboard.termination import has_closed
from kvctl.errors import HomeError
from kvctl.paths import make_private_directory, write_private_file
from kvctl.text.width import stabilize_width

if TYPE_CHECKING:
    from kvctl.terminal.output import Output

SUCCESS_KEPT_S = 60.0
"""How long a saved success is of interest. That covers a reload, but not the next day's session."""
SUCCESS_SHOWN_S = 15.0
WARNING_SHOWN_S = 120.0
_STANDARD_ERROR = 2


class ExitNotice(msgspec.Struct, frozen=True):
    """The outcome of an action, or else work that was left undone and how to finish it."""

    message: str
    hint: str = ""
    is_success: bool = False


class ExitReport:
    """Delivers the notices of one cluster's dashboards."""

    def __init__(self, out: "Output", folder: Path | None) -> None:
        """`folder` holds the saved notices. It is None if the cluster has no directory."""
        self._out = out
        self._folder = folder

    def announce(self, message: str) -> None:
        """Say why the process has not exited yet."""
        self._out.note(message)

    def deliver(self, notices: Sequence[ExitNotice]) -> None:
        """Print the notices, and save them unless a terminal has shown them."""
        for notice in notices:
            if notice.is_success:
                self._out.note(notice.message)
            else:
                self._out.warn(notice.message, hint=notice.hint)
        if notices and has_closed(_STANDARD_ERROR):
            try:
                self._save(notices)
            except HomeError as error:
                self._out.warn(error.message)

    def _save(self, notices: Sequence[ExitNotice]) -> None:
        if self._folder is not None and self._folder.parent.exists():  # It may have been purged.
            make_private_directory(self._folder)
            name = f"{time.time_ns()}-{os.getpid()}.json"
            write_private_file(self._folder / name, msgspec.json.encode(notices))

    def take_saved(self) -> list[ExitNotice]:
        """Return the saved warnings and recent successes, oldest first, and delete all notices."""
        notices: list[ExitNotice] = []
        for path in sorted(self._folder.glob("*.json")) if self._folder else ():
            with suppress(FileNotFoundError):  # Another dashboard has taken them.
                is_recent = time.time() - path.stat().st_mtime < SUCCESS_KEPT_S
                content = path.read_bytes()
                path.unlink()
                saved = msgspec.json.decode(content, type=list[ExitNotice])
                notices += (notice for notice in saved if is_recent or not notice.is_success)
        return notices

    def show_saved(self, app: App[None]) -> None:
        """Show how an earlier dashboard's work ended. After a reload, it ends beside `app`."""
        for notice in self.take_saved():
            app.notify(
                stabilize_width("; ".join(filter(None, (notice.message, notice.hint)))),
                title="from an earlier dashboard",
                severity="information" if notice.is_success else "warning",
                timeout=SUCCESS_SHOWN_S if notice.is_success else WARNING_SHOWN_S,
                markup=False,
            )
