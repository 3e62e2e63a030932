"""Data centers: how many copies of a key each of them holds, and what it takes to agree.

A cluster names its data centers, or has one without a name. With names, each center has an N of its
own, and every partition has N owners in each. All of them together are the partition's row, and the
cluster's N counts them all. In a center a majority of its own owners makes a quorum.

A request says by its level in which centers it needs one:

    level    a write waits for                   a read waits for
    local    a majority in the client's center   a majority in the client's center
    quorum   W of all owners, wherever           R of all owners, wherever
    each     a majority in every center          a majority in the client's center

Reads of `quorum` see writes of `quorum`, and those of `each` see writes of `each`, from everywhere.
`local` sees what was written in its own center. Every write goes to all centers in the end,
whatever it waits for.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from enum import IntEnum

from kvctl_node.errors import ConfigError, InvalidRequestError

CENTER_PATTERN = re.compile(r"[a-z][a-z0-9-]{0,31}\Z")
SMALL_N_MAX = 3
"""A center whose N nobody chose has as many copies as it has nodes, up to this."""


class Level(IntEnum):
    """In which data centers a request needs a quorum.

    It travels in the place of a number of replicas, and is below 0 to be told from one.
    """

    LOCAL = -1
    QUORUM = -2
    EACH = -3

    @classmethod
    def parse(cls, text: str) -> Level:
        """`local`, `quorum` or `each`; raises `ConfigError` on anything else."""
        if text not in LEVELS:
            raise ConfigError(
                f"consistency level must be {', '.join(LEVELS[:-1])} or {LEVELS[-1]}, not {text!r}"
            )
        return cls[text.upper()]


LEVELS = tuple(level.name.lower() for level in Level)


def majority(n: int) -> int:
    """The fewest of `n` that any other so many have a member in common with."""
    return n // 2 + 1


def usual_replicas(centers: Sequence[str]) -> dict[str, int]:
    """Copies in each data center where nobody chose them; `centers` has one entry a node."""
    return {name: min(SMALL_N_MAX, count) for name, count in Counter(centers).items()}


def no_such_center(name: str, centers: Collection[str]) -> InvalidRequestError:
    """The error for a data center that somebody named, and that is none of `centers`."""
    return InvalidRequestError(
        f"unknown data center {name!r}",
        hint=f"use one of: {', '.join(centers)}"
        if centers
        else "omit the data center; this cluster does not define any",
    )


def check_centers(centers: Sequence[str], replicas: Mapping[str, int], *, n: int) -> None:
    """Raises `ConfigError` if the data centers of the nodes do not fit what is wanted of them.

    `centers`: of each node, "" for none. `n`: the cluster's N.
    """
    named = Counter(centers)
    if not (replicas or any(named)):
        return
    if "" in named:
        raise ConfigError(
            "only some of the nodes are assigned to a data center",
            hint='set a data center on every node, for example dc = "a"',
        )
    for name in (*named, *replicas):
        if not CENTER_PATTERN.match(name):
            raise ConfigError(
                f"invalid data center name {name!r}",
                hint="use up to 32 lower-case letters, digits or dashes, starting with a letter",
            )
    if len(named) < 2:
        raise ConfigError(
            f"only one data center is defined: {next(iter(named))}",
            hint="define at least two data centers, or none",
        )
    if replicas.keys() != named.keys():
        odd = sorted(replicas.keys() ^ named.keys())
        raise ConfigError(
            f"the data centers of the nodes ({', '.join(sorted(named))}) do not match those in "
            f"[replicas] ({', '.join(sorted(replicas)) or 'none'})",
            hint=f"define both nodes and a replication factor for {', '.join(odd)}",
        )
    for name, count in replicas.items():
        if not 1 <= count <= named[name]:
            raise ConfigError(
                f"the replication factor of data center {name} must be between 1 and its number "
                f"of nodes ({named[name]}), not {count}"
            )
    if sum(replicas.values()) != n:
        raise ConfigError(
            f"N={n} does not match the sum of the data centers' replication factors "
            f"({sum(replicas.values())})",
            hint=f"remove quorum.n, or set it to {sum(replicas.values())}",
        )
