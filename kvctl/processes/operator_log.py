"""The cluster's own log, a file of `kvctl.engine.operator_events`.

It is separate from the nodes' event logs, whose readers expect one node's consecutive events.
Writers lock the file to keep the sequence numbers unique, because `heal` does not hold the
cluster's lock. Unlike those logs, it is synced, because it must agree with the faults and the
membership that survive a power failure.
"""

import fcntl
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path

from msgspec.structs import replace

from kvctl.engine.event_parsing import read_event
from kvctl.engine.operator_events import OPERATOR
from kvctl.errors import HomeError
from kvctl.processes.log_tail import LogTail
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.runtime.logs.rotating_file import RotatingFile
from kvctl_node.storage.disk import durable_file

FILE_BYTES_MAX = 2 * 1024 * 1024


def append_events(path: Path, events: Iterable[NodeEvent], *, at_ms: int) -> None:
    """Append events with this time and the next sequence numbers. Raises `OSError`."""
    with (
        closing(RotatingFile(path, bytes_max=FILE_BYTES_MAX, files_kept=1)) as file,
        path.open("rb") as lock,
    ):
        fcntl.flock(lock, fcntl.LOCK_EX)
        stamped = [
            replace(event, at_ms=at_ms, node=OPERATOR, seq=seq)
            for seq, event in enumerate(events, _last_seq(path) + 1)
        ]
        file.append(b"".join(event.to_line() + b"\n" for event in stamped))
    durable_file.sync_file(path)
    durable_file.sync_directory(path.parent)  # The file may be new.


def erase_log(path: Path) -> None:
    """Delete the log and its rotated file. Raises `HomeError`."""
    for file in list(path.parent.glob(f"{path.name}*")):
        try:
            durable_file.remove_file(file)
        except OSError as error:
            raise HomeError(f"cannot erase {file}: {error.strerror}") from error


def _last_seq(path: Path) -> int:
    with closing(LogTail(path)) as tail:
        events = map(read_event, tail.skip_to_end())
        return next((event.seq for event in events if event is not None), 0)
