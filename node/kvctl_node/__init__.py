"""A kvctl storage node: a pure protocol core, a storage engine, and the runtime around them.

Every key hashes to a token range (a `partition` in the code) that is replicated on N nodes. A put
waits for W of them, and a get for R. The numbered traces below list the modules in the order in
which they run.

**One put**, from the client's request to the response:

    the request arrives
       1 runtime/event_loop                          runs a turn: receive, handle, COMMIT, send
       2 runtime/transport/zmq_transport             reads the authenticated sockets
       3 protocol/codec                              decodes the frame into requests
       4 core/node                                   dispatches each request to its handler
    the node picks the replicas
       5 coordinator/routing                         coordinates or forwards the request
       6 coordinator/validation                      validates it and applies backpressure
       7 coordinator/replica_plan                    selects up to N reachable nodes for the key
    the coordinator writes locally
       8 coordinator/put                             drives the put until the last acknowledgment
       9 replication/replica/local_replica           adds the new version to the local record
      10 causality/dvvset                            `put_version` decides which siblings remain
      11 storage/engine                              buffers the record; nothing is durable yet
    the coordinator replicates the write
      12 coordinator/fanout                          addresses replicas and stores any hints
      13 storage/commit_log                          COMMIT: one transaction for the entire turn
      14 core/early_writes                           sends each `ReplicaPut` before the sync
    each replica handles the write in a turn of its own
      15 replication/replica/peer_request_handlers   `on_replica_put` merges and acknowledges
    the acknowledgments arrive
      16 coordinator/in_flight                       matches each acknowledgment to its request
      17 coordinator/quorum                          counts acknowledgments until it has W
      18 coordinator/put_responses                   builds the response or the error

Puts that arrive in one frame and go to the same replicas share steps 8 to 18 in
`coordinator/put_batch`, which sends each replica one message for all of them. A put leaves its
batch for `coordinator/put` if it needs a reply or a further round of its own.

**A primary is unreachable** (hinted handoff). In sloppy mode, the default, the next non-primary
node clockwise acts as a fallback for that primary. The fallback stores the record with a hint
that names the primary. When the primary responds to a probe again,
`replication/handoff/hinted_handoff` sends it the record, and the acknowledgment removes the hint.
Once no hints remain and W primaries hold the record, the fallback drops it
(`replication/handoff/stray_cleanup`).

If no fallback is available, as in a three-node cluster, or if a primary does not acknowledge, the
coordinator adds the hint to its own record. Unlike a fallback's hint, this one can expire.
Anti-entropy or read repair then delivers the write instead.

**A lost or restored disk**: a node starts with an empty disk, or from a backup of its directory.

       1 storage/disk/commit_marker                  checks that this is the disk it stopped with
       2 membership/identity                         renews a stale or empty disk's UUID and actor
       3 consensus/topology_agreement                waits for the topology if the members changed
       4 replication/bootstrap/stale_disk_check      drops a stale disk's keys that peers reaped
       5 replication/bootstrap/streaming_tracker     excludes ranges from read quorums until step 9
       6 replication/anti_entropy/scheduler          runs an exchange with each replica in turn
       7 replication/anti_entropy/exchange           descends the Merkle tree to the differing keys
       8 replication/anti_entropy/responder          replies on the peer; both merge what they lack
       9 replication/bootstrap/streaming_tracker     marks ranges caught up after enough exchanges

Until step 4 ends, the node serves no data and ignores probes (`core/admission_control`), so its
peers store hints for it. After that it accepts writes, but its ranges are **rebuilding** and do not
count toward R until they have **caught up**. By default, catching up requires an exchange with both
other replicas.

A file system snapshot can pass the check in step 1. It is then detected by the generation that
kvctl has recorded, or by a peer's gossip. If only an SSTable is corrupt,
`replication/bootstrap/sstable_quarantine` marks the affected ranges for rebuilding, and steps 5 to
9 follow.

**Words used in this package**

* The **primary replicas** of a key (`owners` in the code) are the N nodes in the **replica set** of
  its token range. A range that is moving has two replica sets, the old and the new.
* A **fallback** is any other node that takes the place of an unreachable primary.
* A **dot** identifies a write by an **actor**, such as `n1#3`, and a counter. A node switches to a
  new actor whenever it may have lost its counters.
* To **reap** a deleted key is to garbage-collect its tombstone, after a grace period and with the
  consent of all members.
* A **probe** is a `Ping` message.
* In an anti-entropy **exchange**, two replicas compare Merkle trees to find the keys that differ.
* A **turn** is one iteration of the event loop.
* **HOT PATH** in a docstring marks code that runs for every request or record, where even one more
  function call is measurable.

**Layout**

* `core`: the node as a pure state machine, and the wiring of its components.
* `coordinator`: coordination of client requests. `coordinator/linearizable/proposer` runs the Paxos
  rounds that replace the steps above for linearizable keys.
* `replication`: the local replica, hinted handoff, anti-entropy, bootstrap and tombstone GC.
* `causality`: causal contexts, siblings and idempotency records.
* `membership`: gossip, failure detection and the node's identity.
* `ring`, `topology`, `consensus`: replica placement, topology changes, and Paxos to agree on them.
* `storage`: the storage engine.
* `runtime`: the event loop, sockets and logs.
* `ports`: the interfaces through which the core uses `storage` and `runtime`.
* `protocol`: messages and their encoding.
* `config`: the cluster configuration.
* `server`: process startup and shutdown. `launcher` starts many servers at once.
* `errors`: exceptions, classified by what the caller can conclude from them.
* `advice`: the commands that a hint recommends, which `shell_quoting` makes safe to paste.

The topology can change while a node runs, so all components share one `ActiveRing` and reread its
map in every turn. Events for individual writes are sampled at a few per second
(`runtime/logs/event_log`).

The code that drives a `Node` (`runtime/event_loop`, or a simulation) must, in this order:

1. Pass in the input and the current time. The node has no clock, sockets or randomness of its own.
2. Commit the storage after each turn. Only the messages that `core/early_writes` selects may leave
   between the commit's write and its sync. If either fails, stop permanently and send nothing more.
3. Send the rest of the outbox.

Imports between subpackages only go downward, and nothing in this package imports `kvctl`. Only
`runtime`, `storage`, `server` and `launcher` perform I/O or read the clock, except for the modules
of `config` that access files for the server and the CLI, such as `config/loader`. The core does not
import those. Tests enforce this.
"""

VERSION = __version__ = "0.24.0"


def is_later(version: str) -> bool:
    """Return whether `version` is newer than this release, or False if it is malformed."""
    return _parse_version(version) > _parse_version(VERSION)


def _parse_version(version: str) -> tuple[int, ...]:
    parts = version.strip().split(".")
    is_valid = all(part.isdecimal() and len(part) <= 20 for part in parts)
    return tuple(int(part) for part in parts) if is_valid else ()
