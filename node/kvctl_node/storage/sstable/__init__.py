"""SSTables: immutable, sorted files of records.

* `sstable`, `sstable_writer`, `block`: reading one, writing one, and the rows it is made of.
* `record_codec`: the bytes of a record in a block, and the marker of a removed one.
* `bloom_filter`: which tables certainly do not hold a key.
* `key_index`: in which partitions a table has keys with a prefix.
* `manifest`, `table_set`: which tables make up the store; on disk, and in memory.
* `answer_cache`: what tables answered lately.
* `table_reader`: reads a whole table, sound or not, for a merge.
* `memtable`: the newest writes, in memory, before they are a table.
"""
