"""Quorum arithmetic: which responses a request needed, and whether two quorums must overlap.

A request waits either for a number of replicas anywhere, or for a number in each of certain data
centers (see `kvctl_node.config.data_centers`). A client's guarantees follow from these requirements
alone: two quorums overlap if no disjoint sets of replicas can satisfy both.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import ConsistencyLevel, majority


@dataclass(frozen=True)
class QuorumRequirement:
    """The number of replicas required overall, or in each named data center."""

    anywhere: int
    per_dc: Mapping[str, int] = field(default_factory=dict)


class Quorums:
    """The quorum requirements that a cluster's R, W and consistency levels imply."""

    def __init__(self, config: ClusterConfig, dc_of: Callable[[str], str]) -> None:
        self.config = config
        self.n, self._r = config.quorum.n, config.quorum.r
        self._replicas = config.replicas
        self._dc_of = dc_of

    def for_write(self, w: int, coordinator: str) -> QuorumRequirement:
        """Return the replicas required to acknowledge a write. `w` may be a consistency level."""
        if w >= 0:
            return QuorumRequirement(w)
        local_dc = self._dc_of(coordinator)
        dcs = self._replicas if w == ConsistencyLevel.EACH else (local_dc,)
        return QuorumRequirement(0, {dc: majority(self._replicas[dc]) for dc in dcs})

    def for_read(self, r: int, coordinator: str) -> QuorumRequirement:
        """Return the replicas required to complete a read. `r` may be a consistency level."""
        return (
            QuorumRequirement(r) if r >= 0 else self.for_write(ConsistencyLevel.LOCAL, coordinator)
        )

    def for_overwrite(self, w: int, coordinator: str) -> QuorumRequirement:
        """Return the replicas that an overwrite must read to determine what it supersedes."""
        return QuorumRequirement(self._r) if w >= 0 else self.for_write(w, coordinator)

    def is_met(self, requirement: QuorumRequirement, nodes: Collection[str]) -> bool:
        """Return True if these nodes satisfy the requirement."""
        nodes_per_dc = Counter(map(self._dc_of, nodes))
        return len(nodes) >= requirement.anywhere and all(
            nodes_per_dc[dc] >= needed for dc, needed in requirement.per_dc.items()
        )

    def must_overlap(self, first: QuorumRequirement, second: QuorumRequirement) -> bool:
        """Return True if any two sets of replicas that satisfy these requirements intersect."""
        if any(
            needed + second.per_dc.get(dc, 0) > self._replicas[dc]
            for dc, needed in first.per_dc.items()
        ):
            return True
        sizes = [
            max(requirement.anywhere, sum(requirement.per_dc.values()))
            for requirement in (first, second)
        ]
        return sum(sizes) > self.n

    def overlaps_every_read(self, primaries: Collection[str]) -> bool:
        """Return True if the read quorum of every consistency level includes one of these nodes."""
        nodes_per_dc = Counter(map(self._dc_of, primaries))
        return len(primaries) > self.n - self._r and all(
            nodes_per_dc[dc] > n - majority(n) for dc, n in self._replicas.items()
        )
