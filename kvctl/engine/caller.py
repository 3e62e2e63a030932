"""`Caller`, through which an engine reports progress to the code that called it."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import NamedTuple


def ignore_message(message: str) -> None:
    """Discard a message. This is the default for `notify` and `warn`."""


def ignore_progress(description: str, fraction: float) -> None:
    """Discard a progress update."""


def _no_indicator(delay_s: float) -> AbstractContextManager[Callable[[str, float], None]]:
    return nullcontext(ignore_progress)


class Caller(NamedTuple):
    """How long a cluster operation waits for a lock, and where it reports its progress."""

    command: str = ""
    """The name shown to commands that wait for this caller's lock. Defaults to the command line."""
    lock_wait_s: float = 30.0
    notify: Callable[[str], None] = ignore_message
    """The callback for progress messages, such as what the operation is waiting for."""
    warn: Callable[[str], None] = ignore_message
    """The callback for warnings, such as that an operation upgraded the data format."""
    progress: Callable[[float], AbstractContextManager[Callable[[str, float], None]]] = (
        _no_indicator
    )
    """The factory of a progress indicator, given the seconds until it appears.

    The indicator is called with a description and the completed fraction.
    """
    extends_timeout: bool = False
    """Whether to keep waiting for starting nodes after the timeout, while they make progress."""

    def lock(self, path: Path) -> AbstractContextManager[None]:
        """Return a context manager that holds the lock at `path`. See `hold_lock`."""
        from kvctl.paths.lock import hold_lock  # noqa: PLC0415 - data commands take no lock

        return hold_lock(path, wait_s=self.lock_wait_s, command=self.command, notify=self.notify)
