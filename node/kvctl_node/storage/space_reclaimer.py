"""Releasing the disk space of dropped records.

Dropping a record only writes a removal marker. The record and its marker stay on disk until a
compaction merges both with the oldest SSTable, which size-tiered compaction may never do. The
reclaimer therefore estimates the size of the dropped records. Once they make up `GARBAGE_SHARE` of
the store, it does what `kvctl flush` and `kvctl compact` would do:

    flush the memtable ──▶ merge all SSTables ──▶ shrink `data.sqlite`, if no more is due

The share bounds the write amplification: releasing one byte rewrites at most three. The estimate is
kept in the metadata, so the work resumes after a restart. It affects only when files are rewritten.
"""

import time
from collections.abc import Callable

from kvctl_node.ports import Record
from kvctl_node.storage.maintenance import Maintenance
from kvctl_node.storage.metadata import Metadata
from kvctl_node.storage.sstable.table_set import TableSet

GARBAGE_KEY = "storage.garbage"
"""Metadata key for the estimate, in units of `GARBAGE_BYTES_MIN`."""
GARBAGE_SHARE = 0.25
GARBAGE_BYTES_MIN = 256 * 1024
RECORD_OVERHEAD_BYTES = 40
"""The approximate size on disk of a record's digest, actor and framing."""
PAUSE_S = 10.0
"""The minimum time between two reclaims, so that a small store is not rewritten continuously."""


class SpaceReclaimer:
    """The trigger for a flush and a full compaction after many records were dropped."""

    def __init__(
        self,
        tables: TableSet,
        maintenance: Maintenance,
        metadata: Metadata,
        spare_bytes: Callable[[], int],
    ) -> None:
        """Load the estimate. `spare_bytes` returns the free disk space above the reserve."""
        self._tables = tables
        self._maintenance = maintenance
        self._metadata = metadata
        self._spare_bytes = spare_bytes
        self._saved_units = int(metadata.get(GARBAGE_KEY) or b"0")
        self._garbage_bytes = self._saved_units * GARBAGE_BYTES_MIN
        self._through_segment = 0
        """The last commit log segment that the current reclaim covers, or 0 if there is none."""
        self._covered_bytes = 0
        """The part of the estimate that the current reclaim releases."""
        self._next_s = 0.0
        self._should_shrink = False

    def on_drop(self, key: bytes, record: Record) -> None:
        """Add a dropped record to the estimate."""
        size = len(key) + len(record.content) + len(record.recent)
        self._garbage_bytes += size + RECORD_OVERHEAD_BYTES

    def poll(self, last_segment: int, log_bytes: int) -> int:
        """Start or continue a reclaim, and return the segment to flush through, or 0.

        The arguments are the last written segment and the unflushed size of the commit log. Call
        this between turns, before the maintenance slice.
        """
        if self._through_segment:
            self._continue()
        elif self._is_due(log_bytes):
            self._through_segment = last_segment
            self._covered_bytes = self._garbage_bytes
        elif self._should_shrink and time.monotonic() >= self._next_s:
            self._should_shrink = not self._maintenance.shrink_database()
        if (units := self._garbage_bytes // GARBAGE_BYTES_MIN) != self._saved_units:
            self._saved_units = units
            self._metadata.set(GARBAGE_KEY, str(units).encode())
        return self._through_segment

    def _is_due(self, log_bytes: int) -> bool:
        if self._garbage_bytes < GARBAGE_BYTES_MIN or time.monotonic() < self._next_s:
            return False
        stored_bytes = self._tables.file_bytes + log_bytes
        return self._garbage_bytes >= GARBAGE_SHARE * stored_bytes and self._can_merge()

    def _can_merge(self) -> bool:
        """Return whether a full compaction can succeed. One that cannot would block the others."""
        tables = self._tables
        return not tables.quarantined_tables() and self._spare_bytes() >= tables.file_bytes

    def _continue(self) -> None:
        through = self._through_segment
        if self._tables.flushed_position[0] < through:
            return
        if self._maintenance.is_merged(through):
            self._garbage_bytes -= self._covered_bytes
            self._should_shrink = True
        elif self._maintenance.is_merging:
            return
        elif self._can_merge():
            self._maintenance.request_compaction(through)
            return
        self._through_segment, self._next_s = 0, time.monotonic() + PAUSE_S
