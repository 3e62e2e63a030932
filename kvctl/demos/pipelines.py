"""How the processes of a program are connected, and which of them react to an interrupt.

Only Linux reveals either, through `/proc`.
"""

import signal
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import psutil

_PROC = Path("/proc")
_STDIN, _STDOUT, _STDERR = range(3)
_PIPE, _SOCKET = "pipe:", "socket:"


class _Member(NamedTuple):
    """A process, and the names of the pipes and sockets on its standard streams."""

    pid: int
    parent: int
    stdin: str
    outputs: frozenset[str]

    def reads_from(self, writer: _Member) -> bool:
        """Return True if this process may be reading the output of `writer`.

        ksh93 and Node.js build pipelines from socket pairs. The two ends of a pair have unrelated
        names, so any socket may be the other end, except one that this process writes to.
        """
        if self.stdin.startswith(_SOCKET):
            return any(name.startswith(_SOCKET) for name in writer.outputs - self.outputs)
        return self.stdin in writer.outputs


def pipeline_readers(processes: Sequence[psutil.Process]) -> set[int]:
    """Return the IDs of the processes that read another one's output, as `tee` in `app | tee`.

    A reader's descendants count too, such as the commands of a `while read` loop. The exception is
    a descendant that produces the reader's input, as `app` in `tee < <(app)`.
    """
    members = []
    for pid, parent in parent_ids(processes).items():
        outputs = frozenset({_channel(pid, _STDOUT), _channel(pid, _STDERR)} - {""})
        members.append(_Member(pid, parent, _channel(pid, _STDIN), outputs))
    sources = {member: _reachable(member, members, _Member.reads_from) for member in members}

    def is_piped(reader: _Member, writer: _Member) -> bool:
        """Return True if data flows only from `writer` to `reader`.

        A launcher such as Node.js gives each worker sockets for its input and its output, so each
        seems to read from the others, either directly or through a pipeline within a worker.
        """
        if reader.stdin.startswith(_SOCKET):
            is_mutual = reader in sources[writer]
        else:
            is_mutual = writer.stdin in reader.outputs
        return reader.reads_from(writer) and not is_mutual

    readers = set()
    for member in members:
        if upstream := _reachable(member, members, is_piped):
            others = [other for other in members if other not in upstream]
            descendants = _reachable(member, others, _is_parent)
            readers |= {reader.pid for reader in (member, *descendants)}
    return readers


def _is_parent(parent: _Member, child: _Member) -> bool:
    return child.parent == parent.pid


def _reachable(
    start: _Member, members: Sequence[_Member], is_linked: Callable[[_Member, _Member], bool]
) -> set[_Member]:
    """Return the members to which one or more links lead from `start`."""
    found: set[_Member] = set()
    pending = [start]
    while pending:
        current = pending.pop()
        linked = {other for other in members if other not in found and is_linked(current, other)}
        found |= linked
        pending += linked
    return found


def may_hide_pipeline(processes: Sequence[psutil.Process]) -> bool:
    """Return True if two processes have the same parent, and this system hides their pipes."""
    if (_PROC / "self/fd").exists():
        return False
    parents = parent_ids(processes).values()
    return len(set(parents)) < len(parents)


def parent_ids(processes: Sequence[psutil.Process]) -> dict[int, int]:
    """Map the ID of each process that still exists to that of its parent."""
    parents = {}
    for process in processes:
        with suppress(psutil.Error):
            parents[process.pid] = process.ppid()
    return parents


def ignores_interrupt(process: psutil.Process) -> bool:
    """Return True if a process is known to ignore SIGINT, as one that a script starts with `&`."""
    with suppress(OSError):
        for line in (_PROC / f"{process.pid}/status").read_bytes().splitlines():
            if line.startswith(b"SigIgn:"):
                return bool(int(line.split()[1], 16) & 1 << signal.SIGINT - 1)
    return False


def _channel(pid: int, descriptor: int) -> str:
    """Return the name of a descriptor's pipe or socket, or "" if it is not known as either."""
    try:
        target = str((_PROC / f"{pid}/fd/{descriptor}").readlink())
    except OSError:
        return ""
    return target if target.startswith((_PIPE, _SOCKET)) else ""
