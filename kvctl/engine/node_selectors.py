"""Node selectors: names such as `n1,n2`, and `@b` for all nodes in data center or zone b."""

from collections.abc import Iterable, Mapping, Sequence

from kvctl.text.node_names import split_list, summarize_list
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import InvalidRequestError

DC_PREFIX = "@"


def nodes_by_dc(config: ClusterConfig) -> dict[str, list[str]]:
    """Return the node names in each data center, or an empty dict if there are no data centers."""
    return {dc: [spec.name for spec in config.nodes if spec.dc == dc] for dc in config.replicas}


def node_groups(config: ClusterConfig) -> dict[str, list[str]]:
    """Return the nodes that each `@NAME` selects: a data center, or else a zone of that name."""
    return nodes_by_zone((spec.name, spec.zone) for spec in config.nodes) | nodes_by_dc(config)


def nodes_by_zone(zones: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    """Group (node, zone) pairs by zone, omitting the nodes that have none."""
    groups: dict[str, list[str]] = {}
    for node, zone in zones:
        if zone:
            groups.setdefault(zone, []).append(node)
    return groups


def expand_selectors(dc_nodes: Mapping[str, Sequence[str]], selectors: Iterable[str]) -> list[str]:
    """Expand each `@NAME` selector to its nodes, and return all node names without duplicates.

    `dc_nodes` comes from `node_groups`. Raises `InvalidRequestError` for a name that it lacks.
    """
    names: dict[str, None] = {}
    for selector in selectors:
        selected: Sequence[str] = [selector]
        if selector.startswith(DC_PREFIX):
            selected = _nodes_in_group(dc_nodes, selector.removeprefix(DC_PREFIX))
        names.update(dict.fromkeys(selected))
    return list(names)


def select_nodes(config: ClusterConfig, selectors: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct nodes that the selectors match, or all nodes if there are no selectors.

    A selector can be a comma-separated list. Raises `ConfigError` for an unknown node, and
    `InvalidRequestError` for an unknown data center or zone.
    """
    names = expand_selectors(node_groups(config), split_list(selectors))
    return tuple(config.node(name).name for name in names) or config.names


def check_names(names: Sequence[str], given: Iterable[str]) -> None:
    """Raise `InvalidRequestError` if any name in `given` is not in `names`."""
    for name in given:
        if name not in names:
            raise InvalidRequestError(
                f"unknown node {name!r}",
                hint=f"valid nodes: {summarize_list(names)}",
                rejected=name,
            )


def assume_nodes(selectors: Iterable[str]) -> tuple[list[str], dict[str, list[str]]]:
    """Return the nodes and `@NAME` groups of a cluster that has everything that is selected.

    Each group has two nodes, and two more are not selected. Their names are phrases, which suit an
    error message. Raises `ConfigError` for a name that no node can have.
    """
    names, groups = ["any node", "another node"], {}
    for selector in dict.fromkeys(selectors):
        if selector.startswith(DC_PREFIX):
            members = [selector, f"another node of {selector}"]
            groups[selector.removeprefix(DC_PREFIX)] = members
            names += members
        else:
            NodeSpec(selector).validate()
            names.append(selector)
    return names, groups


def _nodes_in_group(groups: Mapping[str, Sequence[str]], name: str) -> Sequence[str]:
    if name not in groups:
        if groups:
            hint = f"use one of: {', '.join(groups)}"
        else:
            hint = "name the nodes instead; this cluster has no data centers or zones"
        raise InvalidRequestError(f"unknown data center or zone {name!r}", hint=hint)
    return groups[name]
