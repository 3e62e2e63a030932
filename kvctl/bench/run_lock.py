"""The lock file by which a cleanup recognizes a benchmark that is still running, or is suspended.

The file is in the home directory, because an external store has no cluster directory.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from kvctl.errors import HomeError
from kvctl.paths import home_directory, make_private_directory


@contextmanager
def marked_as_running(run: int) -> Iterator[None]:
    """Hold the run's lock during the block."""
    from kvctl.paths.lock import hold_lock  # noqa: PLC0415 - the browser lab has no fcntl

    with ExitStack() as stack:
        with suppress(HomeError, OSError):  # A run with --target needs no usable home directory.
            path = _lock_path(run)
            make_private_directory(path.parent)
            stack.enter_context(hold_lock(path, wait_s=0, subject="the benchmark"))
            stack.callback(path.unlink, missing_ok=True)
        yield


def is_running(run: int) -> bool:
    """Return True if a process holds the run's lock, and delete the file of a killed run."""
    with suppress(HomeError, OSError):  # An unusable home directory holds no lock.
        if (path := _lock_path(run)).exists():
            from kvctl.paths.lock import is_held  # noqa: PLC0415 - the browser lab has no fcntl

            if is_held(path):
                return True
            path.unlink()
    return False


def _lock_path(run: int) -> Path:
    return home_directory() / f"bench-{run:x}.lock"
