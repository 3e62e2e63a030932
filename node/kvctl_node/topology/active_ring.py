"""The active ring and the default quorum settings of one node.

Partition maps are immutable and are replaced on every change. All components of a node therefore
share one `ActiveRing` and read its `map` again in every turn. A component that caches a value
derived from the map must check the map's hash before using the value.

A moving partition has a second replica set in addition to the one that serves reads. The second set
holds the pending replicas until reads switch over, and the former replicas afterward. Writes need a
quorum in both sets.

`QuorumDefaults` applies to requests that do not specify a quorum. An operator can change the
defaults at any time.
"""

from collections.abc import Iterable, Mapping, Set

import msgspec

from kvctl_node.config import QuorumConfig, QuorumMode
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.ring.node_spec import MemberRole
from kvctl_node.ring.partition_map import PartitionMap, ReplicaSet
from kvctl_node.ring.preference_list import SINGLE_DC, PreferenceList
from kvctl_node.topology.cluster_map import ClusterMap, Phase
from kvctl_node.topology.placement import ReplicaPlacement, needs_full_catch_up


class ActiveRing:
    """The active topology from the point of view of one node."""

    def __init__(
        self,
        name: str,
        partition_map: PartitionMap,
        dc_by_node: Mapping[str, str] = SINGLE_DC,
        linearizable: Iterable[str] = (),
    ) -> None:
        self.name = name
        """This node's name."""
        self.linearizable = tuple(prefix.encode() for prefix in linearizable)
        """The prefixes of the keys whose replicas run Paxos, for use with `bytes.startswith`."""
        self.transitional: frozenset[str] = frozenset()
        """Joining and leaving members, which are never fallbacks because they may soon be gone."""
        self.lost: frozenset[str] = frozenset()
        """Members whose disks are permanently lost."""
        self.removed: frozenset[str] = frozenset()
        """The UUIDs of disks that have been permanently removed from the cluster."""
        self.read_w = 0
        """W for the replica sets that serve reads, or 0 until a topology is activated."""
        self.dc_by_node = dc_by_node
        """The data center of each member, or an empty mapping if the cluster has none.

        This node is included even before it joins and after it leaves.
        """
        self.change: ClusterMap | None = None
        """The active topology while a membership change is unfinished, or else None."""
        self._reset(partition_map)

    def _reset(self, partition_map: PartitionMap) -> None:
        self.map = partition_map
        """The partition map. Replace it only between turns, so that each turn uses one map."""
        self.client_map = partition_map
        """The partition map that clients receive for routing their requests."""
        self.moving: Mapping[int, ReplicaSet] = {}
        """The second replica set of each moving partition. Empty if no change is in progress."""
        self.moving_r = self.moving_w = 0
        """R and W for the second replica sets."""
        self.write_replicas: tuple[ReplicaSet, ...] = partition_map.owners
        """For each partition, all nodes that receive writes."""
        self.final_replicas: tuple[ReplicaSet, ...] = partition_map.owners
        """For each partition, the replicas after the current change completes."""
        self.pending: frozenset[int] = frozenset()
        """Partitions that this node is bootstrapping and does not serve reads for yet."""
        self.stream_sources: Mapping[int, str] = {}
        """Partitions in which this node must catch up before reads switch over.

        Each maps to the outgoing replica that this node replaces, or to "" if there is none.
        """
        self.is_decommissioning = False
        """Whether this node is being decommissioned and must hand off all its data now."""

    def activate(self, cluster_map: ClusterMap) -> None:
        """Make `cluster_map` the active topology."""
        self._reset(cluster_map.ring)
        members = cluster_map.members
        self.transitional = frozenset(
            member.name for member in members if member.role != MemberRole.VOTER
        )
        self.change = cluster_map if cluster_map.is_changing or self.transitional else None
        self.lost = cluster_map.lost
        self.removed = frozenset(cluster_map.removed)
        if self.dc_by_node:
            self.dc_by_node = {self.name: self.dc_by_node[self.name], **cluster_map.dc_by_node}
        self.read_w = cluster_map.read_placement.w
        if cluster_map.goal is not None:
            staying = {server.name for server in cluster_map.goal.servers}
            self.client_map = _deprioritize(cluster_map.by_name.keys() - staying, self.map)
        if cluster_map.new is not None:
            self._apply_change(cluster_map, cluster_map.old, cluster_map.new)

    def _apply_change(
        self, cluster_map: ClusterMap, old: ReplicaPlacement, new: ReplicaPlacement
    ) -> None:
        """Derive the state for the membership change that is in progress."""
        has_switched = cluster_map.phase == Phase.SWITCHED
        second = old if has_switched else new
        changes = cluster_map.read_placement.changes_to(second)
        self.moving = {change.partition: second.rows[change.partition] for change in changes}
        self.moving_r, self.moving_w = second.r, second.w
        self.final_replicas = new.rows
        write_replicas = list(self.write_replicas)
        for change in changes:
            write_replicas[change.partition] += change.gainers
        self.write_replicas = tuple(write_replicas)
        if has_switched:
            member = cluster_map.by_name.get(self.name)
            self.is_decommissioning = member is not None and member.role == MemberRole.LEAVING
            return
        pending = [change.partition for change in changes if self.name in change.gainers]
        self.pending = frozenset(pending)
        self.stream_sources = {
            change.partition: change.replaced_by(self.name)
            for change in changes
            if change.partition in self.pending
            or (
                self.name in self.final_replicas[change.partition]
                and needs_full_catch_up(old, new, change)
            )
        }

    def owns(self, partition: int) -> bool:
        """Return whether this node is a primary replica that serves reads for the partition."""
        return self.name in self.map.owners[partition]

    def receives_writes(self, partition: int) -> bool:
        """Return whether this node receives writes for the partition."""
        return self.name in self.write_replicas[partition]

    def replica_sets(self, partition: int) -> tuple[ReplicaSet, ...]:
        """Return the replica set that serves reads, followed by the second one if it is moving."""
        second = self.moving.get(partition)
        owners = self.map.owners[partition]
        return (owners,) if second is None else (owners, second)

    def old_and_new(self, partition: int) -> tuple[ReplicaSet, ReplicaSet] | None:
        """Return the replica sets before and after the move, or None if the partition stays."""
        if self.change is None or partition not in self.moving:
            return None
        return self.change.old.rows[partition], self.final_replicas[partition]

    def second_set_w(self, replicas: ReplicaSet, default_w: int) -> int:
        """Return W for a second replica set, honoring a default W that has since been raised."""
        return min(len(replicas), max(self.moving_w, default_w))

    def preference_list(self, partition: int) -> PreferenceList:
        """Return the partition's primaries, and the members that can act as its fallback nodes."""
        preference = self.map.preference_list(partition)
        if not self.transitional:
            return preference
        return preference.without_fallbacks(self.transitional)

    def in_local_dc(self, row: ReplicaSet) -> ReplicaSet:
        """Return the replicas that are in this node's data center (all, if there is only one)."""
        dc_by_node = self.dc_by_node
        if not dc_by_node:
            return row
        return tuple(name for name in row if dc_by_node[name] == dc_by_node[self.name])

    def peers(self) -> tuple[str, ...]:
        """Return all members except this node."""
        return tuple(name for name in self.map.members if name != self.name)


