"""A home directory that is removed with the process that made it, however that process dies.

At a normal end its owner removes it. After a SIGKILL nobody could, so each has a watchdog: a shell
that reads from a pipe whose other end only the owner has. When that is gone, the pipe ends, and the
shell types `kvctl down --purge` for each cluster. After a normal end there is nothing left to do.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from kvctl.client.fork_safety import tell_of_fork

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
    """Made at once; belongs to this process, and not to those that it forks."""

    def __init__(self) -> None:
        self.path = Path(tempfile.mkdtemp(prefix="kvctl-")).resolve()
        self._owner = os.getpid()
        self._watchdog: subprocess.Popen[bytes] | None = _start_watchdog(self.path)
        tell_of_fork(self)

    @property
    def is_ours(self) -> bool:
        """Whether this process made it, and may remove it."""
        return self._owner == os.getpid()

    def remove(self) -> None:
        """Delete it with all that is left in it; idempotent."""
        shutil.rmtree(self.path, ignore_errors=True)
        if self._watchdog is not None:
            self._watchdog.communicate()  # closes the pipe; the watchdog finds nothing and ends
            self._watchdog = None

    def begin_anew(self) -> None:
        """In a forked child: let go of the pipe whose end tells the watchdog that the owner is
        gone."""
        if self._watchdog is not None and self._watchdog.stdin is not None:
            self._watchdog.stdin.close()
            self._watchdog.returncode = 0  # no child of this process: there is nothing to wait for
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
