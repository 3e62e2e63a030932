"""The storage engine: where a node keeps its copies of records, on SQLite.

**A write**, `put(partition, key, record)`:

1. goes into the `memtable`, where reads see it at once, and onto the turn's list in the
   `commit_log`;
2. `commit`, at the end of the turn, inserts the list as one row of the log, in one transaction of
   the `database` (`data.sqlite`), and notes its number in the `disk_mark`. Now it is durable and
   may be acknowledged;
3. when the memtable is full it is frozen together with its segment of the log. A thread in the
   `background` writes it in key order, a `block` of records at a time, into a new `sstable` (by
   `sstable_writer`);
4. the `table_set` installs the table: one transaction adds it to the `manifest`, with its
   `bloom_filter`; then `housekeeping` lets the memtable go, and deletes its segment of the log in
   slices;
5. `compaction` merges tables of similar size, newest version first.

**A read**, `get(partition, key)`, asks in order of age: memtable, frozen memtables, then the
`table_set`: recent answers (`answer_cache`), then the tables, newest first, where Bloom filters say
which of them need not be opened; else not found. `scan` merges all of them. For a prefix, the
`key_index` of each table says in which partitions to look.

`may_hold` tells which of many keys are certainly new, without opening a table. Those go in together
(`put_new`).

**A hint** is a note in the record of its key; `hint_queues` have the keys of each target in order.

    data.sqlite    commit log, manifest with Bloom filters, metadata, the names of the keys that
                   have hints or siblings: one connection, on the loop's thread
    sstables/      NNNNNNNN.sqlite, immutable, made and removed by background threads
    lock           held while a process uses the directory
    disk.mark      the last turn committed: tells this disk from an older one (`disk_mark`)

**Damage** is never mistaken for absence. Every log batch, block, record, filter and manifest entry
carries a checksum, and a missing block is noticed by the one before it (`block`). A damaged table
goes to quarantine: it stays listed, `stats` reports it, and reads that need it raise
`CorruptRecordError`. That ends when the node gives the table up, to rebuild its keys. Then it is
written anew: what can still be read of it is kept (`table_reader`), and what cannot is a hole,
which hides what lies beneath it (`compaction`).

**A disk that is not the one that stopped here** is known at the start: a copy that was put back, or
a commit log whose tail is gone (`disk`). The node then rebuilds what it holds.

**What it costs**, per record of 250 bytes, on one core: 2.6 µs to flush it, without its key index
(8 with a row per record); 0.7 µs for a get from the answer cache, 9 µs from a table, 1 µs for a key
that is nowhere. A store of a million records takes some 80 MB of memory beside the interpreter's,
with the defaults.

**Also here**: `formats` opens what earlier versions wrote, `past_identity` reads what a stopped
node was, and `crash_points` names every step at which tests end the process.

**Why `sqlite3` and not `sqlitedict`**: node data needs one transaction per turn, a choice of
durability and keys in order. Measured per row, sqlitedict costs 26.9 µs to write and 45.8 µs to
read against 13.9 µs and 4.3 µs here, and by default it pickles and turns synchronous writes off. It
keeps kvctl's own run state instead, where none of this matters.

The engine is `engine.SqliteStorageEngine`; its contract is `kvctl_node.ports.StorageEngine`.
"""
