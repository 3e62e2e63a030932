"""One node of the store: a pure protocol core, a storage engine, and a runtime around them.

**One put**, with the files that hand it on. Its key lies in a partition, which N nodes own. W of
them have to store a put, and R to answer a get.

    the client's frame comes in
       1 runtime/event_loop                          a turn: take in, handle, COMMIT, then send
       2 runtime/transport/zmq_transport             the node's sockets, over CURVE
       3 protocol/codec                              a frame is decoded into requests
       4 core/node                                   hands each to the part that understands it
    it finds its nodes
       5 coordinator/routing                         coordinate it here, or forward it? It asks:
       6 coordinator/validation                      is the request sound?
       7 coordinator/replica_plan                    which nodes fill the N slots of the key now?
    it is stored here
       8 coordinator/put                             one put, up to the last acknowledgement
       9 replication/replica/local_replica           mints the new version on the local copy
      10 causality/dvvset                            `put_version`: the rules of versions
      11 storage/engine                              takes the record; nothing is durable yet
    it is sent to the other replicas
      12 coordinator/fanout                          to whom, and who is only left a hint
      13 ports/outbox                                a `ReplicaPut` for each, until all is durable
      14 storage/commit_log                          COMMIT: the whole turn is one transaction
    each replica has a turn of its own
      15 replication/replica/service                 `on_replica_put` merges, and acknowledges
    the acknowledgements come in
      16 coordinator/in_flight                       finds the request of each of them
      17 coordinator/quorum                          counts them, up to W
      18 coordinator/put_responses                   the answer, in words if it is a failure

**An owner that is away**: in sloppy mode, the default, the next node clockwise that is no owner
stands in for it. It stores the copy, and notes in the record for whom it is: a hint. When the owner
answers a probe again, `replication/handoff/hinted_handoff` sends it the copy, and its
acknowledgement removes the hint. With no hint left, and W owners that hold it, the stand-in drops
its copy (`replication/handoff/cleanup`). If nobody can stand in, as among three nodes, or if
an owner does not acknowledge, the coordinator leaves the hint in its own copy. Unlike a stand-in's,
that hint may expire. Then a comparison or a read repair brings the copy.

**A lost or restored disk**: a node starts with an empty disk, or with an old copy of its directory.

       1 storage/disk/commit_marker                  is this the disk that stopped here?
       2 membership/identity                         if not, or if it is empty: a new uuid and actor
       3 consensus/coordinator                       asks who owns what; waits if that ever changed
       4 replication/bootstrap/stale_disk_scrub      an old copy: drop keys that others have reaped
       5 replication/bootstrap/rebuild               a partition counts in no read until step 9
       6 replication/anti_entropy/scheduler          compares with one owner after the other
       7 replication/anti_entropy/exchange           goes down the Merkle tree, to keys that differ
       8 replication/anti_entropy/responder          the owner's half: both merge what they lacked
       9 replication/bootstrap/rebuild               compared with enough owners, it is whole again

Until step 4 ends, the node serves no data and answers no probe (`core/admission`): others leave
hints for it. From then on writes reach it. Its partitions are **filling**, and count in no read,
until they are **whole**; by default that takes both other owners (`Filling.is_enough`). A snapshot
of the file system can pass step 1. Then kvctl's count of starts, or a peer's gossip, gives it away.
If only a table is damaged, `replication/bootstrap/quarantine` gives up its partitions; 5 to 9
follow.

**Words**, seen from one key: its **owners** (or primaries) are the N nodes in the **row** of its
partition; there are two rows while owners change. Each owner has a **slot** to fill. While it is
away, a **fallback**, which is any other node, may **stand in** for it. Whoever holds a copy is a
**replica**. A **dot** names one write: an **actor**, such as `n1#3`, and its count. A node takes a
new actor whenever it may have lost that count. To **reap** a deleted key is to forget its
tombstone, after a grace time and with the consent of all members. A **probe** is a `Ping`. In a
**comparison** two owners find the keys that differ, by trees of hashes (Merkle trees).

**The folders.** `core` is the node as a pure state machine, and builds its parts. `requests`
coordinates what clients ask, and `replication` keeps the copies alike. `causality` has the rules of
versions. `membership` tells who belongs to the cluster and who can be reached, `ownership` who owns
what. `storage` is the disk, `runtime` the loop, the sockets and the logs, and `ports` are the
interfaces to these two. `protocol` has the messages, `config` the cluster's configuration. Beside
them, `node_process` opens, runs and closes a node, and `errors` say what a caller may conclude from
a failure.

Who owns what may change while a node runs: all parts hold the same `RingInForce`, and read its map
anew in every turn. Of the writes, events report only a few a second (`runtime/logs/event_log`).

Duties of whoever runs a `Node` (a process does, `runtime/event_loop`; so does a simulation):

1. hand it what came in together with the time: it has no clock, sockets or randomness of its own;
2. after each turn make the storage durable; if that fails, stop for good and send nothing;
3. then send the outbox.

Imports go downward from folder to folder, and nothing in this package imports `kvctl`. Only
`runtime/`, `storage/` and `node_process` touch a socket, a thread or the clock. Tests hold that.
"""

from __future__ import annotations

from kvctl_node._compat import aliases
from kvctl_node._compat.finder import install_aliases

install_aliases(aliases.MODULES, aliases.NAMES)

VERSION = __version__ = "0.4.0"


def is_later(version: str) -> bool:
    """Whether a version of kvctl is later than this one; not if it is no version."""
    return _numbers(version) > _numbers(VERSION)


def _numbers(version: str) -> tuple[int, ...]:
    parts = version.strip().split(".")
    return tuple(int(part) for part in parts) if all(part.isdecimal() for part in parts) else ()
