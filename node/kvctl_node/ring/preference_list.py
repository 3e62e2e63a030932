"""Preference lists: the primary replicas of a partition, followed by its fallback nodes.

The N replicas in the partition map are the **primaries**. All other members are **fallbacks**, in
the order in which they first appear as replicas of the following partitions, walking clockwise.
Adjacent partitions have different replicas, so the load of a failed node spreads over all the
others.

                 clockwise ──▶
    partition    41        42        43        44
    replicas     n1 n4 n2  n4 n5 n1  n3 n1 n5  n2 n3 n6
                 ╰──┬───╯     ▲      ▲               ▲
                primaries     ╰──────┴── fallbacks ──╯    of partition 41: n5, n3, n6

A preference list has N **slots**, one per primary. The slot of an unreachable primary goes to the
first reachable fallback that has no slot yet. That fallback is bound to the primary: it stores the
hint for the primary, and the two count only once toward a quorum.

Fallbacks are chosen without regard to zones, because they hold the data only until the primary
returns. They do come from the primary's data center, so that a write acknowledged by a data center
is stored there.

Source: DeCandia et al., "Dynamo: Amazon's Highly Available Key-value Store", SOSP 2007, sections
4.3 and 4.6.
"""

from collections.abc import Collection, Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

SINGLE_DC: Mapping[str, str] = MappingProxyType({})
"""The node-to-data-center mapping of a cluster that has no named data centers."""


class PreferenceList(NamedTuple):
    """All cluster members, in the order in which they serve one partition."""

    primaries: tuple[str, ...]
    """The N primary replicas, in preference order."""
    fallbacks: tuple[str, ...]
    """All other members, in clockwise order."""

    def without_fallbacks(self, names: Collection[str]) -> PreferenceList:
        """Return the list without `names` among its fallback nodes."""
        fallbacks = tuple(node for node in self.fallbacks if node not in names)
        return PreferenceList(self.primaries, fallbacks)


class Slot(NamedTuple):
    """One of the N entries of a preference list, with the node that serves it."""

    primary: str
    """The primary replica that this entry belongs to."""
    node: str | None
    """The node that serves the entry: the primary, its fallback, or None."""

    @property
    def hinted(self) -> bool:
        """Whether a fallback node serves this entry and must store a hint for the primary."""
        return self.node is not None and self.node != self.primary


def build_preference_list(
    partition: int, owners: Sequence[tuple[str, ...]], members: Sequence[str]
) -> PreferenceList:
    """Build the preference list of a partition by walking the ring clockwise.

    A member whose capacity is too small for even one replica appears nowhere on the ring. Such
    members come last, in the order of `members`.
    """
    primaries = owners[partition]
    # Use a dict as an ordered set, because the order of a set depends on PYTHONHASHSEED.
    seen = dict.fromkeys(primaries)
    partitions = len(owners)
    for step in range(1, partitions):
        if len(seen) == len(members):
            break
        for owner in owners[(partition + step) % partitions]:
            seen[owner] = None
    for member in members:
        seen[member] = None
    return PreferenceList(primaries, tuple(seen)[len(primaries) :])


def assign_slots(
    preference: PreferenceList,
    unreachable: Collection[str],
    dc_by_node: Mapping[str, str] = SINGLE_DC,
) -> list[Slot]:
    """Assign a node to each of the N slots, replacing unreachable primaries with fallbacks.

    Each node fills at most one slot, and only in its own data center. If the fallbacks run out, the
    remaining slots have no node.
    """
    available = [node for node in preference.fallbacks if node not in unreachable]
    slots = []
    for primary in preference.primaries:
        node: str | None = primary
        if primary in unreachable:
            dc = dc_by_node.get(primary)
            node = next(
                (candidate for candidate in available if dc_by_node.get(candidate) == dc), None
            )
            if node is not None:
                available.remove(node)
        slots.append(Slot(primary, node))
    return slots
