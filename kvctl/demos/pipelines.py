"""How the processes of a program are connected, and which of them react to an interrupt.

Only Linux reveals either, through `/proc`.
"""

from __future__ import annotations

import signal
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import psutil

_PROC = Path("/proc")
_STDIN, _STDOUT, _STDERR = range(3)


def pipeline_readers(processes: Sequence[psutil.Process]) -> set[int]:
    """Return the IDs of the processes that read another one's output, as `tee` in `app | tee`."""
    outputs = {_pipe(process, stream) for process in processes for stream in (_STDOUT, _STDERR)}
    outputs.discard("")
    return {process.pid for process in processes if _pipe(process, _STDIN) in outputs}


def may_hide_pipeline(processes: Sequence[psutil.Process]) -> bool:
    """Return True if two processes have the same parent, and this system hides their pipes."""
    if (_PROC / "self/fd").exists():
        return False
    parents = []
    for process in processes:
        with suppress(psutil.Error):
            parents.append(process.ppid())
    return len(set(parents)) < len(parents)


def ignores_interrupt(process: psutil.Process) -> bool:
    """Return True if a process is known to ignore SIGINT, as one that a script starts with `&`."""
    with suppress(OSError):
        for line in (_PROC / f"{process.pid}/status").read_bytes().splitlines():
            if line.startswith(b"SigIgn:"):
                return bool(int(line.split()[1], 16) & 1 << signal.SIGINT - 1)
    return False


def _pipe(process: psutil.Process, descriptor: int) -> str:
    """Return the name of the pipe that a descriptor refers to, or "" if it is not known as one."""
    try:
        target = str((_PROC / f"{process.pid}/fd/{descriptor}").readlink())
    except OSError:
        return ""
    return target if target.startswith("pipe:") else ""
