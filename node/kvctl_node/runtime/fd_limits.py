"""Estimating the number of file descriptors that a process needs, and raising its limit.

A process that runs out of file descriptors fails unpredictably, so the requirement is computed from
the cluster's size before anything is opened. The soft limit, which is often low, is raised. If the
hard limit is too low, the process fails at startup and reports the number that it needs.
"""

import os
from typing import NamedTuple

from kvctl_node.config import ClusterConfig
from kvctl_node.errors import OpenFilesError

_PREFERRED_SOFT_LIMIT = 1 << 16
"""The soft limit is raised to this value at most, unless the process needs more."""
_MACOS_OPEN_MAX = 10_240
_PRACTICALLY_UNLIMITED = 1 << 24
_CLIENTS = 64
"""Minimum number of client connections that a node reserves descriptors for."""
_TIERS = 5
"""Number of SSTable tiers. With a fanout of 8 and 16 MiB memtables, the fifth starts at 64 GiB."""
COMPACTION_BACKLOG_FACTOR = 3
"""A run of SSTables can grow to this multiple of the fanout before it is compacted (see
`kvctl_node.storage.maintenance`).
"""


class NodeFdBudget(NamedTuple):
    """The maximum number of file descriptors that a node has open, by purpose."""

    own: int
    """Standard streams, the database, logs, locks and listening sockets."""
    peers: int
    """Connections to and from the other nodes, and their socket monitors."""
    tables: int
    """SSTables, including those being compacted."""
    clients: int

    @property
    def total(self) -> int:
        return sum(self)


def node_fd_budget(config: ClusterConfig) -> NodeFdBudget:
    """Return the file descriptors that each node of the cluster needs."""
    return NodeFdBudget(
        own=32,
        peers=6 * (len(config.nodes) - 1),
        tables=(COMPACTION_BACKLOG_FACTOR + _TIERS) * config.storage.compaction_fanout,
        clients=_CLIENTS,
    )


def client_fd_budget(nodes: int) -> int:
    """Return the file descriptors that a client or command needs to connect to `nodes` nodes."""
    return 32 + 6 * nodes


def check_hard_limit(needed: int, subject: str) -> None:
    """Raise `OpenFilesError` if the hard limit, which child processes inherit, is below `needed`.

    `subject` names the process in the error message, for example "each of the 5 nodes".
    """
    import resource  # Imported late, because short commands do not need it.

    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= hard < needed:  # RLIM_INFINITY is negative
        raise OpenFilesError(
            f"{subject} needs up to {needed} open files, but the system limit is {hard}",
            hint=f"raise the hard limit on open files (`ulimit -n`) to at least {needed}",
        )


def ensure_fd_limit(needed: int, subject: str) -> None:
    """Increase this process's soft limit if it is below `needed`.

    Raises `OpenFilesError` if the hard limit is also too low.
    """
    if os.sysconf("SC_OPEN_MAX") >= needed:
        return
    check_hard_limit(needed, subject)
    raise_soft_limit(needed)


def ensure_spare_fds(count: int, subject: str) -> None:
    """Increase this process's soft limit unless `count` more files can be opened.

    Raises `OpenFilesError` if the hard limit is also too low.
    """
    limit = os.sysconf("SC_OPEN_MAX")
    if not 0 <= limit <= _PRACTICALLY_UNLIMITED:
        return
    # Descriptors are used in order, so a search from the top is short unless few are free.
    free = 0
    for descriptor in reversed(range(limit)):
        if free >= count:
            break
        if not _is_open(descriptor):
            free += 1
    ensure_fd_limit(limit - free + count, subject)


def has_spare_fds(count: int, *, checks_all: bool = False) -> bool:
    """Return whether the `count` highest descriptors are free.

    Descriptors are used in order, so only the lowest of them is checked by default. Pass
    `checks_all` after a shortage, which may have left gaps.
    """
    limit = os.sysconf("SC_OPEN_MAX")
    if not 0 <= limit <= _PRACTICALLY_UNLIMITED:  # -1 means no limit.
        return True
    checked = range(limit - count, limit) if checks_all else [limit - count]
    return limit > count and not any(map(_is_open, checked))


def _is_open(descriptor: int) -> bool:
    try:
        os.fstat(descriptor)
    except OSError:
        return False
    return True


def reserve_connection_fds(requested: int, own: int) -> int:
    """Raise the soft limit to fit the process's `own` files and the `requested` connections.

    Return how many connections fit, which is at least 1. If even the process's own files do not
    fit, the error occurs later, when it opens them.
    """
    import resource

    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    allowed = requested if hard < 0 else max(1, min(requested, hard - own))
    raise_soft_limit(own + allowed)
    return allowed


def raise_soft_limit(needed: int) -> None:
    """Increase the soft limit toward the hard limit, and to at least `needed`.

    `needed` must not exceed the hard limit.
    """
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    preferred = max(needed, _PREFERRED_SOFT_LIMIT if hard < 0 else min(hard, _PREFERRED_SOFT_LIMIT))
    for limit in (preferred, max(needed, min(preferred, _MACOS_OPEN_MAX)), needed):
        if 0 <= soft < limit:
            try:
                resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
            except ValueError, OSError:
                continue  # macOS allows less than the hard limit that it reports.
            return
