"""Which nodes are meant: by their names, or with `@b` all of a data center."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from kvctl.text.node_names import split_list
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import no_such_center
from kvctl_node.errors import InvalidRequestError

CENTER_MARK = "@"


def nodes_by_center(config: ClusterConfig) -> dict[str, list[str]]:
    """The nodes of each data center; empty where the cluster names none."""
    return {
        center: [spec.name for spec in config.nodes if spec.dc == center]
        for center in config.replicas
    }


def nodes_meant(centers: Mapping[str, Sequence[str]], words: Iterable[str]) -> list[str]:
    """Names as they are, and `@b` as the names of all nodes of b; each once.

    Raises `InvalidRequestError` for a data center that there is not.
    """
    names: dict[str, None] = {}
    for word in words:
        meant: Sequence[str] = [word]
        if word.startswith(CENTER_MARK):
            meant = _nodes_of(centers, word.removeprefix(CENTER_MARK))
        names.update(dict.fromkeys(meant))
    return list(names)


def chosen_nodes(config: ClusterConfig, words: Iterable[str]) -> tuple[str, ...]:
    """The named nodes of a cluster, each once; all if none is named. `n1,n2` names two.

    Raises `ConfigError`, `InvalidRequestError`.
    """
    names = nodes_meant(nodes_by_center(config), split_list(words))
    return tuple(config.node(name).name for name in names) or config.names


def check_names(names: Sequence[str], given: Iterable[str]) -> None:
    """Raises `InvalidRequestError` if one of the given names is no node."""
    for name in given:
        if name not in names:
            raise InvalidRequestError(
                f"unknown node {name!r}", hint=f"valid nodes: {', '.join(names)}"
            )


def _nodes_of(centers: Mapping[str, Sequence[str]], center: str) -> Sequence[str]:
    if center not in centers:
        raise no_such_center(center, centers)
    return centers[center]
