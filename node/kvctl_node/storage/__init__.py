"""The node's storage engine: a log-structured merge tree built on SQLite.

Records are ordered by `(partition, key)`, where `partition` is the number of the key's token range.
The implementation is `engine.SqliteStorageEngine`, and its contract is
`kvctl_node.ports.StorageEngine`.

**Write path**, `put(partition, key, record)`:

1. The record goes into the `memtable`, where reads see it immediately, and into the `commit_log`'s
   list of writes for the current turn (one event loop iteration).
2. At the end of the turn, `commit` inserts that list as one log row, in one transaction of the
   `sqlite_database`, syncs it, and records its sequence number in `disk.commit_marker`. The write
   is then durable and may be acknowledged. `begin_commit` does only the insert, so that a
   coordinator can send its replica writes before the sync.
3. A full memtable is frozen together with its commit log segment. A background thread
   (`background_jobs`) writes it to a new SSTable in key order, one block at a time
   (`sstable.writer`). It pauses between steps while the node has clients (`step_pacer`).
4. `sstable.table_set` installs the SSTable: one transaction adds it and its Bloom filter to the
   manifest. `maintenance` then releases the memtable and deletes its log segment in slices.
5. `compaction` merges SSTables of similar size and keeps the newest version of each key.
   `space_reclaimer` merges all of them once dropped records take up much of the store.

**Read path**: `get(partition, key)` searches from newest to oldest: the active memtable, the frozen
memtables, the row cache, and then the SSTables that their Bloom filters do not rule out. `scan`
merges all memtables and SSTables. For a prefix scan, each SSTable's key index lists the token
ranges to read.

`may_hold` finds out which keys of a batch are definitely new without reading an SSTable, so that
`put_new` can insert them in bulk.

**Hints** are stored in the record of their key. `hint_queues` indexes the hinted keys by target.

**Files**:

    data.sqlite    commit log, manifest with Bloom filters, metadata, and the keys that have
                   hints or siblings; one connection, on the event loop thread
    sstables/      NNNNNNNN.sqlite, immutable, created and deleted by background threads
    lock           held while a process uses the directory
    disk.mark      the last committed turn, used to detect a stale disk (`disk.commit_marker`)
    disk.seal      touched at a clean stop, so that its ctime tells a restore from a power failure

**Corruption** is never mistaken for absence. Every log batch, block, record, Bloom filter and
manifest entry has a checksum, and each block points to its successor, so a missing block is
detected (`sstable.block`). A corrupt SSTable is quarantined: it stays in the manifest, `stats`
reports it, and reads that need it raise `CorruptRecordError`. Quarantine ends when the node
abandons the unreadable data in order to rebuild it from other replicas. The SSTable is then
rewritten: readable records are kept (`sstable.scanner`), and each unreadable span becomes a hole
that hides older versions of its keys (`compaction`).

**A stale disk**, such as a restored backup or a commit log that lost its tail, is detected at
startup (`disk`). The node then rebuilds its data from other replicas.

**Recovery destroys nothing.** `set_aside` moves what it discards to `lost_found`: files as
they are, and records as JSON Lines (`load_format`). `damaged_store` reads what is left in such
files, and `salvage` uses it to build a new store for a node that cannot start.

**Other modules**: `outdated_disks` compares the disks of a copied cluster,
`migrations` upgrades data written by earlier releases, `offline_identity` reads
a stopped node's identity, `offline_check` verifies its checksums, `offline_store` reads its
records, and `crash_points` names the steps at which tests kill the process.

**Why `sqlite3` rather than `sqlitedict`**: node data needs one transaction per turn, configurable
durability and ordered keys. sqlitedict passes every statement to another thread, which is slower,
and by default it pickles values and disables synchronous writes. kvctl uses sqlitedict only for its
own run state, where speed does not matter.
"""
