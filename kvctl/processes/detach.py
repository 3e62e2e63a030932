"""Starting a process in its own session."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import IO

from kvctl.processes.discovery import track_child


def start_session(
    command: Sequence[str],
    working_directory: Path,
    *,
    stdin: int = subprocess.DEVNULL,
    stdout: int | IO[bytes] = subprocess.DEVNULL,
    stderr: IO[bytes],
) -> subprocess.Popen[bytes]:
    """Start a command that outlives this process and its terminal. Raises `OSError`."""
    child = subprocess.Popen(
        command,
        stdin=stdin,
        stdout=stdout,
        stderr=stderr,
        cwd=working_directory,
        start_new_session=True,
    )
    track_child(child.pid)
    child.returncode = 0  # `reap` waits for it; this suppresses Popen's ResourceWarning
    return child
