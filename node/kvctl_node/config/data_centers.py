"""Per-data-center replication factors and consistency levels.

A cluster has either several named data centers or a single unnamed one. Each named data center has
its own replication factor, and every token range has that many replicas there. The cluster's N is
the total across all data centers. A quorum within a data center is a majority of its replicas.

A request's consistency level determines where it needs a quorum:

    level    a write waits for                   a read waits for
    local    a majority in the client's DC       a majority in the client's DC
    quorum   W of all replicas, in any DC        R of all replicas, in any DC
    each     a majority in every DC              a majority in the client's DC

In any data center, `quorum` reads see `quorum` writes, and `each` reads see `each` writes. `local`
reads see the writes made in their own data center. Every write eventually reaches all data centers,
regardless of its level.
"""

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from enum import IntEnum
from typing import Literal

from kvctl_node.errors import ConfigError, InvalidRequestError

DC_NAME_PATTERN = re.compile(r"[a-z][a-z0-9-]{0,31}\Z")
DEFAULT_DC_REPLICAS_MAX = 3
"""A data center's replication factor defaults to its number of nodes, up to this limit."""


class ConsistencyLevel(IntEnum):
    """The consistency level, which selects the data centers in which a request needs a quorum.

    On the wire it replaces R or W, so the values are negative to distinguish them from counts.
    """

    LOCAL = -1
    QUORUM = -2
    EACH = -3

    @classmethod
    def parse(cls, text: str) -> ConsistencyLevel:
        """Parse `local`, `quorum` or `each`. Raises `ConfigError` for any other value."""
        if text not in CONSISTENCY_LEVELS:
            raise ConfigError(
                f"consistency level must be {', '.join(CONSISTENCY_LEVELS[:-1])} or "
                f"{CONSISTENCY_LEVELS[-1]}, not {text!r}"
            )
        return cls[text.upper()]


CONSISTENCY_LEVELS = tuple(level.name.lower() for level in ConsistencyLevel)


Quorum = int | Literal["one", "quorum", "all"]
"""A read or write quorum: a number of replicas, or the name of one."""
QUORUM_NAMES = ("one", "quorum", "all")


def quorum_size(quorum: Quorum, n: int) -> int:
    """Return the number of replicas that a named quorum stands for.

    A value that is not a quorum name is returned unchanged.
    """
    if quorum == "one":
        return 1
    if quorum == "quorum":
        return majority(n)
    return n if quorum == "all" else quorum


def majority(n: int) -> int:
    """Return the smallest quorum size for which any two quorums of `n` members overlap."""
    return n // 2 + 1


def default_dc_replicas(node_dcs: Sequence[str]) -> dict[str, int]:
    """Return each data center's default replication factor, given every node's data center."""
    return {name: min(DEFAULT_DC_REPLICAS_MAX, count) for name, count in Counter(node_dcs).items()}


def unknown_dc_error(name: str, known_dcs: Collection[str]) -> InvalidRequestError:
    """Return the error for a data center name that is not in `known_dcs`."""
    return InvalidRequestError(
        f"unknown data center {name!r}",
        hint=f"use one of: {', '.join(known_dcs)}"
        if known_dcs
        else "omit the data center; this cluster does not define any",
    )


def validate_data_centers(node_dcs: Sequence[str], replicas: Mapping[str, int], *, n: int) -> None:
    """Raise `ConfigError` if the nodes' data centers do not match the replication factors.

    `node_dcs` has the data center of each node, or "" for a node without one. `n` is the cluster's
    total replication factor.
    """
    node_counts = Counter(node_dcs)
    if not (replicas or any(node_counts)):
        return
    if "" in node_counts:
        raise ConfigError(
            "only some of the nodes are assigned to a data center",
            hint='set a data center on every node, for example dc = "a"',
        )
    for name in (*node_counts, *replicas):
        if not DC_NAME_PATTERN.match(name):
            raise ConfigError(
                f"invalid data center name {name!r}",
                hint="use up to 32 lower-case letters, digits or dashes, starting with a letter",
            )
    if len(node_counts) < 2:
        raise ConfigError(
            f"only one data center is defined: {next(iter(node_counts))}",
            hint="define at least two data centers, or none",
        )
    if replicas.keys() != node_counts.keys():
        mismatched = sorted(replicas.keys() ^ node_counts.keys())
        raise ConfigError(
            f"the data centers of the nodes ({', '.join(sorted(node_counts))}) do not match those "
            f"in [replicas] ({', '.join(sorted(replicas)) or 'none'})",
            hint=f"define at least one node and a replication factor for {', '.join(mismatched)}",
        )
    for name, count in replicas.items():
        if not 1 <= count <= node_counts[name]:
            raise ConfigError(
                f"the replication factor of data center {name} must be between 1 and its number "
                f"of nodes ({node_counts[name]}), not {count}"
            )
    if sum(replicas.values()) != n:
        raise ConfigError(
            f"N={n} does not match the sum of the data centers' replication factors "
            f"({sum(replicas.values())})",
            hint=f"remove quorum.n, or set it to {sum(replicas.values())}",
        )
