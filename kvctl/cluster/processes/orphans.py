"""Node processes whose directory was deleted, moved, or replaced by another cluster's.

The cluster ID on a process's command line determines which cluster it belongs to. The path does
not, because a recreated directory has a new ID and a moved directory keeps its ID. The process's
working directory shows where the cluster directory is now.

A process is *orphaned* if no cluster has its ID, at either the original or the current path. It is
*displaced* if its cluster exists, but the process uses an old path or its data directory is gone.

Such nodes exit within a second (`kvctl_node.runtime.deleted_directory_check`) unless they are
paused. Until then they can write to the directory that is now at their path, so no node is started
there. kvctl stops only processes that belong to no cluster on disk, or to the cluster that the
command targets.
"""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from kvctl.cluster.state.locked_state import LockedState
from kvctl.errors import AlreadyRunningError
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import (
    NodeProcess,
    ProcessState,
    find_background_processes,
    find_nodes,
    terminate_processes,
    wait_for_state,
)
from kvctl.text.node_names import summarize_list
from kvctl_node.config.permissions import is_missing
from kvctl_node.errors import StoreError
from kvctl_node.shell_quoting import shell_join, shell_quote

_EXIT_TIMEOUT_S = 5.0
"""How long to wait for a node to exit after its directory moves, which it detects in a second."""


def is_orphan(node: NodeProcess) -> bool:
    """Return True if the process belongs to no cluster on disk."""
    return owning_directory(node) is None


def owning_directory(node: NodeProcess) -> ClusterDirectory | None:
    """Return the directory of the process's cluster, or None if that cluster is gone.

    An unreadable directory, such as another user's, is assumed to own the process.
    """
    for path in dict.fromkeys((node.directory, node.working_directory or node.directory)):
        directory = ClusterDirectory(path)
        try:
            if directory.exists() and node.cluster_id in ("", directory.load_copy().cluster_id):
                return directory
        except StoreError, OSError:
            return directory
    return None


def was_started_in(node: NodeProcess, directory: Path) -> bool:
    """Return True if the process was started for this directory, under any equivalent path."""
    return node.directory == directory or node.directory.resolve() == directory.resolve()


def nodes_started_in(
    directory: ClusterDirectory,
) -> Iterator[tuple[NodeProcess, ClusterDirectory | None]]:
    """Yield each process that was started for this directory, and its cluster's current directory.

    The second item is `directory` itself if the cluster is still there, or None for an orphan.
    """
    for node in find_nodes():
        if was_started_in(node, directory.path):
            owner = owning_directory(node)
            is_here = owner is not None and owner.path.resolve() == directory.path.resolve()
            yield node, directory if is_here else owner


def stop_orphans(directory: ClusterDirectory) -> str:
    """Stop the orphans that were started for this directory. The caller must hold the lock.

    Returns a message that names them, or "" if there were none. Raises `AlreadyRunningError` if the
    nodes of a cluster that moved away do not exit, and `KvctlError` if an orphan cannot be stopped.
    """
    orphans, moved = [], []
    for node, owner in nodes_started_in(directory):
        if owner is None:
            orphans.append(node)
        elif owner is not directory:
            moved.append((node, owner))
    still_running = wait_for_state(
        [node.identity for node, _ in moved], ProcessState.GONE, timeout_s=_EXIT_TIMEOUT_S
    )
    for node, owner in moved:
        if node.identity in still_running:
            raise AlreadyRunningError(
                f"{node.name} (process {node.identity.pid}) is still running and could write to "
                f"{directory.path}, although its cluster was moved to {owner.path}",
                hint=f"run `KVCTL_HOME={shell_quote(str(owner.path.parent.parent))} "
                f"{shell_join('kvctl', '-c', owner.name, 'down')}` to stop it",
            )
    terminate_processes([node.identity for node in orphans])
    if not orphans:
        return ""
    named = summarize_list(f"{node.name} (process {node.identity.pid})" for node in orphans)
    return f"stopped {named}, left over from a deleted cluster in this directory"


def stop_leftover_processes(
    directory: ClusterDirectory, *, grace_s: float
) -> tuple[list[str], list[str]]:
    """Stop this directory's nodes and background processes.

    Nodes whose cluster has moved to another directory are left running. Returns the nodes that were
    stopped, and those that needed SIGKILL.
    """
    nodes = [node for node, owner in nodes_started_in(directory) if owner in (None, directory)]
    background = [
        process
        for process in find_background_processes(directory.path)
        if process.pid != os.getpid()
    ]
    forced = terminate_processes([node.identity for node in nodes] + background, grace_s=grace_s)
    return [process.name for process in nodes], [
        process.name for process in nodes if process.identity in forced
    ]


def stop_displaced(state: LockedState, names: Iterable[str]) -> None:
    """Stop the named nodes that use an old path, or whose data directory is gone.

    These nodes are about to exit, but would otherwise be mistaken for running ones.
    """
    selected = set(names)
    here = state.directory.path
    displaced = {
        node.identity
        for node in state.host_nodes
        if node.name in selected
        and node.cluster_id == state.config.cluster_id
        and node.working_directory is not None
        and node.working_directory == here.resolve()
        and not was_started_in(node, here)
    }
    for name, identity in state.processes(selected).items():
        if is_missing(state.directory.node(name)):
            displaced.add(identity)
    terminate_processes(list(displaced))
