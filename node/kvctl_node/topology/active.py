"""What is in force: who owns what at this moment, and how many have to answer.

A map never changes; it is replaced by the next one. So every part of the node holds the same
`RingInForce`, and reads its `map` anew in every turn. Whoever keeps something computed from a map
compares the map's hash before using it.

While partitions move, each has a second row besides the one that answers reads: its future owners
first, and its former ones once reads have switched. Writes need a quorum in both.

`QuorumDefaults` is for requests that do not choose a quorum. An operator may change it at any time.
"""

from __future__ import annotations

from collections.abc import Mapping, Set

import msgspec

from kvctl_node.config import QuorumConfig, QuorumMode
from kvctl_node.config.data_centers import Level
from kvctl_node.ring.node_spec import Standing
from kvctl_node.ring.partition_map import PartitionMap, Row
from kvctl_node.ring.preference_list import ONE_CENTER
from kvctl_node.topology.cluster_map import ClusterMap, Phase
from kvctl_node.topology.placement import Placement, is_thinner


class RingInForce:
    """The current map, seen from one node: it knows which of the members this node is."""

    def __init__(
        self, name: str, partition_map: PartitionMap, centers: Mapping[str, str] = ONE_CENTER
    ) -> None:
        self.name = name
        """This node's own, under which the map lists it."""
        self.guests: frozenset[str] = frozenset()
        """Members that join or leave: they stand in for nobody, as they may be gone tomorrow."""
        self.lost: frozenset[str] = frozenset()
        """Members whose disks never return."""
        self.removed: frozenset[str] = frozenset()
        """Disks that are refused for good."""
        self.read_w = 0
        """W of the rows that answer reads; 0 until a map says so."""
        self.centers = centers
        """Member → its data center; empty where the cluster names none. This node is among them,
        whether or not it is a member yet, or still."""
        self._rest(partition_map)

    def _rest(self, partition_map: PartitionMap) -> None:
        self.map = partition_map
        """Set it between turns only: one turn acts by one map."""
        self.for_clients = partition_map
        """The map as clients are told it: they ask its owners."""
        self.moving: Mapping[int, Row] = {}
        """The second row of each partition that moves; empty at rest."""
        self.moving_r = self.moving_w = 0
        """R and W in a second row."""
        self.held: tuple[Row, ...] = partition_map.owners
        """Per partition everybody who is written to."""
        self.final: tuple[Row, ...] = partition_map.owners
        """Per partition those who own it when the change is through."""
        self.gained: frozenset[int] = frozenset()
        """Partitions that this node is to own, and does not yet answer reads for."""
        self.to_compare: Mapping[int, str] = {}
        """Partitions of which this node has to make sure that it has everything, before reads
        switch, and the former owner whose place it takes, "" if that is nobody's."""
        self.drains = False
        """Whether this node has to give away everything that it keeps, because it leaves."""

    def follow(self, cluster_map: ClusterMap) -> None:
        """Act by another map from now on."""
        self._rest(cluster_map.ring)
        members = cluster_map.members
        self.guests = frozenset(one.name for one in members if one.standing != Standing.VOTER)
        self.lost = cluster_map.lost
        self.removed = frozenset(cluster_map.removed)
        if self.centers:
            self.centers = {self.name: self.centers[self.name], **cluster_map.centers}
        self.read_w = cluster_map.read.w
        if cluster_map.goal is not None:
            staying = {server.name for server in cluster_map.goal.servers}
            self.for_clients = _with_last(cluster_map.by_name.keys() - staying, self.map)
        if cluster_map.new is not None:
            self._move(cluster_map, cluster_map.old, cluster_map.new)

    def _move(self, cluster_map: ClusterMap, old: Placement, new: Placement) -> None:
        """Take part in the change under way."""
        has_switched = cluster_map.phase == Phase.SWITCHED
        second = old if has_switched else new
        changes = cluster_map.read.changes_to(second)
        self.moving = {change.partition: second.rows[change.partition] for change in changes}
        self.moving_r, self.moving_w = second.r, second.w
        self.final = new.rows
        held = list(self.held)
        for change in changes:
            held[change.partition] += change.gainers
        self.held = tuple(held)
        if has_switched:
            own = cluster_map.by_name.get(self.name)
            self.drains = own is not None and own.standing == Standing.LEAVING
            return
        gained = [change.partition for change in changes if self.name in change.gainers]
        self.gained = frozenset(gained)
        self.to_compare = {
            change.partition: change.replaced_by(self.name)
            for change in changes
            if change.partition in self.gained
            or (self.name in self.final[change.partition] and is_thinner(old, new, change))
        }

    def owns(self, partition: int) -> bool:
        """Whether this node is one of the partition's owners, who answer reads."""
        return self.name in self.map.owners[partition]

    def holds(self, partition: int) -> bool:
        """Whether this node is written to."""
        return self.name in self.held[partition]

    def near(self, row: Row) -> Row:
        """Those of a row who are in this node's data center; all, where there is only one."""
        centers = self.centers
        if not centers:
            return row
        return tuple(name for name in row if centers[name] == centers[self.name])

    def peers(self) -> tuple[str, ...]:
        """All members but this node."""
        return tuple(name for name in self.map.members if name != self.name)


def _with_last(names: Set[str], partition_map: PartitionMap) -> PartitionMap:
    """The map with these owners behind the others of each row.

    Whoever leaves gives everything that it has to those who stay. With as many requests as they
    have, it would be the slowest node, and hold up all clients.
    """
    rows = tuple(tuple(sorted(row, key=names.__contains__)) for row in partition_map.owners)
    return msgspec.structs.replace(partition_map, owners=rows)


class QuorumDefaults:
    """N, R, W and mode. A request in flight keeps what it started with."""

    def __init__(self, config: QuorumConfig, level: str = "quorum") -> None:
        self.level = int(Level.parse(level))
        """Where a quorum is needed, if there are several data centers."""
        self.set(config)

    def set(self, config: QuorumConfig) -> None:
        """Use these from now on."""
        self.config = config
        self.n, self.r, self.w = config.n, config.r, config.w
        self.mode = QuorumMode.parse(config.mode)
        counts = self.level == Level.QUORUM
        self.usual_r: tuple[int, ...] = (0, config.r) if counts else (0,)
        """What a request may ask for that gets the default."""
        self.usual_w: tuple[int, ...] = (0, config.w) if counts else (0,)

    def follow(self, placement: Placement) -> None:
        """N is that of the rows that answer reads. Where it changes, R and W are theirs, too."""
        if placement.n != self.n:
            mode = self.config.mode
            self.set(QuorumConfig(placement.n, placement.r, placement.w, mode))

    def level_of(self, wanted: int) -> int:
        """The level of a request with this R or W, which may be a level itself, or 0."""
        if wanted > 0:
            return int(Level.QUORUM)
        return wanted or self.level

    def mode_of(self, requested: int) -> QuorumMode:
        """The mode of a request: its own, else the default."""
        return QuorumMode(requested) if requested else self.mode
