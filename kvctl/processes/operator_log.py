"""The operator log, a cluster's file of `kvctl.engine.operator_events`.

It is separate from the nodes' event logs, whose readers expect one node's consecutive events.
Writers hold the cluster's lock, which keeps the sequence numbers unique.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from kvctl.engine.operator_events import OperatorAction
from kvctl.errors import HomeError
from kvctl.processes.log_tail import LogTail
from kvctl_node.protocol.events import read_event
from kvctl_node.runtime.logs.rotating_file import RotatingFile

FILE_BYTES_MAX = 256 * 1024


def append_action(
    path: Path, action: OperatorAction, names: Sequence[str], *, at_ms: int, scheduled: bool
) -> None:
    """Append an event for each of the nodes. Raises `OSError`."""
    events = [
        action.event(name, at_ms=at_ms, seq=seq, scheduled=scheduled)
        for seq, name in enumerate(names, _last_seq(path) + 1)
    ]
    with closing(RotatingFile(path, bytes_max=FILE_BYTES_MAX, files_kept=1)) as file:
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
