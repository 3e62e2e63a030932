"""Replica plans: the nodes that currently serve the N preference-list entries of a key.

In strict mode, the plan consists of the reachable primaries. In sloppy mode, each unreachable
primary is replaced by the next reachable node clockwise, which stores a hint for it (Dynamo §4.6).
No node serves two entries, so an entry stays empty if too few nodes remain.

While a range moves, writes go to both of its replica sets and need a quorum in each.

The functions at the end of the module describe a missed quorum. They name the unreachable nodes
because all nodes may be up while a link between them is cut.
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
    """The nodes to contact for a request, and the primary that each of them represents."""

    by_node: Mapping[str, str]
    """Maps each node to the primary that it represents. A primary maps to itself."""
    missing: tuple[str, ...]
    """The unreachable primaries that have no fallback."""
    stand_ins: Mapping[str, str]
    """Maps each fallback to the primary that it replaces. Empty if all primaries are reachable."""
    others: tuple[str, ...]
    """The nodes to contact, excluding the coordinator.

    They are normally sorted, so that the order of the preference list does not matter.
    """

    degraded: bool
    """Whether any primary is left out of the request."""
    groups: tuple[Group, ...] = ()
    """One group per data center in which a majority is required, starting with the local one.

    Empty if the request needs R or W replicas regardless of location.
    """
    relays: tuple[tuple[str, ...], ...] = ()
    """The replicas in each remote data center. One receives the put and relays it to the rest."""
    only_far_centers_away: bool = False
    """Whether the only missing primaries are entire remote data centers that are not awaited."""
    other_row: tuple[Group, ...] = ()
    """The additional quorums that a write needs in the other replica set of a moving range."""
    in_read_row: Slots | None = None
    """The plan for the replica set that serves reads, if this plan spans both sets."""

    @property
    def alike(self) -> Hashable:
        """A key that is equal for plans whose requests can share messages."""
        if self.in_read_row is None:
            return self.others
        return self.in_read_row.others, tuple(frozenset(group.nodes) for group in self.other_row)

    @property
    def read_row(self) -> Slots:
        """The part of this plan that covers the replica set that serves reads."""
        return self.in_read_row or self

    @property
    def away(self) -> tuple[str, ...]:
        """The unreachable primaries, with or without a fallback."""
        return (*self.stand_ins.values(), *self.missing)

    def stands_for(self, node: str) -> str:
        """Return the primary that `node` replaces, or "" if `node` is not a fallback."""
        return self.stand_ins.get(node, "")

    @property
    def size(self) -> int:
        """The number of preference-list entries: N, or fewer for a read in one data center."""
        return len(self.by_node) + len(self.missing)

    def quorum(self, count: int) -> Quorum:
        """Return a new quorum tally for this plan.

        `count` is the R or W for the replica set that serves reads. It is ignored if the plan has
        per-data-center groups.
        """
        reads = self.in_read_row or self
        size = len(reads.by_node) + len(reads.missing)
        groups = reads.groups or (Group(count, reads.by_node, size),)
        return Quorum((*groups, *self.other_row), self.by_node)


class SlotChooser:
    """A planner that selects the replicas for a request based on current liveness."""

    def __init__(self, ring: RingInForce, liveness: PeerLiveness, quorum: QuorumDefaults) -> None:
        self._ring = ring
        self._liveness = liveness
        self._quorum = quorum

    def choose(
        self, partition: int, requested_mode: int, wanted: int = 0, *, reads: bool = False
    ) -> Slots:
        """Return the replica plan for a request in `partition`. HOT PATH.

        A `requested_mode` of 0 selects the default mode. `requested` is the request's R, W or
        consistency level, which matters only with multiple data centers (see `dc_replica_plan`).
        The plan for a write includes both replica sets of a moving range.
        """
        plan = self._in_first_row(partition, requested_mode, wanted, reads=reads)
        if reads or partition not in self._ring.moving:
            return plan
        return self._in_both_rows(plan, partition, wanted)

    def _in_first_row(
        self, partition: int, requested_mode: int, wanted: int, *, reads: bool
    ) -> Slots:
        """Return the plan for the replica set that serves reads."""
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
        entries = walk(preference, unreachable, self._ring.centers)
        filled = {entry.node: entry.primary for entry in entries if entry.node is not None}
        missing = tuple(entry.primary for entry in entries if entry.node is None)
        fallback_map = {
            entry.node: entry.primary
            for entry in entries
            if entry.node is not None and entry.hinted
        }
        others = tuple(node for node in filled if node != self._ring.name)
        return Slots(filled, missing, fallback_map, others, bool(missing or fallback_map))

    def _in_both_rows(self, slots: Slots, partition: int, wanted: int) -> Slots:
        """Extend `plan` with the other replica set of a moving range.

        Unreachable replicas in that set get a hint instead of a fallback.
        """
        ring, liveness = self._ring, self._liveness
        replicas = ring.moving[partition]
        reachable = {node: node for node in replicas if liveness.can_reach(node)}
        unreachable = [
            node for node in replicas if not (node in reachable or node in slots.missing)
        ]
        by_node = {**reachable, **slots.by_node}
        return Slots(
            by_node,
            (*slots.missing, *unreachable),
            slots.stand_ins,
            tuple(sorted(node for node in by_node if node != ring.name)),
            slots.degraded or bool(unreachable),
            only_far_centers_away=slots.only_far_centers_away and not unreachable,
            other_row=self._second_groups(replicas, reachable, wanted),
            in_read_row=slots,
        )

    def _second_groups(self, row: Row, there: Collection[str], wanted: int) -> tuple[Group, ...]:
        """Return the quorum for the other replica set, honoring a W that has since been raised."""
        needed = min(len(row), max(self._ring.moving_w, self._quorum.w))
        return (Group(needed, there, len(row)),)


@lru_cache(maxsize=1 << 16)
def _own_slots(primaries: tuple[str, ...], own: str) -> Slots:
    """Return the plan for the common case that all primaries are reachable."""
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
    fallbacks = slots.stand_ins
    summary = f"{len(slots.by_node) - len(fallbacks)} of {slots.size} replicas"
    unreachable = f" (unreachable: {', '.join(slots.away)})" if slots.away else ""
    if not fallbacks:
        return f"{summary} reachable{unreachable}"
    noun = "fallback nodes" if len(fallbacks) > 1 else "fallback node"
    return f"{summary} and {noun} {', '.join(fallbacks)} reachable{unreachable}"


def what_is_needed(slots: Slots, letter: str, count: int) -> str:
    """Describe the quorum: `W=2 required`."""
    return "majority required" if slots.groups else f"{letter}={count} required"


def who_is_silent(quorum: Quorum) -> str:
    """Return ` (no response from n2, n3)`, or "" if every node responded."""
    return _none_from([node for node in quorum.nodes if node not in quorum.acked])


def why_too_few(quorum: Quorum, slots: Slots, liveness: PeerLiveness, r: int) -> str:
    """Explain a missed read quorum: `1 of R=2 required replicas available (unavailable: n3)`.

    A fallback that responded without the key does not count toward R, but is not listed as
    unresponsive. Nor are nodes that the request stopped waiting for because it could no longer
    succeed.
    """
    empty = [node for node in quorum.lost if node in slots.stand_ins and liveness.can_reach(node)]
    if quorum.is_missed:
        pending = [node for node in quorum.nodes if quorum.is_waiting_for(node)]
        available = len(quorum.acked) + sum(node not in slots.stand_ins for node in pending)
        unavailable = [*(node for node in quorum.lost if node not in empty), *slots.missing]
        summary = f"{available} of R={r} required replicas available"
        summary += f" (unavailable: {', '.join(unavailable)})" if unavailable else ""
    else:
        unresponsive = [
            node for node in quorum.nodes if node not in quorum.acked and node not in empty
        ]
        summary = (
            f"{len(quorum.acked)} of R={r} required replicas responded{_none_from(unresponsive)}"
        )
    if not empty:
        return summary
    owners = ", ".join(slots.stand_ins[node] for node in empty)
    nodes, have = ("node", "has") if len(empty) == 1 else ("nodes", "have")
    return (
        f"{summary}; fallback {nodes} {', '.join(empty)} (for {owners}) {have} no data for the "
        "key, which does not prove that the key is absent"
    )


def _none_from(silent: list[str]) -> str:
    return f" (no response from {', '.join(silent)})" if silent else ""
