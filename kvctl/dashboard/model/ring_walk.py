"""The clockwise walk from a key's token to its primary replicas and fallback nodes."""

from typing import NamedTuple

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.diagrams.range_strip import RangeStrip
from kvctl.health.links import reachability
from kvctl_node.ring.preference_list import Slot, assign_slots


class KeyWalk(NamedTuple):
    """The primary replicas and fallback nodes of one key."""

    key: str
    partition: int
    primaries: tuple[str, ...]
    fallbacks: tuple[str, ...]
    """The fallback nodes that are not currently in use, in clockwise order."""
    slots: tuple[Slot, ...]
    """The nodes that would store a write coordinated on the largest side of the network."""


def walk_key(view: ClusterView, key: str) -> KeyWalk | None:
    """Locate `key` on the current ring, or return None if the ring is not known yet."""
    ring = view.ring
    if ring is None:
        return None
    partition = ring.partition_of(key.encode("utf-8"))
    preference = ring.preference_list(partition).without_fallbacks(view.transitional)
    sides = reachability(serving_nodes(view), view.assessment.links.broken).values()
    usable: frozenset[str] = max(sides, key=len, default=frozenset())
    unreachable = [name for name in ring.members if name not in usable]
    node_dcs = {name: node.declared.dc for name, node in view.nodes.items()}
    if view.quorum.mode == "strict" or key.startswith(view.linearizable):
        slots = [Slot(name, name if name in usable else None) for name in preference.primaries]
    else:
        slots = assign_slots(preference, unreachable, node_dcs)
    active_fallbacks = {slot.node for slot in slots if slot.hinted}
    return KeyWalk(
        key,
        partition,
        preference.primaries,
        tuple(name for name in preference.fallbacks if name not in active_fallbacks),
        tuple(slots),
    )


def strip_around(view: ClusterView, index: int) -> RangeStrip:
    """Return the strip for a range of the view's ring, which must be known."""
    ring = view.ring
    assert ring is not None
    incoming: dict[int, list[str]] = {}
    for name, changes in view.changes.items():
        for moving in {*changes.lacking, *changes.streamed}:
            if name not in ring.owners[moving]:
                incoming.setdefault(moving, []).append(name)
    fallbacks = ring.preference_list(index).without_fallbacks(view.transitional).fallbacks
    return RangeStrip(ring.owners, index, fallbacks, incoming)
