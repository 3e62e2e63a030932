"""The disk beneath the store: whose it is, whether it is the same, whether it has room.

* `directory_lock`: one process at a time uses a data directory.
* `disk_mark`: tells this disk from an older copy of it. `wal_tail`: whether its log lost its end.
* `free_space`: how much room it has.
* `durable_file`: makes a file survive a power loss.
"""
