"""Size-tiered compaction, which merges adjacent SSTables so that reads check fewer of them.

*Policy*: an SSTable of up to `base_bytes` is in tier 0, and each tier is `fanout` times as large as
the previous one. When at least `fanout` adjacent SSTables are in the same tier, this *run* is
merged into one SSTable, usually in a higher tier. A record is therefore rewritten at most once per
tier. `maintenance` decides when a compaction starts.

Only SSTables that are adjacent in age are merged, and the result takes the run's position in the
age order, so "newest wins" gives the same results before and after. For the same reason, an older
SSTable is never assigned a lower tier than a newer one.

*Merge*: the SSTables of the run are read in lockstep in key order, and the newest version of each
key is streamed to the output, so memory is bounded by a few blocks per SSTable. Removal markers are
discarded if the run includes the oldest SSTable, because nothing older is left for them to hide.

*Rewrite*: a corrupt SSTable is compacted as a run of one. Readable records are kept
(`sstable.scanner`), and each unreadable span is a *hole*. For every key of an older SSTable that
falls into a hole and that the corrupt SSTable may have had, the output gets a removal marker.
Otherwise, overwritten versions and removed keys would reappear. If the key index is unreadable too,
only the Bloom filter can tell, and one in 600 of the other keys is hidden unnecessarily. The hidden
records are therefore copied to `lost+found`. The older SSTables are not modified. The output may
replace the corrupt SSTable only after the node has abandoned the lost data (`maintenance`).
"""

from collections.abc import Iterator, Sequence, Set
from itertools import accumulate, groupby
from operator import itemgetter
from pathlib import Path
from typing import NamedTuple

from kvctl_node.storage.crash_points import OnStep
from kvctl_node.storage.memtable import EntryBatch
from kvctl_node.storage.sstable.bloom_filter import BloomFilter
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.record_codec import DROPPED_PAYLOAD
from kvctl_node.storage.sstable.scanner import TableScanner
from kvctl_node.storage.sstable.writer import SegmentSpan, build_table


class CompactionResult(NamedTuple):
    """The SSTable that a compaction produced, and the run that it replaces."""

    run: Sequence[SSTable]
    table: SSTable
    lost_partitions: frozenset[int]
    """Token ranges in which part of the run was unreadable."""
    lost_records: int
    hidden: Set[bytes]
    """The sort keys of the older SSTables' records that the holes hide."""
    set_aside_records: int = 0
    """Number of hidden records that were copied to `lost+found`."""


def size_tier(file_bytes: int, base_bytes: int, fanout: int) -> int:
    """Return the tier of an SSTable: 0 up to `base_bytes`, 1 up to `fanout` times that, etc."""
    tier, bound = 0, base_bytes
    while file_bytes > bound:
        tier, bound = tier + 1, bound * fanout
    return tier


def choose_run(
    tables: Sequence[SSTable], *, base_bytes: int, fanout: int, backlog_factor: int = 1
) -> Sequence[SSTable]:
    """Return the next run to compact, from the lowest tier that is due, or an empty list.

    `tables` and the result are ordered newest first. Runs of fewer than `backlog_factor * fanout`
    SSTables are skipped.
    """
    sizes = (table.description.file_bytes for table in tables)
    tiers = accumulate((size_tier(size, base_bytes, fanout) for size in sizes), max)
    for _, adjacent in groupby(zip(tiers, tables, strict=True), key=itemgetter(0)):
        run = [table for _, table in adjacent]
        if len(run) >= backlog_factor * fanout:
            return run
    return []


def compact(
    directory: Path,
    run: Sequence[SSTable],
    older_tables: Sequence[SSTable],
    table_id: int,
    bloom_bits_per_key: int,
    on_step: OnStep,
) -> CompactionResult:
    """Merge a run of SSTables, ordered newest first, into a new SSTable.

    For a rewrite, `older_tables` lists the SSTables that are older than the corrupt one. Raises
    `sqlite3.Error` or `OSError`.
    """
    newest, oldest = run[0].description, run[-1].description
    span = SegmentSpan(oldest.first_segment, newest.last_segment, newest.last_sequence)
    bloom = BloomFilter.for_keys(
        sum(table.description.row_count for table in run), bloom_bits_per_key
    )
    scanners = [TableScanner(table) for table in reversed(run)]
    older_scanners = [TableScanner(table) for table in older_tables]
    batches = merge(scanners, older_scanners, keep_markers=oldest.first_segment > 1)
    table = build_table(
        directory, table_id, span, batches, bloom, job_name="compaction", on_step=on_step
    )
    lost = frozenset[int]().union(*(scanner.lost_partitions for scanner in scanners))
    unread = sum(scanner.unread_records for scanner in scanners)
    return CompactionResult(run, table, lost, unread, scanners[0].hidden)


def copy_records(
    directory: Path,
    tables: Sequence[SSTable],
    sort_keys: Set[bytes],
    table_id: int,
    on_step: OnStep,
) -> int:
    """Write the newest records of some keys to an unlisted SSTable, and return their number."""

    def batches() -> Iterator[EntryBatch]:
        scanners = [TableScanner(table) for table in reversed(tables)]
        for batch in merge(scanners, [], keep_markers=False):
            entries = [entry for entry in zip(*batch, strict=True) if entry[0] in sort_keys]
            yield [sort_key for sort_key, _ in entries], [payload for _, payload in entries]

    span, bloom = SegmentSpan(0, 0, 0), BloomFilter.for_keys(len(sort_keys), 8)
    table = build_table(
        directory, table_id, span, batches(), bloom, job_name="compaction", on_step=on_step
    )
    return table.description.row_count


def merge(
    scanners: Sequence[TableScanner], older_scanners: Sequence[TableScanner], *, keep_markers: bool
) -> Iterator[EntryBatch]:
    """Yield batches with the newest version of every key, in key order.

    `scanners` must be ordered oldest first. Keys of `older_scanners` that are hidden by a hole in
    `scanners[0]` get a removal marker.
    """
    while last_keys := [
        scanner.sort_keys[-1] for scanner in (*older_scanners, *scanners) if scanner.read_ahead()
    ]:
        # Every scanner has buffered its entries up to the smallest of the last keys read.
        bound = min(last_keys)
        older_keys = sorted(
            sort_key for scanner in older_scanners for sort_key, _ in scanner.take(bound)
        )
        newest = dict.fromkeys(filter(scanners[0].may_have_lost, older_keys), DROPPED_PAYLOAD)
        scanners[0].hidden.update(newest)
        for scanner in scanners:
            newest.update(scanner.take(bound))
        sort_keys = sorted(newest)
        if not keep_markers:
            sort_keys = [sort_key for sort_key in sort_keys if newest[sort_key] != DROPPED_PAYLOAD]
        yield sort_keys, [newest[sort_key] for sort_key in sort_keys]
