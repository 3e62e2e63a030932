"""The local replica: a node's own records, and the requests that it serves for other nodes.

* `local_replica`: reads a record, merges into it, and mints new versions.
* `authority`: decides whether this replica may answer for a key.
* `overwrite_fixups`: gives a version a second dot, or retracts it.
* `peer_request_handlers`: handles requests from the coordinators on other nodes.
* `acceptor`: votes in the Paxos rounds of linearizable keys. `promises` holds its promises, and
  `voting_rights` suspends its votes after a data loss.
* `record_iterator`: iterates over all local records, skipping corrupt data.
* `range_scan`: reads one page of local records for a client scan.
* `bulk_insert`: the batched fast path for new keys.
* `conflicts`: tracks the keys that have siblings, with counts per replica set.
* `fully_replicated_records`: tracks the records that all N primaries hold, whose idempotency
  records can be evicted.
* `trim_policy`: decides when an idempotency log is trimmed, and what remains of it.
* `long_clocks`: tracks the vector clocks that exceed their limit, and what they may drop.
* `merkle_tree`: the incrementally updated hashes of all local records.
* `unverified_keys`: the keys whose record replaced a corrupt one and is not authoritative yet.
* `gc_marks`: the durable watermarks and consent marks of tombstone GC and clock GC.
* `range_losses`: the partitions that have been lost on all replicas at some time.
* `backdating`: detects writes that are dated before a watermark.
"""
