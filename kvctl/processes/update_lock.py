"""The lock that makes the `kvctl update` processes of one key take turns.

Each key has its own lock file in the cluster's directory, which the holder deletes when it is done.
A file that a killed process has left is unlocked, and the next update of that key deletes it.
The lock only prevents conflicts, and the write's causal context detects them, so an update that
cannot have a lock file, as in a read-only home, runs without one.

An update holds its lock while it waits for its command, which may run other updates. The kernel
cannot see that dependency, so a nested update looks for a cycle while it waits:

    lock -> its holder -> the holder's descendants -> the locks that they wait for -> ...

The wait can never end if this leads to a lock of an enclosing update. A process shows which lock it
holds or waits for by keeping that file open, so a cycle is found even if it spans several clusters.
"""

import math
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import cached_property
from pathlib import Path

import mmh3

from kvctl.errors import HomeError, LockedError
from kvctl.paths.directory import UPDATE_LOCK_PREFIX, ClusterDirectory
from kvctl.paths.lock import HolderTimer, hold_lock, read_holder
from kvctl.processes.filter_job import enclosing_job_owner
from kvctl.terminal.output import escape_line
from kvctl_node.errors import InvalidRequestError

CHECK_INTERVAL_S = 1.0
"""The time until a waiter first reports its wait, and between its searches for a deadlock."""


class DeadlockError(InvalidRequestError):
    """A nested update needs a lock that cannot be released before that update ends."""

    kind = "deadlock"


@contextmanager
def hold_update_lock(
    directory: ClusterDirectory, key: bytes, timeout_s: float | None, notify: Callable[[str], None]
) -> Iterator[None]:
    """Hold a key's lock, waiting up to `timeout_s` for each holder, or indefinitely if it is None.

    `notify` is called once if the wait is long. Raises `LockedError` or `DeadlockError`.
    """
    digest = mmh3.mmh3_x64_128_digest(key).hex()
    path = directory.path.resolve() / f"{UPDATE_LOCK_PREFIX}{digest}"
    subject = f"key '{escape_line(key)}'"
    with ExitStack() as stack:
        with closing(_Wait(path, subject, timeout_s or math.inf, notify)) as wait:
            try:
                lock = hold_lock(path, wait_s=0, subject=subject, is_stalled=wait.is_over)
                stack.enter_context(lock)
            except LockedError as error:
                error.message += "; nothing was written"
                raise
            except HomeError:
                pass  # The causal context alone keeps a concurrent write from being lost.
            else:
                stack.callback(_remove_if_possible, path)
        yield


def _remove_if_possible(path: Path) -> None:
    with suppress(OSError):  # A read-only directory can hold a file from an earlier update.
        path.unlink()


class _Wait:
    """One process's wait for a lock."""

    def __init__(
        self, path: Path, subject: str, timeout_s: float, notify: Callable[[str], None]
    ) -> None:
        self._path = path
        self._subject = subject
        self._notify = notify
        self._has_notified = False
        self._timeout_s = timeout_s
        self._timer = HolderTimer(path)
        self._next_check_s = time.monotonic() + CHECK_INTERVAL_S
        self._open_file = ExitStack()

    def is_over(self) -> bool:
        """Return True once one holder has used up the timeout. Raises `DeadlockError`."""
        now_s = time.monotonic()
        if now_s >= self._next_check_s:
            self._next_check_s = now_s + CHECK_INTERVAL_S
            if self._enclosing_locks:
                self._reject_deadlock()
            if not self._has_notified:
                self._has_notified = True
                holder = read_holder(self._path) or "another process"
                self._notify(f"waiting for {holder} to finish updating {self._subject}")
        return self._timer.held_s() >= self._timeout_s

    def close(self) -> None:
        self._open_file.close()

    @cached_property
    def _enclosing_locks(self) -> set[Path]:
        """The locks of the updates whose commands have started this process."""
        import psutil  # noqa: PLC0415 - only after a long wait

        pids = [parent.pid for parent in psutil.Process().parents()]
        if owner := enclosing_job_owner():  # A background process may have lost its parent.
            with suppress(psutil.Error):
                pids += [owner, *(parent.pid for parent in psutil.Process(owner).parents())]
        return _open_locks(pids)

    def _reject_deadlock(self) -> None:
        self._open_file.close()  # Each holder creates a new file.
        with suppress(FileNotFoundError):
            self._open_file.enter_context(self._path.open("rb"))
        if self._enclosing_locks & _locks_needed_for(self._path):
            raise DeadlockError(
                f"deadlock: {self._subject} stays locked until the enclosing `kvctl update` ends; "
                "nothing was written",
                hint="run the updates one after the other, or always nest different keys in the "
                "same order",
            )


def _locks_needed_for(path: Path) -> set[Path]:
    """Return a lock, and all the others that its holder waits for, directly or indirectly."""
    import psutil  # noqa: PLC0415 - only after a long wait

    needed, unvisited = {path}, [path]
    while unvisited:
        if holder := read_holder(unvisited.pop()):
            with suppress(psutil.Error):
                descendants = psutil.Process(holder.pid).children(recursive=True)
                found = _open_locks(process.pid for process in descendants) - needed
                needed |= found
                unvisited += found
    return needed


def _open_locks(pids: Iterable[int]) -> set[Path]:
    """Return the locks that these processes hold or wait for."""
    import psutil  # noqa: PLC0415 - only after a long wait

    from kvctl.paths.descriptors import open_paths  # noqa: PLC0415 - it loads psutil

    paths: set[Path] = set()
    for pid in pids:
        with suppress(psutil.Error):  # The process has exited, or belongs to another user.
            paths.update(open_paths(pid).values())
    return {path for path in paths if path.name.startswith(UPDATE_LOCK_PREFIX)}
