"""The sets of nodes that can acknowledge a write, and so may hold its only copies.

Losing some nodes is safe if the remaining replicas intersect every write quorum, that is, if no
write quorum lies entirely among the lost nodes. These are the write quorums:

* Any W nodes. This holds at every default level, because W is what a `quorum` request gets.
* At level `local`, a majority of the replication factor in any one data center.
* At level `each`, such a majority in every data center.
* If there are linearizable keys, any majority of N, regardless of W and the level.

Nodes are counted without regard to the ring, because a fallback node can take the place of any
replica in its data center. A request that asks for less than the defaults is not covered.
"""

from collections import Counter
from collections.abc import Mapping, Set
from typing import NamedTuple

from kvctl_node.config.cluster import ClusterConfig
from kvctl_node.config.data_centers import ConsistencyLevel, majority


class WriteQuorums(NamedTuple):
    """The settings that determine which nodes can acknowledge a write."""

    n: int
    w: int
    level: ConsistencyLevel
    replicas_by_dc: Mapping[str, int]
    dc_by_node: Mapping[str, str]
    has_linearizable_keys: bool

    @classmethod
    def from_config(cls, config: ClusterConfig) -> WriteQuorums:
        """Return the write quorums of a cluster's configuration."""
        return cls(
            config.quorum.n,
            config.quorum.w,
            ConsistencyLevel.parse(config.level),
            config.replicas,
            config.centers,
            bool(config.linearizable),
        )

    def smallest_among(self, lost: Set[str]) -> int:
        """Return the size of the smallest write quorum that has only `lost` nodes, or else 0."""
        sizes = [min(self.w, self.n)]
        if self.has_linearizable_keys:
            sizes.append(majority(self.n))
        lost_by_dc = Counter(map(self.dc_by_node.get, lost))
        lost_majorities = [
            majority(replicas)
            for dc, replicas in self.replicas_by_dc.items()
            if lost_by_dc[dc] >= majority(replicas)
        ]
        is_every_dc = len(lost_majorities) == len(self.replicas_by_dc)
        if self.level is ConsistencyLevel.LOCAL:
            sizes += lost_majorities
        elif self.level is ConsistencyLevel.EACH and is_every_dc:
            sizes.append(sum(lost_majorities))
        return min((size for size in sizes if size <= len(lost)), default=0)
