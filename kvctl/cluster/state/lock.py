"""One command at a time changes a cluster: an advisory lock that says who holds it.

The lock is `flock` on a file in the cluster's directory, so the kernel releases it when its holder
dies, however it dies: there are no stale locks. The file's content (pid, command, since when) is
only for people; the lock itself never depends on it. If it is still there while nobody holds the
lock, the last holder died in the middle of its work, which `doctor` reports.

`down --purge` deletes the directory and the lock file with it. Whoever waited then holds a lock on
a file that is no longer there, which excludes nobody; so after acquiring, the path is compared with
the open file, and if they differ the lock is taken anew.
"""

from __future__ import annotations

import fcntl
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import msgspec

from kvctl.errors import ClusterNotFoundError, HomeError, LockedError
from kvctl.text.escaping import command as quoted_command
from kvctl_node.config.parsing import UNREADABLE

_POLL_S = 0.02
_COMMAND_CHARS_MAX = 200


class LockHolder(msgspec.Struct, frozen=True):
    """Who holds, or last held, a lock."""

    pid: int
    command: str
    since_ms: int

    def __str__(self) -> str:
        return f"process {self.pid} ({self.command})"


def tell_nobody(sentence: str) -> None:
    """The default for `notify`."""


class Caller(NamedTuple):
    """Who acts on a cluster: how long it waits for others, and what it is told meanwhile."""

    command: str = ""
    """What others are told who wait for it; "": the command line."""
    lock_wait_s: float = 30.0
    notify: Callable[[str], None] = tell_nobody
    """Told, in one sentence each, what is waited for."""
    warn: Callable[[str], None] = tell_nobody
    """Told before earlier versions of kvctl are shut out."""

    def lock(self, path: Path) -> AbstractContextManager[None]:
        """Hold a lock; see `hold_lock`."""
        return hold_lock(path, wait_s=self.lock_wait_s, command=self.command, notify=self.notify)


def command_line() -> str:
    """The command this process runs, as a person could type it."""
    program = Path(sys.argv[0])
    name = program.parent.name if program.name == "__main__.py" else program.name
    return quoted_command(name, *sys.argv[1:])[:_COMMAND_CHARS_MAX]


@contextmanager
def hold_lock(
    path: Path, *, wait_s: float, command: str = "", notify: Callable[[str], None] = tell_nobody
) -> Iterator[None]:
    """Hold the lock at `path`, waiting up to `wait_s` seconds for whoever holds it.

    Others are told that `command` holds it ("": the command line). `notify` is told once whom this
    one waits for. Raises `LockedError` naming the holder when the wait is
    over, `ClusterNotFoundError` when the directory is not there (or goes away meanwhile).
    """
    descriptor = _acquire(path, time.monotonic() + wait_s, notify)
    try:
        _write_holder(descriptor, command or command_line())
        yield
    finally:
        os.ftruncate(descriptor, 0)
        os.close(descriptor)


def lock_file(descriptor: int, path: Path, *, waits: bool = False) -> None:
    """Lock an open file until it is closed.

    Raises `BlockingIOError` if another process has it and this one doesn't wait, and `HomeError` if
    nobody could lock it.
    """
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if waits else fcntl.LOCK_NB))
    except BlockingIOError:
        raise
    except OSError as error:
        raise HomeError(
            f"cannot lock {path}: {error.strerror}",
            hint="set KVCTL_HOME to a directory on a local disk; some network file systems do not "
            "support locks",
        ) from error


def _acquire(path: Path, deadline_s: float, notify: Callable[[str], None]) -> int:
    told = False
    while True:
        descriptor = _open(path)
        try:
            lock_file(descriptor, path)
            if _is_still_at(descriptor, path):
                return descriptor
            os.close(descriptor)
            continue
        except HomeError:
            os.close(descriptor)
            raise
        except BlockingIOError as error:
            os.close(descriptor)
            holder = read_holder(path)
            who = str(holder) if holder else "another process"
            if time.monotonic() >= deadline_s:
                raise LockedError(
                    f"cluster {path.parent.name!r} is locked by {who}",
                    hint="wait for that process to finish, then try again",
                ) from error
            if not told:
                notify(f"waiting for {who} to release the lock on cluster {path.parent.name!r}")
                told = True
        time.sleep(_POLL_S)


def _open(path: Path) -> int:
    try:
        return os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    except FileNotFoundError as error:
        raise ClusterNotFoundError(
            f"cluster {path.parent.name!r} does not exist", hint="run `kvctl ls` to list clusters"
        ) from error
    except OSError as error:
        raise HomeError(f"cannot open lock file {path}: {error.strerror}") from error


def _is_still_at(descriptor: int, path: Path) -> bool:
    try:
        return os.path.samestat(os.fstat(descriptor), path.stat())
    except FileNotFoundError:
        return False


def _write_holder(descriptor: int, command: str) -> None:
    holder = LockHolder(os.getpid(), command, time.time_ns() // 1_000_000)
    os.ftruncate(descriptor, 0)
    with suppress(OSError):  # who holds it is good to know; on a full disk it stays unsaid
        os.pwrite(descriptor, msgspec.json.encode(holder), 0)


def read_holder(path: Path) -> LockHolder | None:
    """Who the lock file names; None if it is empty, unreadable or not there."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=LockHolder)
    except (OSError, *UNREADABLE):
        return None


def is_held(path: Path) -> bool:
    """True while some process holds the lock. Raises `HomeError` if nobody could lock it."""
    try:
        descriptor = os.open(path, os.O_RDWR)
    except OSError:
        return False
    try:
        lock_file(descriptor, path)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False
