"""The limit of open files: how many a process needs, and raising the limit to that.

A process without free file descriptors fails at unpredictable places. So the number it needs is
computed from the cluster's size before anything is opened. The soft limit, which is often low, is
raised. If the hard limit is too low, the process does not start, and says which number it needs.
"""

from __future__ import annotations

import os
from typing import NamedTuple

from kvctl_node.config import ClusterConfig
from kvctl_node.errors import OpenFilesError

_WISHED = 1 << 16
"""The soft limit is never raised beyond this, even if the hard one is higher."""
_CLIENTS = 64
"""Connections of clients, for which a node keeps room at least."""
_TIERS = 5
"""Tiers of tables: with a fanout of 8 and memtables of 16 MiB the fifth begins at 64 GiB."""
MERGE_PATIENCE = 3
"""A run of tables may become this many times as long as it has to be before it is merged
(`kvctl_node.storage.maintenance`)."""


class NodeFiles(NamedTuple):
    """What a node has open at the same time, at most."""

    own: int
    """Standard streams, database, logs, locks, and the sockets it listens on."""
    peers: int
    """Connections with the other nodes, each way, and what watches them."""
    tables: int
    """SSTables, those being merged included."""
    clients: int

    @property
    def total(self) -> int:
        """All together."""
        return sum(self)


def node_files(config: ClusterConfig) -> NodeFiles:
    """What a node of this cluster needs."""
    return NodeFiles(
        own=32,
        peers=6 * (len(config.nodes) - 1),
        tables=(MERGE_PATIENCE + _TIERS) * config.storage.compaction_fanout,
        clients=_CLIENTS,
    )


def client_files(nodes: int) -> int:
    """The open files of a client of this many nodes, or of a command that asks each of them."""
    return 32 + 6 * nodes


def check_hard_limit(needed: int, whom: str) -> None:
    """Raises `OpenFilesError` if a process started by this one could not have so many files open.

    `whom` says who needs them: "each of the 5 nodes".
    """
    import resource  # a quick command does without, and its import takes a third of a millisecond

    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= hard < needed:  # RLIM_INFINITY is negative
        raise OpenFilesError(
            f"{whom} needs up to {needed} open files, but the system limit is {hard}",
            hint=f"raise the hard limit on open files (`ulimit -n`) to at least {needed}",
        )


def allow_open_files(needed: int, whom: str) -> None:
    """Raise this process's soft limit if it is below `needed`. Raises `OpenFilesError` if the hard
    one is, too."""
    if os.sysconf("SC_OPEN_MAX") >= needed:
        return
    check_hard_limit(needed, whom)
    raise_soft_limit(needed)


def allow_connections(wished: int, own: int) -> int:
    """Raise the soft limit for `own` files and for connections; how many of these it allows.

    At least one: a process that cannot have its own files fails when it opens them.
    """
    import resource

    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    allowed = wished if hard < 0 else max(1, min(wished, hard - own))
    raise_soft_limit(own + allowed)
    return allowed


def raise_soft_limit(needed: int) -> None:
    """Raise the soft limit towards the hard one; to `needed`, which that allows, at least."""
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wished = max(needed, _WISHED if hard < 0 else min(hard, _WISHED))
    for limit in (wished, needed):
        if 0 <= soft < limit:
            try:
                resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
            except (ValueError, OSError):
                continue  # macOS allows less than its hard limit says
            return
