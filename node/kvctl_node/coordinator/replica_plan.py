"""Which nodes may fill the N slots of a key right now.

In strict mode these are the reachable primaries, each in its own slot. In sloppy mode the next
reachable node clockwise fills the slot of a primary that cannot be reached, and keeps a hint for
that primary (Dynamo §4.6). No node fills two slots. If too few nodes are left, a slot stays empty.

While a partition moves, writes go to its other row, too, and need a quorum in both.

If a quorum is missing, the functions at the end say in words who was away: all nodes may be up, and
a link between them cut.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Mapping
from functools import lru_cache
from typing import Final, NamedTuple

from kvctl_node.config import QuorumMode
from kvctl_node.coordinator.quorum import Group, Quorum
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ring.partition_map import Row
from kvctl_node.ring.preference_list import PreferenceList, walk
from kvctl_node.topology.active import QuorumDefaults, RingInForce


class Slots(NamedTuple):
    """The nodes to ask, and for whom each of them answers."""

    by_node: Mapping[str, str]
    """Node → the primary whose slot it fills; a primary fills its own."""
    missing: tuple[str, ...]
    """Primaries whose slot nobody fills."""
    stand_ins: Mapping[str, str]
    """Fallback → the primary it stands in for; empty while all primaries are there."""
    others: tuple[str, ...]
    """The nodes to ask besides the one that coordinates; in the usual case sorted, so that the
    order of the owners does not matter."""

    degraded: bool
    """Whether some primary does not take part."""
    groups: tuple[Group, ...] = ()
    """The data centers of whose owners the request needs a majority, this node's own first; empty
    if it needs R or W owners, wherever they are."""
    relays: tuple[tuple[str, ...], ...] = ()
    """The owners in each other data center: one of them is sent a put, and passes it on."""
    only_far_centers_away: bool = False
    """Whether some primary is missing, though none that the request waits for: a whole data center
    other than this node's cannot be reached."""
    other_row: tuple[Group, ...] = ()
    """Where a write needs a quorum in the other row of a partition that moves."""
    in_read_row: Slots | None = None
    """The slots of the row that answers reads, if these are of both rows."""

    @property
    def alike(self) -> Hashable:
        """Requests for which this is the same may share messages."""
        if self.in_read_row is None:
            return self.others
        return self.in_read_row.others, tuple(frozenset(group.nodes) for group in self.other_row)

    @property
    def read_row(self) -> Slots:
        """Whose answers tell what the key holds."""
        return self.in_read_row or self

    @property
    def away(self) -> tuple[str, ...]:
        """The primaries that could not be reached, whether or not another node stands in."""
        return (*self.stand_ins.values(), *self.missing)

    def stands_for(self, node: str) -> str:
        """The primary a fallback stands in for, "" for a primary."""
        return self.stand_ins.get(node, "")

    @property
    def size(self) -> int:
        """N, or what is asked of it: a read may leave other data centers alone."""
        return len(self.by_node) + len(self.missing)

    def quorum(self, count: int) -> Quorum:
        """What counts the answers of these nodes. `count`: R or W, in the row that answers reads
        if no data centers are named."""
        reads = self.in_read_row or self
        size = len(reads.by_node) + len(reads.missing)
        groups = reads.groups or (Group(count, reads.by_node, size),)
        return Quorum((*groups, *self.other_row), self.by_node)


