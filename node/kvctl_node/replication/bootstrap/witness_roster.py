"""The choice of witnesses for a stale-disk check.

Any member on whose disk a partition is *complete* is a witness for it (`replica.authority`). Its
verdict "obsolete" is valid even if that disk is an old copy too, because the record was already
obsolete when the copy was made. An old copy does not know of later GC rounds, however, so a record
may be kept only in two cases:

* A witness for which the partition is *current* does not report it.
* There is no such witness, every other replica has replied, pending ones included, and no witness
  reports it. An intact disk cannot be told from an old copy, so all must be asked. If there is no
  witness at all, this disk may hold the only remaining records.

The second case needs replies under this node's ring epoch. While reads switch to new replicas, the
old ones may otherwise have given up a partition that this node still expects them to have. If a
replica does not respond, the check waits until it does or is declared lost, since the partition has
no quorum without it anyway.
"""

from typing import NamedTuple

from kvctl_node.protocol.repair_messages import WitnessReply
from kvctl_node.topology.active_ring import ActiveRing


class _Standing(NamedTuple):
    """A member's latest reply, with its partitions as sets."""

    reply: WitnessReply
    complete: frozenset[int]
    current: frozenset[int]


class WitnessRoster:
    """What the other members have reported about themselves during one check."""

    def __init__(self, ring: ActiveRing) -> None:
        self._ring = ring
        self._members: dict[str, _Standing] = {}

    def update(self, name: str, reply: WitnessReply) -> None:
        """Record a member's latest reply."""
        self._members[name] = _Standing(reply, frozenset(reply.complete), frozenset(reply.current))

    def discard(self, name: str) -> None:
        """Stop relying on a member until it replies again."""
        self._members.pop(name, None)

    def reply_of(self, name: str) -> WitnessReply:
        """Return the latest reply of a witness."""
        return self._members[name].reply

    def _has_replied(self, name: str) -> bool:
        """Return whether the member has replied under this node's ring."""
        standing = self._members.get(name)
        return standing is not None and standing.reply.ring_epoch == self._ring.map.epoch

    def witnesses_for(self, partition: int) -> list[str] | None:
        """Return the members to ask about a partition, or None if more replies are needed."""
        for name, standing in self._members.items():
            if partition in standing.current:
                return [name]
        ring = self._ring
        replicas = {*ring.map.owners[partition], *ring.final_replicas[partition]}
        if not all(map(self._has_replied, replicas - ring.lost - {ring.name})):
            return None
        return [name for name, standing in self._members.items() if partition in standing.complete]
