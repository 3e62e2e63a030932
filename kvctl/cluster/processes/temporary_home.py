"""A home directory that is removed when the process that created it exits, even by SIGKILL.

Normally the owner removes the directory. To cover SIGKILL, each directory has a watchdog: a shell
that reads from a pipe whose write end only the owner holds. When the owner exits, the pipe closes,
and the shell runs `kvctl down --purge` for each cluster. After a normal exit, the watchdog finds
nothing to do.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from kvctl.client.fork_safety import register_for_fork
from kvctl.paths.selection import mark_as_temporary

_WATCHDOG = """
while read -r _; do :; done
if [ -d "$KVCTL_HOME" ]; then
    for directory in "$KVCTL_HOME"/clusters/*; do
        "$0" -P -m kvctl -c "${directory##*/}" down --purge
    done
    rm -rf "$KVCTL_HOME"
fi
"""


class TemporaryHome:
    """A temporary home directory, owned by the process that created it and not by its forks."""

    def __init__(self) -> None:
        self.path = Path(tempfile.mkdtemp(prefix="kvctl-")).resolve()
        self._owner = os.getpid()
        self._watchdog: subprocess.Popen[bytes] | None = _start_watchdog(self.path)
        register_for_fork(self)
        mark_as_temporary(self.path)

    @property
    def is_owned(self) -> bool:
        """Whether this process created the directory, and may therefore remove it."""
        return self._owner == os.getpid()

    def remove(self) -> None:
        """Delete the directory and its contents. This is idempotent."""
        shutil.rmtree(self.path, ignore_errors=True)
        if self._watchdog is not None:
            self._watchdog.communicate()  # closes the pipe, so the watchdog exits
            self._watchdog = None

    def reset_after_fork(self) -> None:
        """Close the watchdog's pipe in a forked child, so that only the owner keeps it open."""
        if self._watchdog is not None and self._watchdog.stdin is not None:
            self._watchdog.stdin.close()
            self._watchdog.returncode = 0  # not a child of this process, so never wait for it
            self._watchdog = None


def _start_watchdog(home: Path) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        ["sh", "-c", _WATCHDOG, sys.executable],
        env={**os.environ, "KVCTL_HOME": str(home)},
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        cwd="/",
        start_new_session=True,
    )
