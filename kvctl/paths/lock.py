"""The advisory locks that let only one command at a time modify a cluster or use the registry.

A lock is an `flock` on a file. The kernel releases it however the holder exits, so there are no
stale locks. A suspended holder keeps it, so a waiter polls until a deadline, and then names the
holder. The file's content (pid, command and start time) is only informational. If the content is
present while the lock is free, the last holder died in the middle of its work, which `doctor`
reports.

The registry's lock is held for milliseconds, but by every command, so a waiter can lose it many
times in a row. Its deadline therefore applies to each holder separately (`StallDetector`).

`down --purge` deletes the directory, including the lock file. A waiter would then hold a lock on a
deleted file, which excludes no other process. After acquiring the lock, the waiter therefore
compares the path with the open file, and retries if they differ.
"""

import fcntl
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path

import msgspec

from kvctl.errors import ClusterNotFoundError, HomeError, LockedError
from kvctl_node.advice import Advice
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.config.permissions import hint_if_denied
from kvctl_node.shell_quoting import shell_join as quoted_command

_POLL_FIRST_S = 0.001
_POLL_MAX_S = 0.02
_COMMAND_CHARS_MAX = 200
SLOW_HOLDER_S = 30.0
"""The minimum time that a `StallDetector` waits for a holder that is not known to be suspended."""

command_timeout_s: ContextVar[float | None] = ContextVar("command_timeout_s", default=None)
"""The `--timeout` of the running command, which overrides a `StallDetector`'s own."""


class LockHolder(msgspec.Struct, frozen=True):
    """The process that holds, or last held, a lock."""

    pid: int
    command: str
    since_ms: int

    def __str__(self) -> str:
        return f"process {self.pid} ({self.command})"


class HolderTimer:
    """Measures how long a busy lock has had the same holder, from the first time that it was seen.

    Each holder writes to the lock file, so the file's modification time identifies the holder.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._modified_ns: int | None = None
        self._since_s = time.monotonic()

    def held_s(self) -> float:
        """Return the current holder's time so far. Call this whenever the lock is found busy."""
        now_s = time.monotonic()
        with suppress(OSError):  # The next attempt to open the file reports the error.
            modified_ns = self._path.stat().st_mtime_ns
            if modified_ns != self._modified_ns:  # The lock has a new holder.
                self._modified_ns = modified_ns
                self._since_s = now_s
        return now_s - self._since_s


class StallDetector:
    """Distinguishes a lock whose holder makes no progress from one that keeps changing hands.

    A detector remembers when it first saw the current holder. After one wait has timed out, the
    operation's cleanup therefore does not wait the full time for the same holder again.
    """

    def __init__(self, path: Path, wait_s: float) -> None:
        self._path = path
        self._wait_s = wait_s
        self._timer = HolderTimer(path)
        self._next_check_s = time.monotonic()

    def is_stalled(self) -> bool:
        """Return True if it is time to give up. Call this whenever the lock is found busy."""
        held_s, now_s = self._timer.held_s(), time.monotonic()
        timeout_s = command_timeout_s.get() or self._wait_s
        if held_s < timeout_s or now_s < self._next_check_s:
            return False
        if held_s >= SLOW_HOLDER_S or _find_suspended_holder(self._path, read_holder(self._path)):
            return True
        # Search for a suspended holder only once a second, because that may inspect every process.
        self._next_check_s = now_s + 1.0
        return False


def command_line() -> str:
    """Return this process's command line, shell-quoted and truncated."""
    program = Path(sys.argv[0])
    name = program.parent.name if program.name == "__main__.py" else program.name
    return quoted_command(name, *sys.argv[1:])[:_COMMAND_CHARS_MAX]


@contextmanager
def hold_lock(
    path: Path,
    *,
    wait_s: float,
    command: str = "",
    notify: Callable[[str], None] | None = None,
    subject: str = "",
    is_stalled: Callable[[], bool] = lambda: True,
) -> Iterator[None]:
    """Hold the lock at `path`, waiting up to `wait_s` seconds for the current holder.

    After that time, the wait continues until `is_stalled` returns True.

    `command` is shown to other waiters, and defaults to the command line. `subject` is what the
    lock protects, and defaults to the cluster whose directory contains it. If the lock is busy,
    `notify` is called once with a message that names the holder. Raises `LockedError` on timeout,
    and `ClusterNotFoundError` if the directory does not exist or is deleted during the wait.
    """
    subject = subject or f"cluster {path.parent.name!r}"
    deadline_s = time.monotonic() + wait_s

    def gives_up() -> bool:
        return time.monotonic() >= deadline_s and is_stalled()

    descriptor = _acquire(path, subject, gives_up, notify)
    try:
        _write_holder(descriptor, command or command_line())
        yield
    finally:
        os.ftruncate(descriptor, 0)
        # Closing alone would not release the lock if a forked child still has the descriptor.
        fcntl.flock(descriptor, fcntl.LOCK_UN)
        os.close(descriptor)


