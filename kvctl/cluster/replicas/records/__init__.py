"""Records between files and a cluster.

* `record_lines`: a record as a line. `read_ahead` is the order in which a file is loaded.
* `loading`: `Loader` submits records and counts what becomes of them.
* `backups`: all records in a directory, and back.
"""
