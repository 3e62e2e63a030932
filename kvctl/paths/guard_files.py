"""The files through which a test's guard reaches descendants that lack its environment.

Each file is named after the process that runs the test, and is locked for as long as the test
lasts. An unlocked file was left by a killed process, whose ID may have been reused.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import NamedTemporaryFile

from kvctl.paths.lock import is_held
from kvctl_node.runtime.transport.unix_sockets import is_private


@contextmanager
def guard_file(directory: Path, text: str) -> Iterator[None]:
    """Publish this process's guard during the block. Raises `OSError`."""
    import psutil  # noqa: PLC0415 - only while a test is running

    directory.mkdir(0o700, exist_ok=True)
    if not is_private(directory):
        raise PermissionError(f"other users have access to {directory}")
    for path in directory.iterdir():
        if not psutil.pid_exists(_pid_of(path)) and not is_held(path):
            path.unlink(missing_ok=True)
    # The name is unique, because a test can run pytest again in the same process.
    with NamedTemporaryFile("w", dir=directory, prefix=f"{os.getpid()}-") as file:
        file.write(text)
        file.flush()
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def _pid_of(path: Path) -> int:
    prefix = path.name.partition("-")[0]
    return int(prefix) if prefix.isdecimal() else -1


def read_ancestor_guard(directory: Path) -> str | None:
    """Return the guard of the nearest ancestor of this process that has published one."""
    if not is_private(directory):
        return None
    held = {_pid_of(path): path for path in directory.iterdir() if is_held(path)}
    if not held:
        return None
    import psutil  # noqa: PLC0415 - only while a test is running

    for parent in psutil.Process().parents():
        if path := held.get(parent.pid):
            with suppress(FileNotFoundError):  # The test has just ended.
                return path.read_text()
    return None
