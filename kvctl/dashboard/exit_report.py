"""The report on the work that was in progress when a dashboard ended.

However a dashboard ends, short of SIGKILL:

1. Every action that the user has confirmed runs to its end, in order and within its own timeouts.
2. Every long task is awaited, continues in the background, or gets a warning.
3. The keys of the background traffic are deleted, or get a warning. An unsaved edit gets one too.
4. Every outcome and warning is printed. If no terminal can show it, as after a browser tab or a
   terminal window has closed, it is also saved for the cluster's next dashboard. After a reload,
   that is the one in the same tab.

`termination` and `web.tab_driver` turn each way of ending into a normal quit, and keep any further
signal from interrupting `KvctlApp.finish_work`.
"""

import os
import time
from collections.abc import Callable, Sequence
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
RELOAD_S = 15.0
"""How long the dashboards that are already running leave a tab's notices to that tab."""
TAB_VARIABLE = "_KVCTL_TAB"
"""The environment variable in which the web server passes the ID of a dashboard's tab."""
_TAB_SEPARATOR = "@"
_STANDARD_ERROR = 2


class Draft(msgspec.Struct, frozen=True):
    """The contents of a value editor."""

    key: str
    text: str
    ttl: str
    original: bytes | None
    """The stored value at the start of the edit, or None if the key did not exist."""


class ExitNotice(msgspec.Struct, frozen=True):
    """The outcome of an action, or else work that was left undone and how to finish it."""

    message: str
    hint: str = ""
    is_success: bool = False
    draft: Draft | None = None
    """An unsaved edit, which the next dashboard can continue."""


class ExitReport:
    """Delivers the notices of one cluster's dashboards."""

    def __init__(self, out: "Output", folder: Path | None, tab: str = "") -> None:
        """`folder` holds the saved notices. It is None if the cluster has no directory."""
        self._out = out
        self._folder = folder
        self._tab = tab
        self._began_s = time.time()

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
            name = f"{time.time_ns()}-{os.getpid()}{_TAB_SEPARATOR}{self._tab}.json"
            write_private_file(self._folder / name, msgspec.json.encode(notices))

    def take_saved(self, *, leaves_drafts: bool = False) -> list[ExitNotice]:
        """Return the saved warnings and recent successes, oldest first, and delete the files.

        The notices of another tab stay while that tab may be reloading. With `leaves_drafts`,
        those that include a draft stay for a dashboard that can save it.
        """
        notices: list[ExitNotice] = []
        for path in sorted(self._folder.glob("*.json")) if self._folder else ():
            with suppress(FileNotFoundError):  # Another dashboard has taken them.
                saved_s = path.stat().st_mtime
                is_foreign = path.stem.partition(_TAB_SEPARATOR)[2] not in ("", self._tab)
                if is_foreign and saved_s > max(self._began_s, time.time() - RELOAD_S):
                    continue
                is_recent = time.time() - saved_s < SUCCESS_KEPT_S
                try:
                    saved = msgspec.json.decode(path.read_bytes(), type=list[ExitNotice])
                except msgspec.DecodeError:
                    path.unlink()  # Report it only once.
                    raise
                if leaves_drafts and any(notice.draft for notice in saved):
                    continue
                path.unlink()
                notices += (notice for notice in saved if is_recent or not notice.is_success)
        return notices

    def show_saved(self, app: App[None], adopt: Callable[[Draft, str], None] | None) -> None:
        """Show how an earlier dashboard's work ended. After a reload, it ends beside `app`.

        `adopt` receives each draft with its message. It is None if `app` is read-only.
        """
        for notice in self.take_saved(leaves_drafts=adopt is None):
            if adopt is not None and notice.draft is not None:
                adopt(notice.draft, notice.message)
                continue
            app.notify(
                stabilize_width("; ".join(filter(None, (notice.message, notice.hint)))),
                title="from an earlier dashboard",
                severity="information" if notice.is_success else "warning",
                timeout=SUCCESS_SHOWN_S if notice.is_success else WARNING_SHOWN_S,
                markup=False,
            )
