"""Partitions of which this node may lack acknowledged writes, and when they are whole again.

There are four reasons:

* **The disk is another one**: it was wiped, or is an old copy. Then all owned partitions fill. This
  is durable: a node that is killed meanwhile goes on with it.
* **A damaged table was given up** (`quarantine`), with records of these partitions.
* **A change of owners** gives the partition to this node. It receives all writes from the moment
  its map says so. An owner that answers a comparison uses the same map, and refuses writes of any
  older map: nothing can reach that owner later that the comparison missed.
* **A damaged record was replaced** (`replica/doubted_copies`). Then only its key is in doubt, not
  the partition around it.

A loss concerns what the node gains as well as what it owns: once it has said that it is whole,
reads may go over to it at any moment.

A partition is whole when this node was compared with enough of its owners since the last reason to
fill anything. What an owner itself may lack is told at the end of the comparison, partition by
partition: damage comes to light while keys are listed. Owners are compared one after the other;
otherwise each would send the same copies.

**When it is enough** (`is_enough`). An acknowledged write is on W of the N disks of its owners, and
fewer than W are lost between two comparisons. So any N - W + 1 owners that lack nothing include one
that has it. In the same way any R of them include one that has what a read returned after it had
repaired others: that read had made sure of N - R + 1. All owners together, those whose disks never
return left out, know everything that can be known. With several data centers as much has to hold of
this node's own center, for writes that only had to reach a majority there. A node that replaces an
owner need only be compared with that one.

Those who stay are compared as well where a row becomes thinner
(`ownership.topology.placement.is_thinner`). They are authoritative all the while.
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
    """Which partitions are not whole, and what it takes to change that."""

    def __init__(
        self, ring: RingInForce, quorum: QuorumDefaults, replica: Replica, outbox: Outbox
    ) -> None:
        self._ring = ring
        self._quorum = quorum
        self._replica = replica
        self._outbox = outbox
        self._storage = replica.storage
        self._has_map_in_force = False
        """Until a map takes force, the node may own or gain more than the map on its disk says."""
        self._since = 0
        """Comparisons up to this number prove nothing any more. They are numbered in the order in
        which they began."""
        self._met: dict[str, frozenset[int]] = {}
        """Who was compared with since → partitions for which it could not vouch in any of these
        comparisons."""
        self._tries: Counter[str] = Counter()
        """How often each was chosen since then."""
        self.moving: set[int] = set()
        """Partitions that this node has to be compared in before reads switch to their new
        owners."""
        self.loss = (self._storage.metadata(REBUILDING) or b"").decode()
        """What was lost, in words; "" while nothing is to be rebuilt."""
        self._lost: frozenset[int] | None = None
        """The partitions that the loss concerns, None for all."""
        kept = self._storage.metadata(REBUILDING_PARTITIONS)
        if self.loss and kept:
            self._lost = frozenset(_decoder.decode(kept))
        if self.loss:
            self._start_to_rebuild()

    # ------------------------------------------------------------ reasons

    def on_tick(self) -> bool:
        """Notice records that were damaged; True if comparisons have to begin now."""
        if self._replica.doubted.overflowed:
            self.rebuild("too many of its records were damaged")
        elif self._replica.doubted.is_news:
            self._replica.doubted.is_news = False
            self.start_over()
        else:
            return False
        return True

    def rebuild(self, loss: str, partitions: Collection[int] | None = None) -> None:
        """From now on nothing here counts in reads, in these partitions or (None) in all.

        Durable with this turn. What was being rebuilt already is so from the beginning.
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
        unproven = self._find_unproven()
        self._outbox.record("rebuild_started", reason=self.loss, partitions=len(unproven))
        self._note_whole()

    def on_first_map(self) -> None:
        """A map has taken force: what concerns nothing in it is no loss."""
        self._has_map_in_force = True
        self._note_whole()

    def on_new_ring(self) -> None:
        """Other partitions are this node's own, or are to be, and other nodes their owners."""
        self.moving = set(self._ring.to_compare)
        self._replica.gaining = set(self._ring.gained)
        if self.moving:
            self._outbox.record("gain_started", partitions=len(self.moving))
        self.start_over()

    def start_over(self) -> None:
        """Whatever was compared before this moment proves nothing."""
        self._forget_compared()
        self._note_whole()

    def _forget_compared(self) -> None:
        self._since = self._outbox.next_id()
        self._met.clear()
        self._tries.clear()

    # ------------------------------------------------------------ comparisons

    @property
    def trigger(self) -> str:
        """For what this node is compared with others now, "" for nothing."""
        if self.loss:
            return "rebuild"
        return "move" if self.moving else "doubt" if self._replica.doubted else ""

    def next_peer(self, reachable: Collection[str]) -> str:
        """The owner to compare with now, "" for nobody: who can tell most of what moves, and those
        of this data center, before others.

        One that never answers, or that cannot vouch for anything, must not keep out the others.
        """
        ring = self._ring
        missing = {
            owner
            for partition in self._replica.partitions_in_doubt() | self.moving
            for owner in set(ring.map.owners[partition]) - self._whole(partition)
        } - {ring.name}
        told = Counter(ring.to_compare[partition] for partition in self.moving)
        near = ring.near(tuple(missing))
        chosen = min(
            missing.intersection(reachable),
            key=lambda one: (self._tries[one], -told[one], one not in near, one),
            default="",
        )
        self._tries[chosen] += 1
        return chosen

    def on_compared(self, peer: str, session: int, unproven: frozenset[int]) -> None:
        """Everything shared with the peer was compared and repaired, but it cannot vouch for the
        partitions in `unproven`."""
        is_late = self._replica.doubted.is_news  # a record was damaged in this very turn
        if self.trigger and session > self._since and not is_late:
            self._met[peer] = self._met.get(peer, unproven) & unproven
            self._note_whole()

    def _whole(self, partition: int) -> set[str]:
        """The owners that were compared with and could vouch for the partition."""
        owners, met = self._ring.map.owners[partition], self._met
        return {one for one in owners if one in met and partition not in met[one]}

    def is_enough(self, partition: int, *, whole: set[str], met: Collection[str]) -> bool:
        """Whether a node that was compared with these owners of a partition lacks nothing of it.

        `whole` are those that are not themselves in doubt about what they hold; `met` are all.
        """
        ring, quorum, owners = self._ring, self._quorum, self._ring.map.owners[partition]
        if ({*owners} - ring.lost - {ring.name}).issubset(met):
            return True
        if len(whole.intersection(owners)) < max(quorum.r, len(owners) - quorum.w + 1):
            return False
        near = {*ring.near(owners)} if ring.centers else set()
        return near - {ring.name} <= whole or len(whole & near) >= majority(len(near))

    def _note_whole(self) -> None:
        """Note what is whole by now."""
        met = sorted(self._met)
        unproven = self.loss and self._find_unproven()
        if not (met or self._has_map_in_force):
            return
        if self.loss and not unproven:
            self._outbox.record("rebuild_finished", compared_with=met)
            self._lost = None
            self._note_loss("")
        if self.moving:
            done = {partition for partition in self.moving if self._may_switch(partition)}
            self.moving -= done
            self._replica.gaining -= done
            if not self.moving:
                self._outbox.record("gain_finished", compared_with=met)
        self._settle_doubts()

    def _settle_doubts(self) -> None:
        """What was compared with enough owners is authoritative again."""
        doubted, partition_of = self._replica.doubted, self._ring.map.partition_of
        settled = [key for key in doubted.keys if not self._may_lack(partition_of(key))]
        if settled:
            doubted.settle(settled)
            self._outbox.record("copies_proven", count=len(settled), doubted=len(doubted))

    def _may_lack(self, partition: int) -> bool:
        """Whether this node owns or gains the partition, and was not compared with enough of its
        owners since the last reason to fill."""
        if partition in self._ring.gained:
            return not self._may_switch(partition)
        if not self._ring.owns(partition):
            return False
        return not self.is_enough(partition, whole=self._whole(partition), met=self._met)

    def _find_unproven(self) -> set[int]:
        """The partitions that the loss still concerns."""
        lost = range(self._ring.map.partitions) if self._lost is None else self._lost
        self._replica.unproven = set(filter(self._may_lack, lost))
        return self._replica.unproven

    def _may_switch(self, partition: int) -> bool:
        """Whether reads of a partition that moves need not wait for this node any more."""
        ring = self._ring
        whole = self._whole(partition)
        if ring.to_compare[partition] in whole:
            return True
        if ring.owns(partition) and partition not in self._replica.unproven:
            whole.add(ring.name)
        return self.is_enough(partition, whole=whole, met=self._met)

    def check_invariants(self) -> None:
        """Assert that unproven partitions exist exactly while rebuilding."""
        assert bool(self.loss) == bool(self._replica.unproven) or not self._has_map_in_force
