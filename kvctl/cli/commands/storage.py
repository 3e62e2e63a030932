"""`kvctl flush`, `compact` and `salvage`: run a step of the storage engine on demand."""

from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import known_nodes
from kvctl.cli.parameters import Names
from kvctl.cli.registration import command
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.engine.roles import StorageControl
from kvctl.errors import ExitCode
from kvctl.schemas.storage import StorageDocument
from kvctl.terminal.output import Columns, Table
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice

_FLUSH_COLUMNS: Columns = {
    "NODE": "node",
    ">KEYS FLUSHED": "memtable_keys_before",
    ">SSTABLES": "sstables",
    ">BYTES": "sstable_bytes",
}
_COMPACT_COLUMNS: Columns = {
    "NODE": "node",
    ">SSTABLES BEFORE": "sstables_before",
    ">SSTABLES": "sstables",
    ">BYTES BEFORE": "sstable_bytes_before",
    ">BYTES": "sstable_bytes",
}
_SALVAGE_COLUMNS: Columns = {
    "NODE": "node",
    ">RECORDS DISCARDED": "discarded_records",
    ">SSTABLES": "sstables",
    ">BYTES": "sstable_bytes",
}


@command("flush", needs=StorageControl, ignore_broken_pipe=True)
def flush(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "Nodes to flush (default: all).", known_nodes] = (),
) -> ExitCode:
    """Write each node's memtable to a new SSTable.

    Nodes flush automatically when a memtable is full, and writes are durable in the commit log
    before that. The command waits until the flush is complete. If a node does not respond, the
    command skips it and exits with code 1.

    Examples:
      kvctl flush
      kvctl flush n1
    """
    document = StorageControl.of(run.engine).flush(*nodes, timeout_s=run.wait_timeout_s)
    return _show(run, document, _FLUSH_COLUMNS)


@command("compact", needs=StorageControl, ignore_broken_pipe=True)
def compact(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "Nodes to compact (default: all).", known_nodes] = (),
) -> ExitCode:
    """Merge each node's SSTables into one.

    Compaction discards overwritten records. Tombstones and expired values remain until tombstone
    GC removes them. To include recent writes, run `kvctl flush` first. If a node does not respond,
    the command skips it and exits with code 1.

    Examples:
      kvctl compact
      kvctl compact n1
    """
    document = StorageControl.of(run.engine).compact(*nodes, timeout_s=run.wait_timeout_s)
    return _show(run, document, _COMPACT_COLUMNS)


@command("salvage", needs=BuiltinOnly("salvaging corrupt SSTables"), ignore_broken_pipe=True)
def salvage(
    run: Invocation, node: Annotated[str, "NODE", "Node with corrupt files.", known_nodes]
) -> ExitCode:
    """Keep a node's readable records, and set the rest aside.

    If the node cannot start because its store is corrupt, this builds a new store from everything
    that is readable, which needs free space for a copy, and starts the node.

    A running node replaces a corrupt SSTable automatically, unless the replication factor is 1.
    Scans, backups and membership changes then fail until you accept the loss with this command.

    Afterward, `kvctl doctor` shows whether data is missing, and how to get it back.

    Examples:
      kvctl salvage n1
    """
    document = run.builtin().salvage(node, timeout_s=run.wait_timeout_s)
    if count := sum(row.set_aside_records for row in document.nodes):
        run.out.warn(
            f"also moved {pluralize(count, 'older record')} to lost+found, which the discarded "
            "records may have replaced",
            hint=Advice("run {} to get them back", ("recover",)),
        )
    return _show(run, document, _SALVAGE_COLUMNS)


def _show(run: Invocation, document: StorageDocument, columns: Columns) -> ExitCode:
    run.out.action_result(document, Table.from_items(document.nodes, columns), document.nodes)
    if not document.silent:
        return ExitCode.DONE
    run.out.warn(
        f"skipped {', '.join(document.silent)}: no response",
        hint=Advice("run {} to see why", ("status",)),
    )
    return ExitCode.NO
