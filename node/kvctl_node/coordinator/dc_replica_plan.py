"""Replica planning for clusters with multiple data centers.

A write is sent to the replicas in every data center. Its consistency level determines where it
waits for a quorum:

    range 7          a: n1 n2 n3   b: n4 n5 n6      coordinated in a
    local            ╰─ 2 of ──╯                    b receives the write asynchronously
    quorum           ╰────── W of all ──────╯       as with a single data center
    each             ╰─ 2 of ──╯   ╰─ 2 of ──╯

A read at `local` or `each` queries only the coordinator's data center, so it causes no traffic
between data centers. A put is sent to each remote data center once, and a replica there relays it
to the others (see `fanout`).
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from kvctl_node.config import QuorumMode
from kvctl_node.config.data_centers import Level, majority
from kvctl_node.coordinator.quorum import Group
from kvctl_node.coordinator.replica_plan import SlotChooser, Slots
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ring.partition_map import Row
from kvctl_node.topology.active import QuorumDefaults, RingInForce

_LOCAL: Final = int(Level.LOCAL)
_QUORUM: Final = int(Level.QUORUM)
_NOBODY: Final[frozenset[str]] = frozenset()
_Circumstances = tuple[Row, int, bool, QuorumMode, frozenset[str]]
"""(replica set, consistency level, is read, quorum mode, unreachable nodes)."""
KNOWN_MAX: Final = 4096


class CenterSlotChooser(SlotChooser):
    """A replica planner that adds per-data-center quorums and relays."""

    def __init__(self, ring: RingInForce, liveness: PeerLiveness, quorum: QuorumDefaults) -> None:
        super().__init__(ring, liveness, quorum)
        self._known: dict[_Circumstances, Slots] = {}
        """Cached plans. Plans with fallbacks are excluded because they vary by partition."""
        self._map = ring.map
        """The ring for which the cached plans were computed."""

    def _in_first_row(
        self, partition: int, requested_mode: int, wanted: int, *, reads: bool
    ) -> Slots:
        if self._map is not self._ring.map:
            self._map = self._ring.map
            self._known.clear()
        replicas, peers = self._map.owners[partition], self._liveness.peers
        reachable = self._liveness.reachable
        unreachable = (
            frozenset(peers).difference(reachable) if len(reachable) < len(peers) else _NOBODY
        )
        level = self._quorum.level_of(wanted)
        cache_key = replicas, level, reads, self._quorum.mode_of(requested_mode), unreachable
        plan = self._known.get(cache_key)
        if plan is None:
            plan = super()._in_first_row(partition, requested_mode, wanted, reads=reads)
            if not reads:
                plan = self._writing(plan, replicas, level)
            elif level != _QUORUM:
                plan = self._reading_near(plan, replicas)
            if not plan.stand_ins:
                if len(self._known) > KNOWN_MAX:
                    self._known.clear()
                self._known[cache_key] = plan
        return plan

    def _groups_of(self, row: Row, nodes: Collection[str]) -> tuple[Group, ...]:
        """Return one majority quorum group per data center, starting with the local one."""
        dcs = self._ring.centers
        groups = []
        for name in dict.fromkeys([dcs[self._ring.name], *(dcs[replica] for replica in row)]):
            size = sum(dcs[owner] == name for owner in row)
            available = tuple(node for node in nodes if dcs[node] == name)
            groups.append(Group(majority(size), available, size, name))
        return tuple(groups)

    def _second_groups(self, row: Row, there: Collection[str], wanted: int) -> tuple[Group, ...]:
        level = self._quorum.level_of(wanted)
        if level == _QUORUM:
            return super()._second_groups(row, there, wanted)
        groups = self._groups_of(row, there)
        return groups[:1] if level == _LOCAL else groups

    def _writing(self, slots: Slots, row: Row, level: int) -> Slots:
        groups = self._groups_of(row, slots.by_node)
        # Fallbacks get the put directly from this node, because each needs its own hint target.
        relays = [[node for node in group.nodes if node in row] for group in groups[1:]]
        slots = slots._replace(
            others=tuple(sorted(slots.others)),  # Sorted so that more puts can share a message.
            relays=tuple(tuple(owners) for owners in relays if len(owners) > 1),
            only_far_centers_away=level == _LOCAL
            and slots.degraded
            and not slots.stand_ins
            and all(len(group.nodes) in (0, group.size) for group in groups)
            and bool(groups[0].nodes),
        )
        if level == _QUORUM:
            return slots
        return slots._replace(groups=groups[:1] if level == _LOCAL else groups)

    def _reading_near(self, slots: Slots, row: Row) -> Slots:
        """Restrict a plan to the replicas in this node's data center."""
        local_group = self._groups_of(row, slots.by_node)[0]
        by_node = {node: slots.by_node[node] for node in local_group.nodes}
        missing = tuple(owner for owner in self._ring.near(row) if owner in slots.missing)
        fallbacks = {
            node: slot for node, slot in slots.stand_ins.items() if node in local_group.nodes
        }
        others = tuple(node for node in slots.others if node in local_group.nodes)
        degraded = bool(missing or fallbacks)
        return Slots(by_node, missing, fallbacks, others, degraded, (local_group,))
