"""The operator log, a cluster's file of `kvctl.engine.operator_events`.

It is separate from the nodes' event logs, whose readers expect one node's consecutive events.
Writers lock the file to keep the sequence numbers unique, because `heal` does not hold the
cluster's lock.
"""

from __future__ import annotations

import fcntl
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

from kvctl.engine.event_parsing import read_event
from kvctl.engine.operator_events import OperatorAction, healed_event, revealed_event
from kvctl.errors import HomeError
from kvctl.processes.log_tail import LogTail
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.runtime.logs.rotating_file import RotatingFile

FILE_BYTES_MAX = 256 * 1024


def append_action(
    path: Path, action: OperatorAction, names: Sequence[str], *, at_ms: int, scheduled: bool
) -> None:
    """Append an event for each of the nodes. Raises `OSError`."""
    _append(path, [partial(action.event, name, at_ms=at_ms, scheduled=scheduled) for name in names])


def append_healed(path: Path, healed: Sequence[tuple[str, LinkFault]], *, at_ms: int) -> None:
    """Append an event for each node and the fault that it no longer has. Raises `OSError`."""
    _append(path, [partial(healed_event, name, fault, at_ms=at_ms) for name, fault in healed])


def append_revealed(path: Path, revealed: Sequence[tuple[str, LinkFault]], *, at_ms: int) -> None:
    """Append an event for each node and its fault that is no longer hidden. Raises `OSError`."""
    _append(path, [partial(revealed_event, name, fault, at_ms=at_ms) for name, fault in revealed])


def _append(path: Path, builders: Sequence[Callable[..., NodeEvent]]) -> None:
    """Append the events that `builders` return, given the next sequence numbers as `seq`."""
    with (
        closing(RotatingFile(path, bytes_max=FILE_BYTES_MAX, files_kept=1)) as file,
        path.open("rb") as lock,
    ):
        fcntl.flock(lock, fcntl.LOCK_EX)
        events = [build(seq=seq) for seq, build in enumerate(builders, _last_seq(path) + 1)]
        file.append(b"".join(event.to_line() + b"\n" for event in events))


def erase_log(path: Path) -> None:
    """Delete the log and its rotated file. Raises `HomeError`."""
    for file in list(path.parent.glob(f"{path.name}*")):
        try:
            file.unlink()
        except OSError as error:
            raise HomeError(f"cannot erase {file}: {error.strerror}") from error


def _last_seq(path: Path) -> int:
    with closing(LogTail(path)) as tail:
        events = map(read_event, tail.skip_to_end())
        return next((event.seq for event in events if event is not None), 0)
