"""Node processes whose directory was removed, moved, or replaced by another cluster's.

The cluster id on its command line tells to which cluster a process belongs. The path does not: a
directory that was removed and made again has another id, and one that was moved keeps its id. The
working directory of the process tells where the cluster's directory is now.

    stray       no cluster on disk has its id: neither where it was started nor where that is now
    displaced   of a cluster that is there, but started for another place, or its own data are gone

Such nodes end by themselves within a second (`kvctl_node.runtime.directory_watch`), unless they are
paused. Until then they may write into the directory that is there now, so no node is started there.
kvctl ends only processes that belong to no cluster on disk, or to the cluster that the command is
about.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from kvctl.cluster.processes.discovery import (
    FoundNode,
    ProcessState,
    end_processes,
    find_deferred,
    find_nodes,
    wait_state,
)
from kvctl.cluster.state.locked_state import HeldState
from kvctl.errors import AlreadyRunningError
from kvctl.paths import ClusterDirectory
from kvctl.text.escaping import command, quoted
from kvctl_node.errors import StoreError

_NOTICE_S = 5.0
"""A node notices within a second that its directory was moved."""


def is_stray(node: FoundNode) -> bool:
    """Whether no cluster on disk claims the process."""
    return home_of(node) is None


def home_of(node: FoundNode) -> ClusterDirectory | None:
    """The directory of the cluster the process belongs to; None if that is not there any more.

    A directory that cannot be looked into, such as another user's, has the benefit of the doubt.
    """
    for path in dict.fromkeys((node.directory, node.working_directory or node.directory)):
        directory = ClusterDirectory(path)
        try:
            if directory.exists() and node.cluster_id in ("", directory.load_copy().cluster_id):
                return directory
        except (StoreError, OSError):
            return directory
    return None


def is_in(node: FoundNode, directory: Path) -> bool:
    """Whether the process was started for this directory, however it is spelled."""
    return node.directory == directory or node.directory.resolve() == directory.resolve()


def started_for(directory: ClusterDirectory) -> Iterator[tuple[FoundNode, ClusterDirectory | None]]:
    """The processes that were started for this directory, and the one where their cluster is now:
    this very one, or None for a stray."""
    for node in find_nodes():
        if is_in(node, directory.path):
            home = home_of(node)
            is_here = home is not None and home.path.resolve() == directory.path.resolve()
            yield node, directory if is_here else home


def clear_place(directory: ClusterDirectory) -> str:
    """End the strays that were started for this directory; the caller holds its lock.

    Returns a sentence that names them, "" if there were none. Raises `AlreadyRunningError` if nodes
    of a cluster that was moved away from here do not end, `KvctlError` if a stray cannot be ended.
    """
    strays, moved = [], []
    for node, home in started_for(directory):
        if home is None:
            strays.append(node)
        elif home is not directory:
            moved.append((node, home))
    left = wait_state([node.identity for node, _ in moved], ProcessState.GONE, timeout_s=_NOTICE_S)
    for node, home in moved:
        if node.identity in left:
            raise AlreadyRunningError(
                f"{node.name} (process {node.identity.pid}) could still write to "
                f"{directory.path}, although its cluster was moved to {home.path}",
                hint=f"run `KVCTL_HOME={quoted(str(home.path.parent.parent))} "
                f"{command('kvctl', '-c', home.name, 'down')}` to stop it",
            )
    end_processes([node.identity for node in strays])
    if not strays:
        return ""
    named = ", ".join(f"{node.name} (process {node.identity.pid})" for node in strays)
    return f"stopped {named}, left over from a deleted cluster in this directory"


def end_unclaimed(directory: ClusterDirectory, *, grace_s: float) -> tuple[list[str], list[str]]:
    """End what still runs for this directory, and belongs to no cluster elsewhere: nodes, and what
    was left behind to act later. Returns the nodes, and those of them that had to be killed."""
    nodes = [node for node, home in started_for(directory) if home in (None, directory)]
    helpers = [one for one in find_deferred(directory.path) if one.pid != os.getpid()]
    stubborn = end_processes([node.identity for node in nodes] + helpers, grace_s=grace_s)
    return [one.name for one in nodes], [one.name for one in nodes if one.identity in stubborn]


def end_displaced(held: HeldState, names: Iterable[str]) -> None:
    """End those of the cluster's nodes that were started for another place, or whose data directory
    is gone: they are about to end by themselves, and would be taken for running."""
    wanted = set(names)
    here = held.directory.path
    displaced = {
        node.identity
        for node in held.found
        if node.name in wanted
        and node.cluster_id == held.config.cluster_id
        and node.working_directory is not None
        and node.working_directory == here.resolve()
        and not is_in(node, here)
    }
    for name, identity in held.processes(wanted).items():
        if not held.directory.node(name).is_dir():
            displaced.add(identity)
    end_processes(list(displaced))
