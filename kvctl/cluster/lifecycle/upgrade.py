"""Migration of data that an earlier kvctl release wrote. It runs before a node starts.

Every code path that starts a node runs this check. `kvctl_node.storage.migrations` implements the
steps, and explains why they can be interrupted safely at any point.
"""

import shutil
import sqlite3
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from kvctl.cluster.processes.version_skew import reject_other_releases
from kvctl.cluster.state.locked_state import LockedState
from kvctl.errors import HomeError, NodeStartError
from kvctl.paths import ClusterDirectory, MadeAt, write_private_file
from kvctl.processes.discovery import find_nodes
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import EXIT_FILE, EXIT_STORAGE, ExitRecord
from kvctl_node.errors import CorruptRecordError, StorageError
from kvctl_node.storage.lost_found import LostFound
from kvctl_node.storage.migrations import FORMAT_VERSION, v4
from kvctl_node.storage.migrations.runner import (
    data_bytes,
    needs_migration,
    read_format_version,
    run_migration,
)

PROGRESS_INTERVAL_S = 2.0
"""The delay before the first progress message, and the interval between later ones."""
_UNKNOWN_ORIGIN = Path("another place")
NODE_OVERHEAD_BYTES = 256 * 1024
"""The disk space that one node's files may need regardless of the amount of data."""


def upgrade_data(state: LockedState, names: Sequence[str]) -> None:
    """Lock out releases with an older data format, then migrate the data of stopped nodes.

    Raises `HomeError`, before changing anything, if there is not enough disk space. Raises
    `NodeStartError` if a node's data is corrupt.
    """
    check_disk_space(state.directory, names)
    config = with_origin(state.directory, state.config)
    if config != state.config or state.is_from_other_release():
        state.save(config)
        state.directory.load()  # rejects a copy, which `up` must adopt first
    older = _outdated_formats(state.directory, names)
    if not older:
        return
    sizes = {name: data_bytes(state.directory.node(name)) for name in older}
    progress = _MigrationProgress(state.caller.notify, sum(sizes.values()))
    # The old data belongs to the original cluster ID, because only later releases adopt copies.
    former_ids = state.config.former_clusters
    cluster_id = former_ids[0] if former_ids else state.config.cluster_id
    for name in older:
        progress.begin(sizes[name])
        try:
            run_migration(
                state.directory.node(name),
                owner=f"{cluster_id} {name}",
                reap_grace_ms=state.config.repair.reap_grace_ms,
                on_progress=progress.advance,
                lost_found=LostFound(state.directory.path),
            )
        except StorageError as error:
            raise _migration_failure(state.directory, name, error) from error
    state.caller.notify(
        f"upgraded the data on {', '.join(older)} from storage format {min(older.values())} to "
        f"{FORMAT_VERSION}"
    )


def _migration_failure(
    directory: ClusterDirectory, name: str, error: StorageError
) -> NodeStartError:
    """Return the error to raise. Corruption also leaves the exit record that `salvage` needs."""
    message = (
        f"cannot upgrade the data on {name} to storage format {FORMAT_VERSION}: {error.message}"
    )
    if not isinstance(error, CorruptRecordError):
        return NodeStartError(message, error.advice)
    hint = Advice(
        "run {} to keep everything that is readable", ("-c", directory.name, "salvage", name)
    )
    record = ExitRecord(code=EXIT_STORAGE, kind=error.kind, message=message, hint=str(hint))
    write_private_file(directory.node(name) / EXIT_FILE, msgspec.json.encode(record))
    return NodeStartError(message, hint)


def _outdated_formats(directory: ClusterDirectory, names: Sequence[str]) -> dict[str, int]:
    """Return the storage format version of each node whose data needs migration."""
    formats = {name: read_format_version(directory.node(name)) for name in names}
    return {name: version for name, version in formats.items() if needs_migration(version)}


def check_disk_space(directory: ClusterDirectory, names: Sequence[str]) -> None:
    """Raise `HomeError` if there is not enough disk space to migrate the nodes' data.

    Nodes are migrated one at a time, and their old files are deleted only after the new ones are
    written. The database is written twice, because it goes through its write-ahead log first. A new
    file can be 25% larger than the old one, with small records growing the most.
    """
    sizes = [data_bytes(directory.node(name)) for name in _outdated_formats(directory, names)]
    if not sizes:
        return
    needed = 2 * max(sizes) + sum(sizes) // 4 + NODE_OVERHEAD_BYTES * len(sizes)
    free = shutil.disk_usage(directory.path).free
    if free < needed:
        raise HomeError(
            f"not enough disk space to upgrade the storage format of cluster {directory.name!r}: "
            f"{_format_megabytes(needed)} required, {_format_megabytes(needed - free)} short",
            hint="free some disk space, then try again; nothing was changed",
        )


def _format_megabytes(count: int) -> str:
    return f"{-(-count // 1_000_000)} MB"


class _MigrationProgress:
    """A reporter of periodic progress messages during a long migration."""

    def __init__(self, notify: Callable[[str], None], total_bytes: int) -> None:
        self._notify = notify
        self._total_bytes = total_bytes
        self._done_bytes = 0
        self._end_bytes = 0
        """The byte offset at which the current node ends.

        Reads may stop short of it, because the node's files contain more than data.
        """
        self._due_s = time.monotonic() + PROGRESS_INTERVAL_S

    def begin(self, node_bytes: int) -> None:
        """Move on to the next node, whose files total `node_bytes`."""
        self._done_bytes = self._end_bytes
        self._end_bytes += node_bytes

    def advance(self, count: int) -> None:
        """Record that `count` more bytes were read, and report progress if it is due."""
        self._done_bytes = min(self._done_bytes + count, self._end_bytes)
        if time.monotonic() >= self._due_s:
            self._due_s = time.monotonic() + PROGRESS_INTERVAL_S
            percent = 100 * self._done_bytes // self._total_bytes
            self._notify(f"upgrading data to storage format {FORMAT_VERSION}: {percent}%")


def with_origin(directory: ClusterDirectory, config: ClusterConfig) -> ClusterConfig:
    """Return the configuration with `made_at` filled in, for a cluster that did not record it.

    Each of its nodes recorded the creation time of its disk, and the cluster's `format` file was
    created before any disk. If every disk and the `format` file are newer than the recorded times,
    the directory has therefore been copied.

    Raises `HomeError`, or `ClusterUnreachableError` if the old nodes are still running.
    """
    homes = [directory.node(name) for name in config.names]
    oldest_format = [home for home in homes if read_format_version(home) == v4.SOURCE_FORMAT]
    if config.made_at or not oldest_format:
        return config
    running = [node for node in find_nodes() if node.directory == directory.path]
    reject_other_releases({node.name: node.identity for node in running})
    marks = []
    for home in oldest_format:
        with suppress(sqlite3.Error):  # The migration reports a corrupt database.
            marks.append(v4.read_marker_times(home))
    origin = directory.current_origin()
    copied = [recorded != actual and recorded < origin.changed_ns for recorded, actual in marks]
    if copied and all(copied):
        origin = MadeAt(0, 0, _UNKNOWN_ORIGIN)  # the ports may still be those of the original
        return msgspec.structs.replace(config, made_at=str(origin), ports_chosen=True)
    return msgspec.structs.replace(config, made_at=str(origin))
