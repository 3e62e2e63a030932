"""Bootstrap and rebuild tracking: which partitions need streaming, and when they are done.

A node may lack acknowledged writes for four reasons:

* **The disk was wiped or restored from a backup.** All of the node's partitions are rebuilt. This
  state is durable, so a rebuild resumes after a crash.
* **A corrupt SSTable was discarded** (see `quarantine`). The partitions that had records in it are
  rebuilt.
* **A membership change assigns the partition to this node** (bootstrap). The node receives all
  writes from the moment its topology says so. A streaming source uses the same topology and rejects
  writes from older ones, so no write can reach the source later and be missed.
* **A corrupt record was replaced** (see `replica.unverified_keys`). Only that key is unverified,
  not its partition.

Data loss affects pending ranges as well as owned ones, because reads can switch to this node at any
time after it has reported that it is caught up.

Streaming uses anti-entropy exchanges, with one replica at a time so that the same records are not
sent repeatedly. A partition has caught up once this node has completed exchanges with enough of its
replicas since the last event that required streaming. A source reports the partitions for which it
is not authoritative at the end of the exchange, because listing keys can reveal corruption.

**How many sources are enough** (`has_enough_sources`). An acknowledged write is on W of the N
replicas, and fewer than W disks are lost between two repairs. Any N - W + 1 authoritative replicas
therefore include one that has the write. Similarly, any R of them include one that has the result
of a blocking read repair, which ensured N - R + 1 copies. Failing that, all replicas that are not
permanently lost together hold everything that can be recovered.

With several data centers, the same must hold within this node's data center, to cover writes that
needed only a local majority. A node that replaces a specific replica needs to stream only from that
replica.

Replicas that stay must also catch up in some changes, such as when a replica set shrinks
(`topology.placement.needs_full_catch_up`). They remain authoritative throughout.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

import msgspec

from kvctl_node.config.data_centers import majority
from kvctl_node.membership.identity import REBUILDING, REBUILDING_PARTITIONS
from kvctl_node.ports.outbox import Outbox
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.topology.active import QuorumDefaults, RingInForce

_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(list[int])


class Filling:
    """The partitions that this node must bootstrap or rebuild, and its streaming progress."""

    def __init__(
        self, ring: RingInForce, quorum: QuorumDefaults, replica: Replica, outbox: Outbox
    ) -> None:
        self._ring = ring
        self._quorum = quorum
        self._replica = replica
        self._outbox = outbox
        self._storage = replica.storage
        self._has_map_in_force = False
        """Until a topology is active, the node may own or gain more than its stored one shows."""
        self._since = 0
        """Exchanges up to this ID no longer count. IDs are assigned in start order."""
        self._met: dict[str, frozenset[int]] = {}
        """The peers with a completed exchange since the last reset.

        Each maps to the partitions for which it was not authoritative in any of those exchanges.
        """
        self._tries: Counter[str] = Counter()
        """How often each peer has been chosen as a source since the last reset."""
        self.moving: set[int] = set()
        """The partitions that this node must stream before reads switch to the new replicas."""
        self.loss = (self._storage.metadata(REBUILDING) or b"").decode()
        """A description of the data loss, or "" if no rebuild is in progress."""
        self._lost: frozenset[int] | None = None
        """The partitions affected by the data loss, or None for all."""
        stored = self._storage.metadata(REBUILDING_PARTITIONS)
        if self.loss and stored:
            self._lost = frozenset(_decoder.decode(stored))
        if self.loss:
            self._start_to_rebuild()

    # ------------------------------------------------------------ triggers

    def on_tick(self) -> bool:
        """React to newly found corrupt records. Return True if streaming must start now."""
        if self._replica.doubted.overflowed:
            self.rebuild("too many of its records were damaged")
        elif self._replica.doubted.is_news:
            self._replica.doubted.is_news = False
            self.start_over()
        else:
            return False
        return True

    def rebuild(self, loss: str, partitions: Collection[int] | None = None) -> None:
        """Start rebuilding `partitions` (None for all), which stop counting toward reads.

        The change is durable with this turn. Any rebuild in progress restarts from the beginning.
        """
        if partitions is None or (self.loss and self._lost is None):
            self._lost = None
            self._replica.doubted.clear()
        else:
            self._lost = frozenset(partitions).union(self._replica.unproven)
        self._note_loss(loss)
        self._start_to_rebuild()

    def _note_loss(self, loss: str) -> None:
        self.loss = loss
        lost = _encode(sorted(self._lost)) if loss and self._lost is not None else b""
        self._storage.set_metadata(REBUILDING, loss.encode())
        self._storage.set_metadata(REBUILDING_PARTITIONS, lost)

    def _start_to_rebuild(self) -> None:
        self._forget_compared()
        remaining = self._find_unproven()
        self._outbox.record("rebuild_started", reason=self.loss, partitions=len(remaining))
        self._note_whole()

    def on_first_map(self) -> None:
        """Handle the first active topology, ending a rebuild that affects none of its ranges."""
        self._has_map_in_force = True
        self._note_whole()

    def on_new_ring(self) -> None:
        """Start bootstrapping the ranges that the new ring assigns, and reset all progress."""
        self.moving = set(self._ring.to_compare)
        self._replica.gaining = set(self._ring.gained)
        if self.moving:
            self._outbox.record("gain_started", partitions=len(self.moving))
        self.start_over()

    def start_over(self) -> None:
        """Discard streaming progress, so that earlier exchanges no longer count."""
        self._forget_compared()
        self._note_whole()

    def _forget_compared(self) -> None:
        self._since = self._outbox.next_id()
        self._met.clear()
        self._tries.clear()

    # ------------------------------------------------------------ streaming

    @property
    def trigger(self) -> str:
        """The reason for streaming: `rebuild`, `move`, `doubt`, or "" if none is needed."""
        if self.loss:
            return "rebuild"
        return "move" if self.moving else "doubt" if self._replica.doubted else ""

    def next_peer(self, reachable: Collection[str]) -> str:
        """Return the replica to stream from next, or "" if there is none.

        The least-tried replica goes first, so that an unresponsive or non-authoritative one cannot
        starve the others. Ties go to the source of the most moving partitions, and then to the
        local data center.
        """
        ring = self._ring
        candidates = {
            owner
            for partition in self._replica.partitions_in_doubt() | self.moving
            for owner in set(ring.map.owners[partition]) - self._whole(partition)
        } - {ring.name}
        partition_counts = Counter(ring.to_compare[partition] for partition in self.moving)
        local = ring.near(tuple(candidates))
        chosen = min(
            candidates.intersection(reachable),
            key=lambda peer: (self._tries[peer], -partition_counts[peer], peer not in local, peer),
            default="",
        )
        self._tries[chosen] += 1
        return chosen

    def on_compared(self, peer: str, session: int, unproven: frozenset[int]) -> None:
        """Record a completed repair with `peer`, which is not authoritative for `unverified`."""
        is_late = self._replica.doubted.is_news  # a corrupt record was found in this turn
        if self.trigger and session > self._since and not is_late:
            self._met[peer] = self._met.get(peer, unproven) & unproven
            self._note_whole()

    def _whole(self, partition: int) -> set[str]:
        """Return the partition's replicas that completed an exchange while authoritative for it."""
        owners, sources = self._ring.map.owners[partition], self._met
        return {owner for owner in owners if owner in sources and partition not in sources[owner]}

    def is_enough(self, partition: int, *, whole: set[str], met: Collection[str]) -> bool:
        """Return whether streaming from these replicas recovers all of a partition's data.

        `sources` holds all the replicas, and `authoritative` those that are not missing data
        themselves.
        """
        ring, quorum, owners = self._ring, self._quorum, self._ring.map.owners[partition]
        if ({*owners} - ring.lost - {ring.name}).issubset(met):
            return True
        if len(whole.intersection(owners)) < max(quorum.r, len(owners) - quorum.w + 1):
            return False
        local = {*ring.near(owners)} if ring.centers else set()
        return local - {ring.name} <= whole or len(whole & local) >= majority(len(local))

    def _note_whole(self) -> None:
        """Mark the partitions and keys that have caught up."""
        sources = sorted(self._met)
        remaining = self.loss and self._find_unproven()
        if not (sources or self._has_map_in_force):
            return
        if self.loss and not remaining:
            self._outbox.record("rebuild_finished", compared_with=sources)
            self._lost = None
            self._note_loss("")
        if self.moving:
            done = {partition for partition in self.moving if self._may_switch(partition)}
            self.moving -= done
            self._replica.gaining -= done
            if not self.moving:
                self._outbox.record("gain_finished", compared_with=sources)
        self._settle_doubts()

    def _settle_doubts(self) -> None:
        """Make unverified keys authoritative once enough replicas have been consulted."""
        unverified, partition_of = self._replica.doubted, self._ring.map.partition_of
        verified = [key for key in unverified.keys if not self._may_lack(partition_of(key))]
        if verified:
            unverified.settle(verified)
            self._outbox.record("copies_proven", count=len(verified), doubted=len(unverified))

    def _may_lack(self, partition: int) -> bool:
        """Return whether this node owns or gains the partition and has not caught up on it."""
        if partition in self._ring.gained:
            return not self._may_switch(partition)
        if not self._ring.owns(partition):
            return False
        return not self.is_enough(partition, whole=self._whole(partition), met=self._met)

    def _find_unproven(self) -> set[int]:
        """Recompute and return the partitions that still need to be rebuilt."""
        lost = range(self._ring.map.partitions) if self._lost is None else self._lost
        self._replica.unproven = set(filter(self._may_lack, lost))
        return self._replica.unproven

    def _may_switch(self, partition: int) -> bool:
        """Return whether this node has caught up on a moving partition, so reads can switch."""
        ring = self._ring
        authoritative = self._whole(partition)
        if ring.to_compare[partition] in authoritative:
            return True
        if ring.owns(partition) and partition not in self._replica.unproven:
            authoritative.add(ring.name)
        return self.is_enough(partition, whole=authoritative, met=self._met)

    def check_invariants(self) -> None:
        """Assert that partitions are marked for rebuild exactly while a rebuild is in progress."""
        assert bool(self.loss) == bool(self._replica.unproven) or not self._has_map_in_force
