"""Data of an earlier version of kvctl: brought to the present format before its nodes start.

Each way to start a node leads here. The steps themselves, and why they may be interrupted at any
moment, are those of `kvctl_node.storage.migrations`.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec

from kvctl.cluster.processes.discovery import find_nodes
from kvctl.cluster.processes.version_skew import refuse_strangers
from kvctl.cluster.state.locked_state import HeldState
from kvctl.errors import HomeError, NodeStartError
from kvctl.paths import ClusterDirectory, MadeAt
from kvctl_node import VERSION
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import StorageError
from kvctl_node.storage.migrations import FORMAT_VERSION, v4
from kvctl_node.storage.migrations.runner import bring_up_to_date, data_bytes, format_of, is_older

SILENT_S = 2.0
"""Who waits longer is told how far it is, and again whenever so much time has passed."""
_UNKNOWN = Path("another place")
ROOM_BYTES = 256 * 1024
"""What the files of one node may take beside what grows with the data."""


def upgrade_data(held: HeldState, names: Sequence[str]) -> None:
    """Bring the data of these stopped nodes to the present format, if it has an earlier one, and
    note that this version of kvctl wrote the cluster.

    Raises `HomeError` if the disk has too little room, and then nothing has changed;
    `NodeStartError` if the data of a node is damaged.
    """
    check_room(held.directory, names)
    config = with_place(held.directory, held.config)
    if config != held.config or held.directory.written_by() != VERSION:
        held.save(config)
        held.directory.load()  # refuses a copy, which `up` makes a cluster of its own first
    older = _older(held.directory, names)
    if not older:
        return
    sizes = {name: data_bytes(held.directory.node(name)) for name in older}
    progress = _Progress(held.caller.notify, sum(sizes.values()))
    # The cluster in which an earlier version wrote: only a later one makes copies their own.
    cluster_id = (*held.config.former_clusters, held.config.cluster_id)[0]
    for name in older:
        progress.begin(sizes[name])
        try:
            bring_up_to_date(
                held.directory.node(name),
                owner=f"{cluster_id} {name}",
                reap_grace_ms=held.config.repair.reap_grace_ms,
                advance=progress.advance,
            )
        except StorageError as error:
            raise NodeStartError(
                f"cannot upgrade the data on {name} to storage format {FORMAT_VERSION}: "
                f"{error.message}",
                hint=error.hint
                or f"run `kvctl -c {held.directory.name} wipe {name}` to erase the node and "
                "rebuild it from its peers",
            ) from error
    held.caller.notify(
        f"upgraded the data on {', '.join(older)} from storage format {min(older.values())} to "
        f"{FORMAT_VERSION}"
    )


def _older(directory: ClusterDirectory, names: Sequence[str]) -> dict[str, int]:
    """Those of the nodes whose data has an earlier format, and which."""
    formats = {name: format_of(directory.node(name)) for name in names}
    return {name: version for name, version in formats.items() if is_older(version)}


def check_room(directory: ClusterDirectory, names: Sequence[str]) -> None:
    """Raises `HomeError` if there is too little room to bring data to the present format.

    One node after the other is written anew beside its old files, which are then deleted. The
    database is written twice, since its write-ahead log comes first. A new file may be a quarter
    larger than the old one: small records grow most.
    """
    sizes = [data_bytes(directory.node(name)) for name in _older(directory, names)]
    if not sizes:
        return
    needed = 2 * max(sizes) + sum(sizes) // 4 + ROOM_BYTES * len(sizes)
    free = shutil.disk_usage(directory.path).free
    if free < needed:
        raise HomeError(
            f"not enough disk space to upgrade the storage format of cluster {directory.name!r}: "
            f"{_megabytes(needed)} required, {_megabytes(needed - free)} short",
            hint="free some disk space, then try again; nothing was changed",
        )


def _megabytes(count: int) -> str:
    return f"{-(-count // 1_000_000)} MB"


class _Progress:
    """Tells whoever waits for long how far it is."""

    def __init__(self, notify: Callable[[str], None], total_bytes: int) -> None:
        self._notify = notify
        self._total_bytes = total_bytes
        self._done_bytes = 0
        self._end_bytes = 0
        """Where the present node ends. Less of it may be read: its files hold more than data."""
        self._due_s = time.monotonic() + SILENT_S

    def begin(self, node_bytes: int) -> None:
        """The next node, whose files take so much."""
        self._done_bytes = self._end_bytes
        self._end_bytes += node_bytes

    def advance(self, count: int) -> None:
        """So much more was read."""
        self._done_bytes = min(self._done_bytes + count, self._end_bytes)
        if time.monotonic() >= self._due_s:
            self._due_s = time.monotonic() + SILENT_S
            part = 100 * self._done_bytes // self._total_bytes
            self._notify(f"upgrading data to storage format {FORMAT_VERSION}: {part}%")


def with_place(directory: ClusterDirectory, config: ClusterConfig) -> ClusterConfig:
    """The configuration with the place where the directory was made, which 0.1.0 did not note.

    Its nodes noted when each disk began. That was after the file `format` was made; if all disks
    and that file are later now, the whole directory was copied. Raises `HomeError`,
    and `ClusterUnreachableError` if the nodes still run.
    """
    homes = [directory.node(name) for name in config.names]
    first = [home for home in homes if format_of(home) == v4.FROM]
    if config.made_at or not first:
        return config
    running = [node for node in find_nodes() if node.directory == directory.path]
    refuse_strangers({node.name: node.identity for node in running})
    marks = [v4.disk_mark(home) for home in first]
    place = directory.place()
    if all(noted != found and noted < place.changed_ns for noted, found in marks):
        place = MadeAt(0, 0, _UNKNOWN)  # the ports may still be those of the first one
        return msgspec.structs.replace(config, made_at=str(place), ports_chosen=True)
    return msgspec.structs.replace(config, made_at=str(place))
