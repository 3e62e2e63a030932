"""Compaction: neighbouring SSTables become one, so that a read has few of them to ask.

*Policy*: size-tiered. A table of up to `base_bytes` is of tier 0, and each tier is `fanout` times
as large as the one before. All neighbouring tables of one tier, once there are `fanout` of them,
become one table, usually of a higher tier; so a record is rewritten once per tier at most. When
that is done is another matter (`housekeeping`).

Only neighbours in age are merged, because "newest wins" between two tables must keep meaning what
it meant: a merged table stands in the place of its run. For the same reason an older table counts
as at least of the tier of any newer one.

*Merge*: all tables of the run are read in key order, in step, the newest version of each key is
kept, and the result is written as it comes: memory is bounded by a few blocks per table. Removal
markers go when the run includes the oldest table of all: then nothing older is left for them to
hide.

*Salvage*: a damaged table is written anew, as a run of one. What can still be read is kept
(`table_reader`). What cannot is a hole. There the new table gets a removal marker for each key of
the tables beneath, if by its Bloom filter the damaged one may have held it as well: else old
versions would come back, and keys that were removed. One key in six hundred of the others, by
default, is hidden needlessly, and comes back from its replicas. The tables beneath are only read.
The result may take the damaged one's place only once what it lost is given up (`housekeeping`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import accumulate, groupby
from operator import itemgetter
from pathlib import Path
from typing import NamedTuple

from kvctl_node.storage.crash_points import OnStep
from kvctl_node.storage.memtable import Batch
from kvctl_node.storage.sstable.bloom_filter import BloomFilter
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.record_codec import DROPPED_PAYLOAD
from kvctl_node.storage.sstable.scanner import TableReader
from kvctl_node.storage.sstable.writer import Span, build_table


class Merged(NamedTuple):
    """What a merge made of a run of tables."""

    run: Sequence[SSTable]
    table: SSTable
    lost_partitions: frozenset[int]
    """Where something of the run could not be read."""


def tier_of(file_bytes: int, base_bytes: int, fanout: int) -> int:
    """0 up to `base_bytes`, 1 up to `fanout` times that, and so on."""
    tier, bound = 0, base_bytes
    while file_bytes > bound:
        tier, bound = tier + 1, bound * fanout
    return tier


def choose_run(
    tables: Sequence[SSTable], *, base_bytes: int, fanout: int, patience: int = 1
) -> Sequence[SSTable]:
    """The tables to merge next, of the lowest tier that is due; none if there is nothing to do.

    All are newest first. Runs of fewer than `patience` times `fanout` tables are passed over.
    """
    sizes = (table.description.file_bytes for table in tables)
    tiers = accumulate((tier_of(size, base_bytes, fanout) for size in sizes), max)
    for _, neighbours in groupby(zip(tiers, tables, strict=True), key=itemgetter(0)):
        run = [table for _, table in neighbours]
        if len(run) >= patience * fanout:
            return run
    return []


def compact(
    directory: Path,
    run: Sequence[SSTable],
    beneath: Sequence[SSTable],
    table_id: int,
    bloom_bits_per_key: int,
    on_step: OnStep,
) -> Merged:
    """Merge tables, newest first, into a new one. Raises `sqlite3.Error`, `OSError`.

    `beneath`: for a salvage, the older tables.
    """
    newest, oldest = run[0].description, run[-1].description
    span = Span(oldest.first_segment, newest.last_segment, newest.last_sequence)
    bloom = BloomFilter.for_keys(
        sum(table.description.row_count for table in run), bloom_bits_per_key
    )
    readers = [TableReader(table) for table in reversed(run)]
    older = [TableReader(table) for table in beneath]
    batches = merge(readers, older, keep_markers=oldest.first_segment > 1)
    table = build_table(
        directory, table_id, span, batches, bloom, work="compaction", on_step=on_step
    )
    lost = frozenset[int]().union(*(reader.lost_partitions for reader in readers))
    return Merged(run, table, lost)


def merge(
    readers: Sequence[TableReader], beneath: Sequence[TableReader], *, keep_markers: bool
) -> Iterator[Batch]:
    """The newest version of every key, in order. The tables are read oldest first.

    What the holes of the oldest hide of the tables `beneath` it gets a removal marker.
    """
    while unread := [reader.places[-1] for reader in (*beneath, *readers) if reader.read_ahead()]:
        # Up to the least of the last places read, every table's entries are in memory.
        bound = min(unread)
        older = sorted(place for reader in beneath for place, _ in reader.take(bound))
        newest = dict.fromkeys(filter(readers[0].hides, older), DROPPED_PAYLOAD)
        for reader in readers:
            newest.update(reader.take(bound))
        places = sorted(newest)
        if not keep_markers:
            places = [place for place in places if newest[place] != DROPPED_PAYLOAD]
        yield places, [newest[place] for place in places]
