"""For whom a hint is: a node, or all owners of a key in a data center that cannot be reached."""

from __future__ import annotations

import msgspec

from kvctl_node.replication.handoff.hint_queue import CENTER_MARK
from kvctl_node.topology.active import RingInForce


class HintTargets(msgspec.Struct, frozen=True):
    """Who is to get what owners miss, by the ring in force."""

    ring: RingInForce

    def of_owners(self, owners: tuple[str, ...], partition: int) -> tuple[str, ...]:
        """For whom hints are left when these owners of a partition miss a write."""
        centers = self.ring.centers
        if not centers or len(owners) < 2:
            return owners
        near = centers[self.ring.name]
        # Who has left since it was asked is in no center; `owed` knows who owns it now.
        dark = {centers.get(one, near) for one in owners} - {near}
        dark -= {centers[one] for one in self.ring.held[partition] if one not in owners}
        marks = {one: CENTER_MARK + centers[one] for one in owners if centers.get(one) in dark}
        return tuple(dict.fromkeys(marks.get(one, one) for one in owners))

    def owed(self, target: str, partition: int) -> tuple[str, ...]:
        """Who is to get what was meant for `target`: others may own the partition by now."""
        ring = self.ring
        owners = ring.final[partition]
        if target[0] != CENTER_MARK:
            return (target,) if target in owners else owners
        return ring.near(owners) if target[1:] == ring.centers[ring.name] else (target,)

    def is_far(self, target: str) -> bool:
        """Whether it is in another data center, or is one."""
        near = self.ring.centers.get(self.ring.name)
        return target[:1] == CENTER_MARK or self.ring.centers.get(target, near) != near
