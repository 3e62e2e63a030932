"""The event logs of former nodes, which stay in the cluster's history when their disks go.

    history/n2.1/events.jsonl     the first n2 that was removed
    history/n2.2/events.jsonl     a later node with the same name
    nodes/n2/events.jsonl         the current one, if any

A name's generations keep growing when the name is reused, so these logs read as one.
"""

import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

from kvctl.paths import ClusterDirectory, make_private_directory
from kvctl.processes.log_tail import LogTail, read_lines
from kvctl.text.node_names import sort_names
from kvctl_node.config.node_layout import EVENT_FILE


def keep_events(directory: ClusterDirectory, name: str) -> None:
    """Move a stopped node's event log into the history. Raises `HomeError` or `OSError`."""
    if files := list(directory.node(name).glob(f"{EVENT_FILE}*")):
        number = 1 + max(_kept_logs(directory).get(name, {}), default=0)
        folder = directory.history_path / f"{name}.{number}"
        make_private_directory(directory.history_path)
        make_private_directory(folder)
        for file in files:
            shutil.move(file, folder)


def former_nodes(directory: ClusterDirectory) -> Sequence[str]:
    """Return the names whose events are in the history. A current member can have one of them."""
    return sort_names(_kept_logs(directory))


def former_lines(directory: ClusterDirectory, name: str) -> Iterator[bytes]:
    """Yield the lines that former nodes with this name have logged, oldest first."""
    for _, path in sorted(_kept_logs(directory).get(name, {}).items()):
        yield from read_lines(path)


def _kept_logs(directory: ClusterDirectory) -> dict[str, dict[int, Path]]:
    """Return the path of each log in the history, by its node's name and then by its number."""
    logs: dict[str, dict[int, Path]] = {}
    for folder in directory.history_path.glob("*.*"):
        name, _, number = folder.name.rpartition(".")
        if number.isdecimal():
            logs.setdefault(name, {})[int(number)] = folder / EVENT_FILE
    return logs


class EventTail(LogTail):
    """A tail of a node's event log that begins with the logs of its former namesakes."""

    def __init__(self, directory: ClusterDirectory, name: str) -> None:
        super().__init__(directory.node(name) / EVENT_FILE)
        self._former = former_lines(directory, name)

    def new_lines(self) -> Iterator[bytes]:
        yield from self._former
        yield from super().new_lines()