def lock_file(descriptor: int, path: Path) -> None:
    """Lock an open file until it is closed.

    Raises `BlockingIOError` if another process holds the lock, and `HomeError` if the file cannot
    be locked at all.
    """
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise
    except OSError as error:
        raise HomeError(
            f"cannot lock {path}: {error.strerror}",
            hint="set KVCTL_HOME to a directory on a local disk; some network file systems do not "
            "support locks",
        ) from error


def _acquire(
    path: Path, subject: str, gives_up: Callable[[], bool], notify: Callable[[str], None] | None
) -> int:
    pause_s = _POLL_FIRST_S
    while True:
        descriptor = _open(path)
        try:
            lock_file(descriptor, path)
            if _is_same_file(descriptor, path):
                return descriptor
            os.close(descriptor)
            continue
        except HomeError:
            os.close(descriptor)
            raise
        except BlockingIOError as error:
            os.close(descriptor)
            if gives_up():
                raise _locked_error(path, subject) from error
            if notify:
                holder = read_holder(path) or "another process"
                notify(f"waiting for {holder} to release the lock on {subject}")
                notify = None  # Notify only once.
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, _POLL_MAX_S)


def _locked_error(path: Path, subject: str) -> LockedError:
    holder = read_holder(path)
    if suspended := _find_suspended_holder(path, holder):
        return LockedError(
            f"{subject} is locked by {suspended}, which is suspended",
            hint=f"resume that process with `fg` or `kill -CONT {suspended.pid}`",
        )
    return LockedError(
        f"{subject} is locked by {holder or 'another process'}",
        hint="wait for that process to finish, then try again",
    )


def _find_suspended_holder(path: Path, recorded: LockHolder | None) -> LockHolder | None:
    """Return the holder if it is suspended, even if that happened before it wrote its record."""
    import psutil  # noqa: PLC0415 - only after a timeout

    from kvctl.paths.descriptors import open_descriptors  # noqa: PLC0415 - it loads psutil
    from kvctl.paths.process_info import process_arguments  # noqa: PLC0415 - it loads psutil

    candidates = [recorded.pid] if recorded else psutil.pids()
    for pid in candidates:
        with suppress(psutil.Error):  # The process has exited, or belongs to another user.
            process = psutil.Process(pid)
            if process.status() not in (psutil.STATUS_STOPPED, psutil.STATUS_TRACING_STOP):
                continue
            if recorded:
                return recorded
            if open_descriptors(pid, path):
                command = quoted_command(*process_arguments(process))[:_COMMAND_CHARS_MAX]
                return LockHolder(pid, command, 0)
    return None


def _open(path: Path) -> int:
    try:
        return os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    except FileNotFoundError as error:
        raise ClusterNotFoundError(
            f"cluster {path.parent.name!r} does not exist",
            hint=Advice("run {} to list clusters", ("ls",)),
        ) from error
    except OSError as error:
        raise HomeError(
            f"cannot open lock file {path}: {error.strerror}", hint_if_denied(error, path)
        ) from error


def _is_same_file(descriptor: int, path: Path) -> bool:
    try:
        return os.path.samestat(os.fstat(descriptor), path.stat())
    except FileNotFoundError:
        return False


def _write_holder(descriptor: int, command: str) -> None:
    holder = LockHolder(os.getpid(), command, time.time_ns() // 1_000_000)
    os.ftruncate(descriptor, 0)
    with suppress(OSError):  # the record is informational, so a full disk is not an error
        os.pwrite(descriptor, msgspec.json.encode(holder), 0)


def read_holder(path: Path) -> LockHolder | None:
    """Return the holder named in the lock file, or None if it is empty, unreadable or missing."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=LockHolder)
    except (OSError, *DECODE_ERRORS):
        return None


def is_held(path: Path) -> bool:
    """Return True if any process holds the lock. Raises `HomeError` if locking is unsupported."""
    try:
        descriptor = os.open(path, os.O_RDWR if os.access(path, os.W_OK) else os.O_RDONLY)
    except OSError:
        return False
    try:
        lock_file(descriptor, path)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False
