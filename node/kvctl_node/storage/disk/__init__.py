"""Disk-level support for the storage engine: locking, stale-disk detection and durability.

* `access`: checks permissions, and names the remedy.
* `directory_lock`: limits a data directory to one process.
* `commit_marker`: detects a disk that is older than the one the node stopped with.
* `wal_tail`: detects a write-ahead log that lost its tail, and reads past the corruption.
* `leftover_wal`: detects a write-ahead log that outlived its database.
* `first_page`: makes a readable copy of a file with a corrupt header or schema.
* `free_space`: reports free disk space.
* `sqlite_uri`: builds the URI that opens a file read-only.
* `durable_file`: file and directory operations that survive a power failure.
"""