def _deprioritize(names: Set[str], partition_map: PartitionMap) -> PartitionMap:
    """Return the map with `names` moved to the end of every replica set.

    A leaving node streams all its data to the remaining nodes. With a full share of requests as
    well, it would be the slowest node and would delay all clients.
    """
    rows = tuple(tuple(sorted(row, key=names.__contains__)) for row in partition_map.owners)
    return msgspec.structs.replace(partition_map, owners=rows)


class Consistency(msgspec.Struct, frozen=True, gc=False):
    """The consistency that a request needs, with the defaults applied."""

    level: ConsistencyLevel
    count: int
    """R or W. Not used if the level requires per-data-center majorities."""


class ConsistencyTable(dict[int, Consistency]):
    """A decoder for the R or W field of a valid request.

    On the wire, the field is a replica count if positive, a level if negative, and the default if
    0. Decoding is a lookup in this table, so it costs a request no call or allocation.
    """

    def __init__(self, default: Consistency) -> None:
        super().__init__(
            {int(level): Consistency(level, default.count) for level in ConsistencyLevel}
        )
        self[0] = default

    def __missing__(self, count: int) -> Consistency:
        if count < 0:
            raise KeyError(count)
        consistency = self[count] = Consistency(ConsistencyLevel.QUORUM, count)
        return consistency


class QuorumDefaults:
    """The default N, R, W and quorum mode. Requests in flight keep the values they began with."""

    def __init__(self, config: QuorumConfig, level: str = "quorum") -> None:
        self.level = ConsistencyLevel.parse(level)
        """The default consistency level in a cluster with several data centers."""
        self.set(config)

    def set(self, config: QuorumConfig) -> None:
        """Use `config` as the defaults for new requests."""
        self.config = config
        self.n, self.r, self.w = config.n, config.r, config.w
        self.mode = QuorumMode.parse(config.mode)
        self.reads = ConsistencyTable(Consistency(self.level, config.r))
        """The consistency of a get or scan, by the R in the request."""
        self.writes = ConsistencyTable(Consistency(self.level, config.w))
        """The consistency of a put, by the W in the request."""
        is_global_quorum = self.level is ConsistencyLevel.QUORUM
        self.default_r_values: tuple[int, ...] = (0, config.r) if is_global_quorum else (0,)
        """The values of R in a request that are equivalent to the default."""
        self.default_w_values: tuple[int, ...] = (0, config.w) if is_global_quorum else (0,)

    def adopt_placement(self, placement: ReplicaPlacement) -> None:
        """Adopt N, R and W from the read placement, if its N differs from the default N."""
        if placement.n != self.n:
            mode = self.config.mode
            self.set(QuorumConfig(placement.n, placement.r, placement.w, mode))

    def resolve_mode(self, requested: int) -> QuorumMode:
        """Return the requested quorum mode, or the default if `requested` is 0."""
        return QuorumMode(requested) if requested else self.mode
