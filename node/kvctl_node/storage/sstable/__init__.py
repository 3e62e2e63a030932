"""SSTables: immutable, sorted files of records.

* `reader`, `writer`: look up keys in an SSTable, and create one.
* `scanner`: reads an entire SSTable, even a corrupt one, for compaction.
* `intact_blocks`: finds the readable blocks of a corrupt SSTable.
* `block`: the rows of an SSTable, and the sort keys that order them.
* `record_codec`: the encoding of records and removal markers.
* `bloom_filter`: rules out SSTables that do not contain a key.
* `key_index`: finds the token ranges in which an SSTable has keys with a prefix.
* `manifest`, `table_set`: the list of live SSTables, on disk and in memory.
* `row_cache`: caches the results of recent lookups.
"""
