"""Bulk writes: storing or deleting many records, and repeating the requests that fail.

* `token_sort` sorts a file's records by token. `loader` reads them, `record_queue` orders those
  of each key, and `record_writer` sends and repeats the requests that `record_writes` builds.
  `typed_records` has the rules for counters, sets and linearizable keys.
  `unknown_attempt` finds the requests that a retry has to replace. `store_clock` has the time by
  which a record counts as expired.
* `load_tally` counts the outcomes, with the help of `repeated_keys`. `outage` decides when a load
  gives up.
* `bulk_delete` deletes the keys of a scan. `backpressure` repeats the writes of a load, a restore
  or a deletion that failed because of a flush backlog, if `usable_nodes` has a quorum for them.
"""
