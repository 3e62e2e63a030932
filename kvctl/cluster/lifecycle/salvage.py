"""`kvctl salvage` for a node that cannot start. A running node handles the command itself."""

from collections.abc import Sequence

from kvctl.cluster.lifecycle.data_safety import check_permissions
from kvctl.cluster.lifecycle.nodes import record_identity, start_nodes
from kvctl.cluster.processes.readiness import wait_until_ready
from kvctl.cluster.processes.spawn import read_exit_reason
from kvctl.cluster.state.locked_state import LockedState
from kvctl.schemas.storage import NodeStorage, StorageDocument
from kvctl.text.plural import pluralize
from kvctl_node.config.node_layout import TABLES_DIRECTORY, read_exit_record
from kvctl_node.errors import CorruptRecordError, DataFormatError
from kvctl_node.storage.disk.access import translate_os_error
from kvctl_node.storage.lost_found import LostFound
from kvctl_node.storage.salvage import salvage_store


def failed_on_corruption(state: LockedState, selectors: Sequence[str]) -> bool:
    """Return True if every selected node is down because its store was corrupt when it started."""
    names = state.select_nodes(selectors)
    for name in names:
        record = read_exit_record(state.directory.node(name))
        if record is None or record.kind not in (CorruptRecordError.kind, DataFormatError.kind):
            return False
    return not state.processes(names)


def salvage_nodes(
    state: LockedState, selectors: Sequence[str], *, timeout_s: float
) -> StorageDocument:
    """Give each node a new store with its readable records, and start it. Raises `StoreError`."""
    names = state.select_nodes(selectors)
    state.reject_other_releases()
    check_permissions(state, names)
    rows = tuple(_salvage(state, name, timeout_s) for name in names)
    return StorageDocument(nodes=rows, silent=())


def _salvage(state: LockedState, name: str, timeout_s: float) -> NodeStorage:
    path = state.directory.node(name)
    failure = read_exit_reason(state.directory, name).message.replace(f"{path}/", "")
    reason = f"the store was salvaged ({failure})"
    record_identity(state, name)
    try:
        sizes = [table.stat().st_size for table in (path / TABLES_DIRECTORY).glob("*.sqlite")]
        kept = salvage_store(path, state.config, LostFound(state.directory.path), reason)
    except OSError as error:
        raise translate_os_error(error, path) from error
    state.caller.notify(f"kept {pluralize(kept, 'readable record')} on {name}")
    start_nodes(state, [name])
    # Its peers may be corrupt too, so this waits only for the node itself.
    snapshots = wait_until_ready(
        state.directory, state.config, state.processes([name]), [name], timeout_s=timeout_s
    )
    state.record_snapshots(snapshots)
    after = snapshots[name].storage
    return NodeStorage(
        node=name,
        memtable_keys_before=0,
        memtable_keys=after.memtable_keys,
        sstables_before=len(sizes),
        sstables=after.sstables,
        sstable_bytes_before=sum(sizes),
        sstable_bytes=after.sstable_bytes,
        discarded_records=None,
    )
