"""JSON documents for on-demand flushes, compactions, salvages and recoveries."""

from typing import Literal

from kvctl.schemas.base import Document

RecoveryOutcome = Literal["restored", "missing", "conflict", "unverified", "deleted", "unavailable"]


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


class RecoveredKey(Document, kw_only=True):
    """A key in `lost+found` that the cluster lacks, and that was not restored."""

    key: str
    outcome: RecoveryOutcome
    """`missing`: would be restored without `--dry-run`. `conflict`: the key has other writes.
    `unverified`: the key may have been deleted. `deleted`: other replicas reported it as deleted.
    `unavailable`: a request failed."""
    error: str | None
    """Why the key is `unavailable`."""
    saved_totals: tuple[int, ...] = ()
    """For a counter with a `conflict`, its saved total, or one for each copy if they cannot be
    merged. Totals can include the same increments, so never add them up."""
    current_total: int | None = None
    """That counter's total in the cluster. Null if the cluster has no such counter."""


class LostFoundEntry(Document, kw_only=True):
    """A directory in `lost+found`."""

    path: str
    state: Literal["missing", "redundant", "unknown"]
    """Whether the entry holds data that the cluster lacks, holds none, or may hold some. Corrupt
    records are not compared, so `redundant` does not mean that the entry is safe to delete."""


class RecoverDocument(Document, kw_only=True):
    """The output of `kvctl recover`."""

    dry_run: bool
    restored: int
    """Number of keys that were written or deleted."""
    redundant: int
    """Number of keys that the cluster already had, had superseded, or had presumably deleted."""
    keys: tuple[RecoveredKey, ...]
    """The other keys."""
    entries: tuple[LostFoundEntry, ...]
    new_siblings: tuple[str, ...] = ()
    """The restored keys that have siblings because a client wrote them at the same time."""
