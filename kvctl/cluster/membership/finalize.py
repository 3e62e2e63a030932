"""Cleanup after a membership change: stop decommissioned nodes and remove their directories.

The configuration is also updated to match the nodes, because N depends on the number of members in
a small cluster.

A removed node keeps running until enough other nodes use the topology without it. Until then, it
may be the only node that knows the decision. A joining node is kept while the vote on adding it can
still succeed: while any node reports a vote, or while a member that may hold the proposal is
unresponsive.

A decommissioned node has streamed all of its data, so its directory is deleted. A force-removed
node may hold the only copy of a record, so its directory is moved aside.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import msgspec

from kvctl.cluster.lifecycle.nodes import stop_nodes
from kvctl.cluster.membership.progress import are_voting, newest_response
from kvctl.cluster.monitoring.admin_client import RESPONSE_TIMEOUT_S, AdminClient
from kvctl.cluster.monitoring.admin_connections import Snapshots
from kvctl.cluster.processes.spawn import spawn_membership_finalizer
from kvctl.cluster.state.autoscale import untrack_added_node
from kvctl.cluster.state.locked_state import LockedState
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl.engine.config_diff import with_capacities, with_quorum
from kvctl.errors import HomeError
from kvctl.paths import REMOVED_FOLDER, make_private_directory
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.admin_messages import CHANGES, ChangesAnswer


def finalize_change(state: LockedState) -> None:
    """Sync the configuration with the nodes, and remove non-members that are safe to stop."""
    with AdminClient(state.directory, state.config) as nodes:
        responses = nodes.broadcast(CHANGES)
        snapshots = nodes.connections.query_status(responses, timeout_s=RESPONSE_TIMEOUT_S)
    state.record_snapshots(snapshots)
    _sync_quorum(state, snapshots)
    _sync_capacities(state, newest_response(responses))
    for name in removable_nodes(state.config.names, responses, state.run):
        is_decommissioned = name in responses and not state.run.node(name).given_up
        discard_node(state, name, is_empty=is_decommissioned)


def resume_change(state: LockedState) -> None:
    """Take over a change that no command is waiting for.

    The change is finalized now if possible, and otherwise by a background process. This is needed
    if the cluster was stopped during the change, or if the command that began the change was
    killed.
    """
    finalize_change(state)
    with AdminClient(state.directory, state.config) as nodes:
        responses = nodes.broadcast(CHANGES)
    newest = newest_response(responses)
    if newest is None:
        return
    if newest.pending or are_voting(responses) or newest.members.keys() != set(state.config.names):
        spawn_membership_finalizer(state.directory)


def _sync_quorum(state: LockedState, snapshots: Snapshots) -> None:
    """Save the N, R and W that the nodes use, if their N differs from the configuration."""
    newest = max(snapshots.values(), key=lambda snapshot: snapshot.ring_epoch, default=None)
    config = state.config
    if newest is None or (newest.quorum.n, newest.replicas) == (config.quorum.n, config.replicas):
        return
    quorum = QuorumConfig(**msgspec.structs.asdict(newest.quorum))
    state.save(msgspec.structs.replace(with_quorum(config, quorum), replicas=newest.replicas))


def _sync_capacities(state: LockedState, newest: ChangesAnswer | None) -> None:
    """Save the capacities that the nodes use, because a change may have been rolled back."""
    if newest is not None and newest.epoch and not newest.pending:
        config = with_capacities(state.config, newest.capacities)
        if config != state.config:
            state.save(config)


def undecided_joiners(
    names: Sequence[str], responses: Mapping[str, ChangesAnswer], run: ClusterRun
) -> tuple[str, ...]:
    """Return the joining nodes that may still become members.

    An unresponsive member may hold an undecided proposal to add them. A proposal applies to one
    epoch, so it expires as soon as a later topology is decided.
    """
    newest = newest_response(responses)
    if newest is None or newest.members.keys() - newest.lost <= responses.keys():
        return ()
    return tuple(
        name
        for name in names
        if name not in newest.members and run.node(name).proposed_epoch > newest.epoch
    )


def removable_nodes(
    names: tuple[str, ...], responses: Mapping[str, ChangesAnswer], run: ClusterRun | None = None
) -> Iterator[str]:
    """Yield the nodes that are not members, cannot become members, and are safe to stop.

    `run` records which nodes were proposed as members.
    """
    newest = newest_response(responses)
    if newest is None or not newest.epoch:
        return
    remaining = newest.members.keys() - newest.lost
    up_to_date = [
        name for name in remaining if name in responses and responses[name].epoch == newest.epoch
    ]
    is_final = 2 * len(up_to_date) > len(remaining) and not are_voting(responses)
    undecided = undecided_joiners(names, responses, run) if run else ()
    for name in names:
        may_stop = name in responses and responses[name].may_stop
        if name not in newest.members and name not in undecided and (is_final or may_stop):
            yield name


def discard_node(state: LockedState, name: str, *, is_empty: bool) -> None:
    """Stop a non-member and remove its directory, so that its name can be reused.

    If `is_empty` is true, the directory holds nothing of value and is deleted. Otherwise it is
    moved aside. The node's encryption key is kept, because clients associate it with the name.
    """
    stop_nodes(state, (name,))
    specs = tuple(spec for spec in state.config.nodes if spec.name != name)
    state.save(msgspec.structs.replace(state.config, nodes=specs))
    path = state.directory.node(name)
    try:
        if path.exists():
            aside = _unused_path(state.directory.path / REMOVED_FOLDER, name)
            path.rename(aside)
            if is_empty:
                shutil.rmtree(aside)
    except OSError as error:
        raise HomeError(f"cannot remove node directory {path}: {error.strerror}") from error
    state.update_nodes((name,), given_up=False, proposed_epoch=0, ring_epoch=0)
    untrack_added_node(state.directory, name)


def _unused_path(folder: Path, name: str) -> Path:
    make_private_directory(folder)
    number = 1
    while (path := folder / f"{name}.{number}").exists():
        number += 1
    return path