class SlotChooser:
    """Fills the slots of a partition by what is believed reachable at this moment."""

    def __init__(self, ring: RingInForce, liveness: PeerLiveness, quorum: QuorumDefaults) -> None:
        self._ring = ring
        self._liveness = liveness
        self._quorum = quorum

    def choose(
        self, partition: int, requested_mode: int, wanted: int = 0, *, reads: bool = False
    ) -> Slots:
        """Who fills which slot. `requested_mode` 0: the default. HOT PATH.

        `wanted`: R or W of the request, or its level; a level is another matter where there are
        several data centers (`center_slots`). A request that does not only read has slots in both
        rows of a partition that moves.
        """
        slots = self._in_first_row(partition, requested_mode, wanted, reads=reads)
        if reads or partition not in self._ring.moving:
            return slots
        return self._in_both_rows(slots, partition, wanted)

    def _in_first_row(
        self, partition: int, requested_mode: int, wanted: int, *, reads: bool
    ) -> Slots:
        """The slots of the row that answers reads."""
        ring, liveness = self._ring, self._liveness
        primaries, own = ring.map.owners[partition], ring.name
        if len(liveness.reachable) == len(liveness.peers):
            return _own_slots(primaries, own)
        reachable = liveness.reachable_of(primaries)
        if reachable is primaries:
            return _own_slots(primaries, own)
        if self._quorum.mode_of(requested_mode) is QuorumMode.STRICT:
            missing = tuple(node for node in primaries if node not in reachable)
            others = tuple(node for node in reachable if node != own)
            return Slots({node: node for node in reachable}, missing, {}, others, bool(missing))
        return self._with_stand_ins(partition)

    def _with_stand_ins(self, partition: int) -> Slots:
        ring = self._ring.map
        unreachable = [node for node in ring.members if not self._liveness.can_reach(node)]
        preference, guests = ring.preference_list(partition), self._ring.guests
        if guests:
            fallbacks = tuple(node for node in preference.fallbacks if node not in guests)
            preference = PreferenceList(preference.primaries, fallbacks)
        slots = walk(preference, unreachable, self._ring.centers)
        filled = {slot.node: slot.primary for slot in slots if slot.node is not None}
        missing = tuple(slot.primary for slot in slots if slot.node is None)
        stand_ins = {
            slot.node: slot.primary for slot in slots if slot.node is not None and slot.hinted
        }
        others = tuple(node for node in filled if node != self._ring.name)
        return Slots(filled, missing, stand_ins, others, bool(missing or stand_ins))

    def _in_both_rows(self, slots: Slots, partition: int, wanted: int) -> Slots:
        """The same, and the owners of the partition's other row in places of their own. A hint is
        kept for those who cannot be reached."""
        ring, liveness = self._ring, self._liveness
        row = ring.moving[partition]
        there = {node: node for node in row if liveness.can_reach(node)}
        away = [node for node in row if not (node in there or node in slots.missing)]
        by_node = {**there, **slots.by_node}
        return Slots(
            by_node,
            (*slots.missing, *away),
            slots.stand_ins,
            tuple(sorted(node for node in by_node if node != ring.name)),
            slots.degraded or bool(away),
            only_far_centers_away=slots.only_far_centers_away and not away,
            other_row=self._second_groups(row, there, wanted),
            in_read_row=slots,
        )

    def _second_groups(self, row: Row, there: Collection[str], wanted: int) -> tuple[Group, ...]:
        """W owners, as people set it: the row may have been made when it was less."""
        needed = min(len(row), max(self._ring.moving_w, self._quorum.w))
        return (Group(needed, there, len(row)),)


@lru_cache(maxsize=1 << 16)
def _own_slots(primaries: tuple[str, ...], own: str) -> Slots:
    """Everybody in their own place: the usual case, made once per distinct preference list."""
    others = tuple(sorted(node for node in primaries if node != own))
    return Slots({node: node for node in primaries}, (), {}, others, degraded=False)


WHO_IS_AWAY: Final = (
    "run `kvctl status` to check for down nodes and `kvctl faults` for network faults"
)


def who_is_there(slots: Slots) -> str:
    """Describe the reachable replicas: `1 of 3 replicas reachable (unreachable: n2, n3)`.

    With data centers, give the count for each one that lacks a quorum.
    """
    short = [group for group in slots.groups if group.is_short]
    if short:
        return ", ".join(
            f"{len(group.nodes)} of {group.size} replicas reachable in data center {group.center}"
            for group in short
        )
    stand_ins = slots.stand_ins
    there = f"{len(slots.by_node) - len(stand_ins)} of {slots.size} replicas"
    away = f" (unreachable: {', '.join(slots.away)})" if slots.away else ""
    if not stand_ins:
        return f"{there} reachable{away}"
    named = "fallback nodes" if len(stand_ins) > 1 else "fallback node"
    return f"{there} and {named} {', '.join(stand_ins)} reachable{away}"


def what_is_needed(slots: Slots, letter: str, count: int) -> str:
    """Describe the quorum: `W=2 required`."""
    return "majority required" if slots.groups else f"{letter}={count} required"


def who_is_silent(quorum: Quorum) -> str:
    """Return ` (no response from n2, n3)`, or "" if every node responded."""
    return _none_from([node for node in quorum.nodes if node not in quorum.acked])


def why_too_few(quorum: Quorum, slots: Slots, liveness: PeerLiveness, r: int) -> str:
    """Explain a missed read quorum: `1 of R=2 required replicas available (unavailable: n3)`.

    A stand-in that answered without the key is not silent, though it does not count. A request that
    can no longer succeed does not wait for the others: they are not silent either.
    """
    empty = [node for node in quorum.lost if node in slots.stand_ins and liveness.can_reach(node)]
    if quorum.is_missed:
        pending = [node for node in quorum.nodes if quorum.is_waiting_for(node)]
        able = len(quorum.acked) + sum(node not in slots.stand_ins for node in pending)
        away = [*(node for node in quorum.lost if node not in empty), *slots.missing]
        said = f"{able} of R={r} required replicas available"
        said += f" (unavailable: {', '.join(away)})" if away else ""
    else:
        silent = [node for node in quorum.nodes if node not in quorum.acked and node not in empty]
        said = f"{len(quorum.acked)} of R={r} required replicas responded{_none_from(silent)}"
    if not empty:
        return said
    owners = ", ".join(slots.stand_ins[node] for node in empty)
    nodes, have = ("node", "has") if len(empty) == 1 else ("nodes", "have")
    return (
        f"{said}; fallback {nodes} {', '.join(empty)} (for {owners}) {have} no data for the key, "
        "which does not prove that the key is absent"
    )


def _none_from(silent: list[str]) -> str:
    return f" (no response from {', '.join(silent)})" if silent else ""
