"""Unexpected exceptions: their one-line description, and the file that gets their tracebacks.

A terminal application has no room for a traceback, and the same exception may recur several times
per second. Each distinct traceback is therefore written once, to a private temporary file.
"""

import os
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from kvctl.cli.error_handler import describe_defect
from kvctl.dashboard.platform import IN_BROWSER
from kvctl.errors import KvctlError
from kvctl.text.width import stabilize_width, truncate
from kvctl_node import VERSION
from kvctl_node.errors import StoreError

FAIL_FAST_VARIABLE = "KVCTL_FAIL_FAST"
"""If this environment variable is set, any unexpected exception ends the application."""
MESSAGE_WIDTH_MAX = 200


class DefectError(KvctlError):
    """A bug in kvctl. The hint says where its traceback is."""

    kind = "defect"
    is_repeated = False
    """Whether the same code has failed in this way before."""


class DefectLog:
    """The tracebacks of one process."""

    def __init__(self) -> None:
        self._path: Path | None = None
        self._hints: dict[object, str] = {}
        """The place of each traceback, by the exception's type and the line that raised it."""

    def record(self, error: BaseException) -> DefectError:
        """Save the traceback of `error` unless it is known, and return the error to display."""
        frames = list(traceback.walk_tb(error.__traceback__))
        origin = type(error), *((frame.f_code, line) for frame, line in frames[-1:])
        is_repeated = origin in self._hints
        if not is_repeated:
            self._hints[origin] = self._save("".join(traceback.format_exception(error)))
        message = truncate(stabilize_width(describe_defect(error)), MESSAGE_WIDTH_MAX)
        defect = DefectError(message, hint=self._hints[origin])
        defect.is_repeated, defect.__cause__ = is_repeated, error
        return defect

    def _save(self, text: str) -> str:
        """Append a traceback to the log, and return a hint that says where it is."""
        if IN_BROWSER:
            sys.stderr.write(text)
            return "see the browser's console for the traceback"
        try:
            if self._path is None:
                descriptor, name = tempfile.mkstemp(prefix="kvctl-error-", suffix=".log")
                os.close(descriptor)
                self._path = Path(name)
            with self._path.open("a", encoding="utf-8", errors="backslashreplace") as file:
                file.write(f"kvctl {VERSION}, Python {sys.version.split()[0]}\n{text}\n")
        except OSError as error:
            return f"the traceback could not be saved: {error.strerror}"
        return f"see {self._path} for the traceback"


LOG = DefectLog()


def fails_fast() -> bool:
    """Return True if no exception may be contained."""
    return bool(os.environ.get(FAIL_FAST_VARIABLE))


def as_store_error(error: Exception) -> StoreError:
    """Return an error that can be displayed. When failing fast, raise an unexpected one instead."""
    return error if isinstance(error, StoreError) else as_defect(error)


def as_defect(error: Exception) -> DefectError:
    """Record an unexpected exception that the application can survive, or raise it to fail fast."""
    if fails_fast():
        raise error
    return LOG.record(error)


@contextmanager
def contain(on_defect: Callable[[DefectError], object]) -> Iterator[None]:
    """Pass any exception to `on_defect`, and continue after the block."""
    try:
        yield
    except Exception as error:  # noqa: BLE001 - reported to the user
        on_defect(as_defect(error))
