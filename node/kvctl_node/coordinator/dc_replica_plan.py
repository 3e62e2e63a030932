"""Which nodes a request asks in a cluster of several data centers, and whose answers it needs.

A write goes to the owners in all centers. Its level says in which of them it waits for a quorum:

    partition 7      a: n1 n2 n3   b: n4 n5 n6      coordinated in a
    local            ╰─ 2 of ──╯                    b gets it, too, and nobody waits
    quorum           ╰────── W of all ──────╯       as in a cluster of one center
    each             ╰─ 2 of ──╯   ╰─ 2 of ──╯

A read of `local` or `each` asks its own center only, and nothing of it crosses a link. A put
crosses each link once: an owner there passes it on to the others (`requests.puts.sending`).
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
"""Owners, level, whether it reads, mode, and who cannot be reached."""
KNOWN_MAX: Final = 4096


class CenterSlotChooser(SlotChooser):
    """Fills the slots of a partition, and knows in which data center each of them is."""

    def __init__(self, ring: RingInForce, liveness: PeerLiveness, quorum: QuorumDefaults) -> None:
        super().__init__(ring, liveness, quorum)
        self._known: dict[_Circumstances, Slots] = {}
        """What was found, as long as nobody stands in: stand-ins differ between partitions."""
        self._map = ring.map
        """What it was found by."""

    def _in_first_row(
        self, partition: int, requested_mode: int, wanted: int, *, reads: bool
    ) -> Slots:
        if self._map is not self._ring.map:
            self._map = self._ring.map
            self._known.clear()
        row, peers = self._map.owners[partition], self._liveness.peers
        reachable = self._liveness.reachable
        away = frozenset(peers).difference(reachable) if len(reachable) < len(peers) else _NOBODY
        level = self._quorum.level_of(wanted)
        circumstances = row, level, reads, self._quorum.mode_of(requested_mode), away
        known = self._known.get(circumstances)
        if known is None:
            known = super()._in_first_row(partition, requested_mode, wanted, reads=reads)
            if not reads:
                known = self._writing(known, row, level)
            elif level != _QUORUM:
                known = self._reading_near(known, row)
            if not known.stand_ins:
                if len(self._known) > KNOWN_MAX:
                    self._known.clear()
                self._known[circumstances] = known
        return known

    def _groups_of(self, row: Row, nodes: Collection[str]) -> tuple[Group, ...]:
        """A majority of the owners in each data center, this node's own first."""
        centers = self._ring.centers
        groups = []
        for name in dict.fromkeys([centers[self._ring.name], *(centers[one] for one in row)]):
            size = sum(centers[owner] == name for owner in row)
            there = tuple(node for node in nodes if centers[node] == name)
            groups.append(Group(majority(size), there, size, name))
        return tuple(groups)

    def _second_groups(self, row: Row, there: Collection[str], wanted: int) -> tuple[Group, ...]:
        level = self._quorum.level_of(wanted)
        if level == _QUORUM:
            return super()._second_groups(row, there, wanted)
        groups = self._groups_of(row, there)
        return groups[:1] if level == _LOCAL else groups

    def _writing(self, slots: Slots, row: Row, level: int) -> Slots:
        groups = self._groups_of(row, slots.by_node)
        # Stand-ins are sent it by this node, which tells them for whom they are.
        relays = [[node for node in one.nodes if node in row] for one in groups[1:]]
        slots = slots._replace(
            others=tuple(sorted(slots.others)),  # so that puts of different rows may share messages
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
        """The slots of the owners in this node's data center only."""
        own = self._groups_of(row, slots.by_node)[0]
        by_node = {node: slots.by_node[node] for node in own.nodes}
        missing = tuple(owner for owner in self._ring.near(row) if owner in slots.missing)
        stand_ins = {node: slot for node, slot in slots.stand_ins.items() if node in own.nodes}
        others = tuple(node for node in slots.others if node in own.nodes)
        degraded = bool(missing or stand_ins)
        return Slots(by_node, missing, stand_ins, others, degraded, (own,))
