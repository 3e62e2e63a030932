"""JSON documents for on-demand flushes, compactions and salvages."""

from __future__ import annotations

from kvctl.schemas.base import Document


class NodeStorage(Document, kw_only=True):
    """A node's memtables and SSTables before and after a flush, compaction or salvage.

    Fields that end in `_before` describe the start of the command, and the others its end.
    """

    node: str
    memtable_keys_before: int | None
    """Number of keys in memtables. Null on Cassandra."""
    memtable_keys: int | None
    """Number of keys in memtables. Null on Cassandra."""
    sstables_before: int
    """Number of SSTables."""
    sstables: int
    """Number of SSTables."""
    sstable_bytes_before: int
    """Total size of the SSTables."""
    sstable_bytes: int
    """Total size of the SSTables."""
    discarded_records: int | None = 0
    """Number of unreadable records that the node discarded during the command. Null after the
    salvage of a node that could not start, where the number is unknown."""
    set_aside_records: int = 0
    """Number of older records moved to `lost+found`, because the discarded ones may have replaced
    them."""


class StorageDocument(Document, kw_only=True):
    """The output of `kvctl flush`, `kvctl compact` and `kvctl salvage`."""

    nodes: tuple[NodeStorage, ...]
    """The nodes that finished the operation."""
    silent: tuple[str, ...]
    """Nodes that did not respond, and were skipped."""
