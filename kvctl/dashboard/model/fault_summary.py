"""Short descriptions of injected faults, and of the nodes that they affect."""

from collections.abc import Mapping
from string import ascii_uppercase

from kvctl.analysis.cluster_view.connectivity import serving_nodes
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.timeline.fault_shapes import common_endpoints, endpoints
from kvctl.engine.fault_text import Effect, link_effect
from kvctl.health.links import Sides, connected_groups
from kvctl_node.protocol.link_fault import Link


def name_sides(sides: Sides, chosen: Mapping[str, str]) -> dict[str, str]:
    """Map each node to the letter of its side. Return no nodes if there is only one side.

    The letter that was `chosen` for a node goes to the first side that has such a node. The other
    sides get the remaining letters in order.
    """
    if len(sides) < 2:
        return {}
    named: dict[str, frozenset[str]] = {}
    for side in sides:
        wanted = {chosen[name] for name in side if name in chosen} - named.keys()
        if wanted:
            named[min(wanted)] = side
    # Any sides after Z are numbered, starting with 27.
    numbers = range(len(ascii_uppercase) + 1, len(sides) + 1)
    labels = [*ascii_uppercase, *map(str, numbers)]
    free_labels = [label for label in labels if label not in named]
    unnamed = [side for side in sides if side not in named.values()]
    named.update(zip(free_labels, unnamed, strict=False))
    return {name: label for label, side in named.items() for name in side}


def lettered_sides(
    view: ClusterView, planned: frozenset[Link] = frozenset()
) -> dict[str, frozenset[str]]:
    """Return the responding nodes of each side by letter, or under "" if there is only one side.

    A node that does not respond still counts for its side, so that an outage changes no letter.
    To preview a partition, pass the links that it would cut as `planned`.
    """
    sides = connected_groups(serving_nodes(view), view.assessment.links.broken | planned)
    if len(sides) < 2:
        return {"": sides[0]} if sides else {}
    cut = view.assessment.links.cut | planned
    groups = [set(side) for side in sides]
    detached = []
    # A silent node joins the only side to which it has an intact link. If there is no such side, it
    # forms a side with other silent nodes. If there are several, it belongs to none of them.
    for name in view.silent:
        linked = [
            group
            for side, group in zip(sides, groups, strict=True)
            if any(cut.isdisjoint(((name, peer), (peer, name))) for peer in side)
        ]
        if len(linked) == 1:
            linked[0].add(name)
        elif not linked:
            detached.append(name)
    indexes = {name: index for index, name in enumerate(view.nodes)}
    all_groups = [*map(frozenset, groups), *connected_groups(detached, cut)]
    # The largest group comes first, and the configuration order of the nodes breaks ties.
    ordered = sorted(
        all_groups, key=lambda group: (-len(group), min(indexes[name] for name in group))
    )
    letters = name_sides(tuple(ordered), view.side_letters)
    responding = (group.difference(view.silent) for group in ordered)
    return dict(sorted((letters[min(side)], side) for side in responding if side))


def letters_by_node(view: ClusterView, planned: frozenset[Link] = frozenset()) -> dict[str, str]:
    """Return the letter of each node in `lettered_sides`. Empty if there is only one side."""
    sides = lettered_sides(view, planned)
    if len(sides) < 2:
        return {}
    return {name: letter for letter, side in sides.items() for name in side}


def link_problems(view: ClusterView, side_names: Mapping[str, str]) -> dict[str, str]:
    """Map each node with a faulty link, clock or disk to a word for its most severe fault.

    A fault on all the links of one node marks only that node. Cuts between the sides of a partition
    are left out, because `side_names` already shows them.
    """
    problems: dict[str, str] = {}
    effects = list(Effect)
    for fault in sorted(view.faults.values(), key=lambda fault: effects.index(link_effect(fault))):
        if fault.cuts and not any(
            side_names.get(sender) == side_names.get(receiver)
            for sender, receiver in fault.node_links
            if all(name in view.nodes and view.nodes[name].answers for name in (sender, receiver))
        ):
            continue
        for name in common_endpoints(fault) or endpoints(fault):
            problems.setdefault(name, link_effect(fault).label)
        if not fault.disk_full:  # The node itself reports that it is read-only.
            effect = Effect.SKEW if fault.skew_ms else Effect.SLOW_DISK
            for name in fault.nodes or ():
                problems.setdefault(name, effect.label)
    return problems
