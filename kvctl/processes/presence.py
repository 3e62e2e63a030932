"""Detecting, by their file locks, the processes that run in another PID namespace.

A container that shares the home directory cannot see the processes of its host or of another
container. It must not take them for crashed, and it cannot signal them. File locks are shared
across namespaces, so a lock that no visible process holds reveals such a process. A built-in node
locks its data directory, and every detached process locks the file that receives its stderr.
"""

import fcntl
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from pathlib import Path

import psutil

from kvctl.engine.problems import ProblemKind
from kvctl.errors import RunningElsewhereError
from kvctl.paths.descriptors import open_descriptors
from kvctl.paths.lock import is_held
from kvctl.processes.discovery import command_lines
from kvctl.processes.polling import poll
from kvctl.text.node_names import summarize_list

REPORT_AFTER_S = 0.02
"""How long a lock must stay held without a visible holder before a hidden process is reported.

The delay is needed because an exiting process disappears before it releases its locks.
"""
REJECT_AFTER_S = 1.0
"""How long such a lock must stay held before a command refuses to run."""
_POLL_INTERVAL_S = 0.02
_SHARE_TIMEOUT_S = 0.5


def share_lock(descriptor: int) -> None:
    """Take a shared lock, by which `is_held` detects every process that has this descriptor.

    A concurrent `is_held` locks the file briefly, so a failed attempt is retried. If the file
    cannot be locked at all, the process merely goes undetected.
    """
    for _ in poll(_SHARE_TIMEOUT_S, every_s=_POLL_INTERVAL_S):
        with suppress(OSError):
            fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
            return


def find_hidden(
    locks: Mapping[str, Path], is_visible: Callable[[Path], bool], after_s: float
) -> list[str]:
    """Return the names of the locks that stay held for `after_s` without a visible holder."""
    hidden = list(locks)
    for _ in poll(after_s, every_s=_POLL_INTERVAL_S):
        hidden = [name for name in hidden if is_held(locks[name]) and not is_visible(locks[name])]
        if not hidden:
            break
    return hidden


def has_open(pid: int, path: Path, *, if_denied: bool = False) -> bool:
    """Return True if this namespace has a process with this pid, and it has the file open.

    The result is `if_denied` for a process of another user.
    """
    try:
        return bool(open_descriptors(pid, path))
    except psutil.AccessDenied:
        return if_denied
    except psutil.Error:
        return False


def is_open_in(marker: str, path: Path) -> bool:
    """Return True if a visible process with `marker` on its command line has the file open."""
    return any(
        has_open(pid, path)
        for pid, arguments in command_lines(marker)
        if any(marker in argument for argument in arguments)
    )


def reject_hidden(cluster: str, hidden: Collection[str]) -> None:
    """Raise `RunningElsewhereError` if the cluster has any hidden processes."""
    if hidden:
        raise RunningElsewhereError(
            f"cluster {cluster!r} is {ProblemKind.ELSEWHERE.summary} ({summarize_list(hidden)})",
            hint="run this command where the cluster was started; nothing was changed",
        )
