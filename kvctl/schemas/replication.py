"""JSON documents for hinted handoff and anti-entropy repair.

Hint queues and node pairs are printed exactly as the nodes report them.
"""

from kvctl.schemas.base import Document
from kvctl_node.protocol.admin_messages import ComparisonRow, HintQueueRow


class HintsDocument(Document, kw_only=True):
    """The output of `kvctl hints` and `kvctl handoff`."""

    total: int
    """Total number of pending hints."""
    queues: tuple[HintQueueRow, ...]
    dropped: int
    """Number of hints discarded since the nodes started. Anti-entropy repair delivers those writes
    instead."""
    silent: tuple[str, ...] = ()
    """Nodes that did not respond. Their hints are not included."""


class HintFilesRow(Document, kw_only=True):
    """The pending hints that the Cassandra node `holder` stores for the node `target`."""

    holder: str
    target: str
    count: None = None
    """Always null, because Cassandra counts hint files rather than hints."""
    files: int | None
    """Number of hint files, each of which holds any number of hints. Null if the target is
    unreachable and the node does not report whether it has hints for it."""
    oldest_ms: int | None
    """Age of the oldest file in milliseconds. Null whenever `files` is null."""


class HintFilesDocument(Document, kw_only=True):
    """The output of `kvctl hints` on Cassandra."""

    total: int | None
    """0 if `queues` is empty, and otherwise null, because the number of hints is unknown."""
    queues: tuple[HintFilesRow, ...]
    dropped: None = None
    """Always null, because Cassandra does not report discarded hints over CQL."""
    silent: tuple[str, ...] = ()
    """Nodes that did not respond. Their hints are not included."""


class RangeComparison(ComparisonRow, frozen=True, kw_only=True):
    """The comparison of two Cassandra nodes, which has no key or byte counts."""

    keys_differing: None = None  # type: ignore[assignment]
    """Always null, because Cassandra compares token ranges rather than keys."""
    keys_repaired: None = None  # type: ignore[assignment]
    """Always null."""
    bytes: None = None  # type: ignore[assignment]
    """Always null."""
    full_copy_bytes: None = None  # type: ignore[assignment]
    """Always null."""


class CassandraRepairDocument(Document):
    """The output of `kvctl repair` on Cassandra."""

    pairs: tuple[RangeComparison, ...]
    """The result for each pair of nodes."""


class RepairDocument(Document):
    """The output of `kvctl repair`."""

    pairs: tuple[ComparisonRow, ...]
    """The result for each pair of nodes."""
