"""`kvctl salvage` for a node that cannot start: a new store with everything that is readable.

The new store is built in a directory of its own, and the old one moves to `lost+found` only when
that is complete. The node treats the result as a stale disk that lacks records: it starts a new
actor epoch, runs the stale-disk check, and rebuilds from the other replicas, if there are any.
"""

import os
import shutil
import time
from contextlib import closing
from pathlib import Path

from msgspec.structs import replace

from kvctl_node.causality.dvvset import decode_object
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import KEPT_BY_WIPE
from kvctl_node.errors import StorageError
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.ports import StoredEntry
from kvctl_node.replication.bootstrap.stale_disk_check import assume_missed_rounds
from kvctl_node.storage.damaged_store import DamagedStore
from kvctl_node.storage.disk import durable_file
from kvctl_node.storage.disk.commit_marker import MARKER_INODE_KEY
from kvctl_node.storage.disk.directory_lock import lock_directory
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.lost_found import LostFound, move_into

DRAFT_SUFFIX = ".salvage"
_POLL_INTERVAL_S = 0.002
_COMMIT_BYTES = 256 * 1024


def salvage_store(
    directory: Path, config: ClusterConfig, lost_found: LostFound, reason: str
) -> int:
    """Replace a stopped node's store, and return the number of records that were kept.

    Raises `StorageError` or `OSError`.
    """
    draft = directory.with_name(f".{directory.name}{DRAFT_SUFFIX}")
    descriptor = lock_directory(directory)
    try:
        shutil.rmtree(draft, ignore_errors=True)
        kept = _copy_readable(directory, draft, config)
        entry = lost_found.add_loss(directory.name, reason)
        move_into(entry, directory)
        durable_file.rename(draft, directory)
        for path in sorted((entry / directory.name).iterdir()):
            if path.name.startswith(KEPT_BY_WIPE):
                shutil.move(path, directory / path.name)
    finally:
        os.close(descriptor)
        shutil.rmtree(draft, ignore_errors=True)
    return kept


def _copy_readable(source: Path, target: Path, config: ClusterConfig) -> int:
    engine = SqliteStorageEngine.open(target, config.storage, partitions=config.partitions)
    kept = uncommitted_bytes = 0
    with closing(engine), DamagedStore(source) as store:
        for entry in store.records():
            _insert(engine, entry)
            kept += 1
            uncommitted_bytes += len(entry.key) + len(entry.record.content)
            if uncommitted_bytes >= _COMMIT_BYTES:
                uncommitted_bytes = 0
                _commit(engine)
        for name, value in store.metadata.items():
            engine.set_metadata(name, value)
        engine.set_metadata(MARKER_INODE_KEY, RebuildReason.SOME_CORRUPT.encode())
        assume_missed_rounds(engine)  # An old record may have outlived its removal marker.
        engine.sync()
        _commit(engine)
    return kept


def _insert(engine: SqliteStorageEngine, entry: StoredEntry) -> None:
    """Store a record, and add it to the indexes of hints and conflicts."""
    partition, key, record = entry
    hints = []
    for hint in record.hints:
        number = engine.hints.add(
            hint.target, partition, key, size_bytes=hint.size_bytes, since_ms=hint.since_ms
        )
        hints.append(replace(hint, number=number))
    engine.put(partition, key, replace(record, hints=tuple(hints)))
    if len(decode_object(record.content).versions) > 1:
        engine.note_conflict(key, conflicted=True)


def _commit(engine: SqliteStorageEngine) -> None:
    engine.commit()
    while not engine.maintenance.is_idle():
        if not engine.maintenance.run_slice(eager=True):
            time.sleep(_POLL_INTERVAL_S)
        if error := engine.stats().background_error:
            raise StorageError(error, hint="free enough disk space for a copy of the node's data")
