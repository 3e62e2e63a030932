"""Starting a process in its own session."""

import subprocess
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO

import psutil

from kvctl.paths.process_info import process_arguments
from kvctl.processes.discovery import track_child
from kvctl.processes.polling import poll
from kvctl.processes.presence import share_lock

_EXEC_TIMEOUT_S = 2.0


def start_session(
    command: Sequence[str],
    working_directory: Path,
    *,
    stdin: int = subprocess.DEVNULL,
    stdout: int | IO[bytes] = subprocess.DEVNULL,
    stderr: IO[bytes],
) -> subprocess.Popen[bytes]:
    """Start a command that outlives this process and its terminal. Raises `OSError`.

    The command inherits a lock on `stderr`, by which `presence` detects it.
    """
    share_lock(stderr.fileno())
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
    _wait_for_command_line(child.pid)
    return child


def _wait_for_command_line(pid: int) -> None:
    """Wait until a new process can be found by its arguments, or has exited.

    On Linux, `Popen` returns during exec, while the command line is still empty. A search for the
    process would then conclude that it has exited.
    """
    with suppress(psutil.NoSuchProcess):
        process = psutil.Process(pid)
        for _ in poll(_EXEC_TIMEOUT_S, every_s=0.001):
            if process_arguments(process) or process.status() == psutil.STATUS_ZOMBIE:
                return
