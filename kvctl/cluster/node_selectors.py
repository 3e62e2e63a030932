"""Node selectors: names such as `n1,n2`, and `@b` for all nodes in data center b."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from kvctl.text.node_names import split_list
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import no_such_center
from kvctl_node.errors import InvalidRequestError

CENTER_MARK = "@"


def nodes_by_center(config: ClusterConfig) -> dict[str, list[str]]:
    """Return the node names in each data center, or an empty dict if there are no data centers."""
    return {dc: [spec.name for spec in config.nodes if spec.dc == dc] for dc in config.replicas}


def nodes_meant(centers: Mapping[str, Sequence[str]], words: Iterable[str]) -> list[str]:
    """Expand each `@dc` selector to its nodes, and return all node names without duplicates.

    Raises `InvalidRequestError` for an unknown data center.
    """
    names: dict[str, None] = {}
    for selector in words:
        selected: Sequence[str] = [selector]
        if selector.startswith(CENTER_MARK):
            selected = _nodes_of(centers, selector.removeprefix(CENTER_MARK))
        names.update(dict.fromkeys(selected))
    return list(names)


def chosen_nodes(config: ClusterConfig, words: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct nodes that the selectors match, or all nodes if there are no selectors.

    A selector can be a comma-separated list. Raises `ConfigError` for an unknown node, and
    `InvalidRequestError` for an unknown data center.
    """
    names = nodes_meant(nodes_by_center(config), split_list(words))
    return tuple(config.node(name).name for name in names) or config.names


def check_names(names: Sequence[str], given: Iterable[str]) -> None:
    """Raise `InvalidRequestError` if any name in `given` is not in `names`."""
    for name in given:
        if name not in names:
            raise InvalidRequestError(
                f"unknown node {name!r}", hint=f"valid nodes: {', '.join(names)}"
            )


def _nodes_of(centers: Mapping[str, Sequence[str]], center: str) -> Sequence[str]:
    if center not in centers:
        raise no_such_center(center, centers)
    return centers[center]
