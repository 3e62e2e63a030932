"""On-demand memtable flushes, and SSTable compactions and salvages."""

from collections.abc import Sequence

from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.errors import ClusterUnreachableError, WaitTimeoutError
from kvctl.processes.polling import poll
from kvctl.schemas.storage import NodeStorage, StorageDocument
from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice
from kvctl_node.protocol.admin_messages import AdminCommand, StorageProgress, StorageRequest

POLL_INTERVAL_S = 0.2
FIRST_POLL_INTERVAL_S = 0.02


def run_storage_command(
    admin: AdminClient,
    command: AdminCommand[StorageRequest, StorageProgress],
    names: Sequence[str],
    *,
    timeout_s: float,
) -> StorageDocument:
    """Run `FLUSH`, `COMPACT` or `SALVAGE` on the nodes that respond, and wait for the result.

    Raises `ClusterUnreachableError` if none responds, and `WaitTimeoutError` on timeout.
    """
    first = admin.query(dict.fromkeys(names, StorageRequest()), command)
    if not first:
        raise ClusterUnreachableError(
            f"no response from {summarize_list(names)}",
            hint=Advice("run {} to see why", ("status",)),
            nodes=names,
        )
    latest = dict(first)

    def unfinished() -> dict[str, StorageRequest]:
        return {
            name: StorageRequest(progress.through_segment)
            for name, progress in latest.items()
            if not progress.done
        }

    for _ in poll(timeout_s, every_s=POLL_INTERVAL_S, first_s=FIRST_POLL_INTERVAL_S):
        if requests := unfinished():
            latest.update(admin.query(requests, command))
        if not unfinished():
            rows = [_row(name, first[name], latest[name]) for name in names if name in first]
            silent = tuple(name for name in names if name not in first)
            return StorageDocument(nodes=tuple(rows), silent=silent)
    raise WaitTimeoutError(
        f"`{command.name}` did not finish on {summarize_list(unfinished())} within {timeout_s:g}s",
        hint="run the command again with a longer timeout",
    )


def _row(name: str, before: StorageProgress, after: StorageProgress) -> NodeStorage:
    return NodeStorage(
        node=name,
        memtable_keys_before=before.storage.memtable_keys,
        memtable_keys=after.storage.memtable_keys,
        sstables_before=before.storage.sstables,
        sstables=after.storage.sstables,
        sstable_bytes_before=before.storage.sstable_bytes,
        sstable_bytes=after.storage.sstable_bytes,
        discarded_records=max(
            0, after.storage.discarded_records - before.storage.discarded_records
        ),
        set_aside_records=max(
            0, after.storage.set_aside_records - before.storage.set_aside_records
        ),
    )
