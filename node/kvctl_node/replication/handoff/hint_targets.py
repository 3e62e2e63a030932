"""Selection of hint targets: a node, or all replicas of a key in an unreachable data center."""

import msgspec

from kvctl_node.replication.handoff.hint_queue import DC_PREFIX
from kvctl_node.topology.active_ring import ActiveRing


class HintTargets(msgspec.Struct, frozen=True):
    """The rules that map missed writes to hint targets under the active ring."""

    ring: ActiveRing

    def for_missed_write(self, owners: tuple[str, ...], partition: int) -> tuple[str, ...]:
        """Return the hint targets for a write that `owners` missed.

        If all replicas in a remote data center missed the write, they share a single target.
        """
        dc_by_node = self.ring.dc_by_node
        if not dc_by_node or len(owners) < 2:
            return owners
        local_dc = dc_by_node[self.ring.name]
        # A node that has left since the write has no data center. `resolve` finds its successors.
        missed_dcs = {dc_by_node.get(node, local_dc) for node in owners} - {local_dc}
        missed_dcs -= {
            dc_by_node[node] for node in self.ring.write_replicas[partition] if node not in owners
        }
        dc_targets = {
            node: DC_PREFIX + dc_by_node[node]
            for node in owners
            if dc_by_node.get(node) in missed_dcs
        }
        return tuple(dict.fromkeys(dc_targets.get(node, node) for node in owners))

    def resolve(self, target: str, partition: int) -> tuple[str, ...]:
        """Return where a hint for `target` must go now that ownership may have changed."""
        ring = self.ring
        owners = ring.final_replicas[partition]
        if target[0] != DC_PREFIX:
            return (target,) if target in owners else owners
        return ring.in_local_dc(owners) if target[1:] == ring.dc_by_node[ring.name] else (target,)

    def is_remote(self, target: str) -> bool:
        """Return whether `target` is a data center or a node in another data center."""
        local_dc = self.ring.dc_by_node.get(self.ring.name)
        return target[:1] == DC_PREFIX or self.ring.dc_by_node.get(target, local_dc) != local_dc
