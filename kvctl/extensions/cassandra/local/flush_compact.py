"""`kvctl flush` and `compact`, which run nodetool and measure the SSTables on disk."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Literal

from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.cassandra.local.cluster_directory import LocalCluster
from kvctl.extensions.cassandra.local.keyspace import serving_nodes, system_keyspaces
from kvctl.extensions.cassandra.local.nodetool import Deadline, run_nodetool
from kvctl.processes.polling import poll
from kvctl.schemas.storage import NodeStorage, StorageDocument
from kvctl_node.advice import Advice

_DATA_FILE = "Data.db"
_CLEANUP_TIMEOUT_S = 2.0


def run_storage_command(
    cluster: LocalCluster,
    command: Literal["flush", "compact"],
    names: Sequence[str],
    *,
    timeout_s: float,
) -> StorageDocument:
    """Run a nodetool command on each node in turn, skipping those that are not serving.

    Raises `ClusterUnreachableError` if that leaves no node, and `WaitTimeoutError` on timeout.
    """
    deadline, serving = Deadline(timeout_s), serving_nodes(cluster)
    rows = {}
    for name in (name for name in names if name in serving):
        data = cluster.directory.node(name) / "data"
        count_before, bytes_before = measure_sstables(data)
        try:
            run_nodetool(cluster, name, command, deadline=deadline, needs=[name])
        except ClusterUnreachableError:
            continue  # The node was paused or has exited, so it is listed as silent.
        _wait_for_cleanup(data)
        count, size = measure_sstables(data)
        rows[name] = NodeStorage(
            node=name,
            memtable_keys_before=None,
            memtable_keys=None,
            sstables_before=count_before,
            sstables=count,
            sstable_bytes_before=bytes_before,
            sstable_bytes=size,
        )
    if not rows:
        raise ClusterUnreachableError(
            f"no response from {', '.join(names)}",
            hint=Advice("run {} to see why", ("status",)),
            nodes=names,
        )
    silent = tuple(name for name in names if name not in rows)
    return StorageDocument(nodes=tuple(rows.values()), silent=silent)


def measure_sstables(data: Path) -> tuple[int, int]:
    """Return the number of SSTables outside the system keyspaces, and the size of their files."""
    count = size = 0
    for path in _table_files(data, "*-*-*-*.*"):
        with suppress(FileNotFoundError):  # A background compaction has deleted it.
            size += path.stat().st_size
            count += path.name.endswith(_DATA_FILE)
    return count, size


def _wait_for_cleanup(data: Path) -> None:
    """Wait briefly for the node to delete the inputs of a compaction, and then its log.

    The wait is limited because background compactions have such logs too.
    """
    for _ in poll(_CLEANUP_TIMEOUT_S, every_s=0.05):
        if not any(_table_files(data, "*_txn_*.log")):
            return


def _table_files(data: Path, pattern: str) -> Iterator[Path]:
    for keyspace in data.glob("*"):
        if keyspace.name not in system_keyspaces():
            yield from keyspace.glob(f"*/{pattern}")
