"""Replication: storing records, delivering missed writes, and repairing replicas.

* `replica`: the node's local records, and the requests that it serves for other nodes.
* `handoff`: hinted handoff, and cleanup of records that belong on other nodes.
* `anti_entropy`: Merkle tree exchanges between two replicas.
* `bootstrap`: streaming of new ranges, and rebuilding after data loss.
* `tombstone_gc`: garbage collection of tombstones.
* `clock_gc`: garbage collection of vector clock entries.
* `slow_motion`: pacing that makes a recovery slow enough to watch.
* `coroutine_task`: generator-based tasks that span several turns.

**How records are replicated.** The receiver merges a record into its own (`replica.local_replica`)
and responds once the result is durable. Merging is idempotent, so a lost message can simply be
resent. A record that arrives after its deadline is not merged, because its key may have been
deleted and reaped in the meantime. The response means something different to each sender:

* A put sends `ReplicaPut`, and the response counts toward W. For an overwrite, the response also
  reports other versions.
* Read repair also sends `ReplicaPut`, but only a blocking read repair waits for the response.
* Hinted handoff sends `HandoffPut`. The response confirms that the target has the record, so the
  hint is removed.
* The cleanup of stray records sends `HomeCopies`. Once W replicas have confirmed that they have the
  record, the sender drops it.
* Anti-entropy sends `RepairKeys`. The response carries the versions that the sender lacks, and the
  sender merges them.

Puts can also be batched in one message, or relayed to another data center. A bootstrapping or
rebuilding node receives small records together with the key listing (`MerkleKeysReply`).
"""
