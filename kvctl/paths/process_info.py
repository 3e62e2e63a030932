"""Reading another process's command line and environment. All such reads must go through here.

macOS occasionally denies access, even to the user's own processes. Depending on its version, psutil
reports that as `AccessDenied`, `OSError` or `SystemError`.
"""

import psutil

_UNREADABLE = (psutil.AccessDenied, OSError, SystemError)


def process_arguments(process: psutil.Process) -> list[str]:
    """Return the command line, or [] if it is unavailable. Raises `psutil.NoSuchProcess`."""
    try:
        return process.cmdline()
    except _UNREADABLE:
        return []


def process_environment(process: psutil.Process) -> dict[str, str] | None:
    """Return the environment, or None if it is unavailable. Raises `psutil.NoSuchProcess`."""
    try:
        return process.environ()
    except _UNREADABLE:
        return None
