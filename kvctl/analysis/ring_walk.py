"""Walks from a key's position on the ring clockwise to its owners and their stand-ins."""

from __future__ import annotations

from typing import NamedTuple

from kvctl.analysis.model.connectivity import cut_links, reach_of, serving_nodes
from kvctl.analysis.model.state import ClusterView
from kvctl_node.ring.preference_list import Slot, walk


class KeyWalk(NamedTuple):
    """The owners and stand-ins of one key."""

    key: str
    partition: int
    primaries: tuple[str, ...]
    fallbacks: tuple[str, ...]
    """The next stand-ins, clockwise."""
    slots: tuple[Slot, ...]
    """The nodes that would store a write now, as seen from the largest side."""


def walk_key(view: ClusterView, key: str) -> KeyWalk | None:
    """Walk the current ring for a key; None if no ring is known."""
    ring = view.ring
    if ring is None:
        return None
    partition = ring.partition_of(key.encode("utf-8"))
    preference = ring.preference_list(partition)
    sides = reach_of(serving_nodes(view), cut_links(view)).values()
    usable: frozenset[str] = max(sides, key=len, default=frozenset())
    unreachable = [name for name in ring.members if name not in usable]
    centers = {name: node.declared.dc for name, node in view.nodes.items()}
    slots = walk(preference, unreachable, centers)
    if view.quorum.mode == "strict":
        slots = [Slot(one.primary, None if one.hinted else one.node) for one in slots]
    standing_in = {slot.node for slot in slots if slot.hinted}
    return KeyWalk(
        key,
        partition,
        preference.primaries,
        tuple(name for name in preference.fallbacks if name not in standing_in),
        tuple(slots),
    )
