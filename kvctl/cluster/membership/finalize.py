"""Cleanup after a membership change: stop decommissioned nodes and remove their directories.

The configuration is also updated to match the nodes, because N depends on the number of members in
a small cluster.

A removed node keeps running until enough other nodes use the topology without it. Until then, it
may be the only node that knows the decision. A joining node is kept while the vote on adding it can
still succeed: while any node reports a vote, or while a member that may hold the proposal is
unresponsive.

A decommissioned node has streamed all of its data, so its directory is deleted. A force-removed
node may hold the only copy of a record, so its directory is moved aside. So is that of a node
that joined on the losing side of a split.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

import msgspec

from kvctl.cluster.membership.blocking import release_nodes
from kvctl.cluster.membership.deployment import LockedDeployment
from kvctl.cluster.membership.forcing import break_tie, record_split
from kvctl.cluster.membership.progress import are_voting, is_partway, newest_response
from kvctl.cluster.membership.restore_votes import (
    announce_configured,
    force_admission,
    is_change_stalled,
    is_readmission_stalled,
)
from kvctl.cluster.membership.splits import diverged_nodes, is_tied, stopped_winners
from kvctl.cluster.monitoring.admin_client import RESPONSE_TIMEOUT_S
from kvctl.cluster.monitoring.admin_connections import Snapshots
from kvctl.engine.config_diff import with_capacities, with_quorum
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.admin_messages import CHANGES, ChangesAnswer
from kvctl_node.topology.transitions import outranks

if TYPE_CHECKING:
    from kvctl.cluster.state.process_registry import ClusterRun


def finalize_change(cluster: LockedDeployment, abandoned: Sequence[str] = ()) -> None:
    """Sync the configuration with the nodes, and remove non-members that are safe to stop.

    Nothing changes while a split is tied, or while its winners are stopped, unless the user has
    `abandoned` those nodes.
    """
    with cluster.admin() as nodes:
        responses = nodes.broadcast(CHANGES)
        snapshots = nodes.connections.query_status(responses, timeout_s=RESPONSE_TIMEOUT_S)
    cluster.record_snapshots(snapshots)
    release_nodes(cluster, responses)
    diverged, winners = diverged_nodes(responses), stopped_winners(cluster, responses)
    if diverged or winners or _has_running_loser(responses, cluster.run):
        record_split(cluster)
    if is_tied(responses) or winners.keys() - abandoned:
        return
    newest = newest_response(responses)
    if newest is None or not (newest.in_doubt or _is_outdated(newest, cluster)):
        _sync_quorum(cluster, {name: snapshots[name] for name in snapshots if name not in diverged})
        _sync_capacities(cluster, newest)
        _forget_finished_change(cluster, newest)
    for name in removable_nodes(cluster.config.names, responses, cluster.run):
        cluster.discard_node(name, is_empty=_is_drained(name, responses, snapshots, cluster.run))
        release_nodes(cluster, responses)
    _forget_healed_split(cluster, responses)
    if in_doubt := [name for name in responses if responses[name].in_doubt]:
        with cluster.admin() as nodes:
            announce_configured(nodes, in_doubt)


def resume_change(cluster: LockedDeployment) -> None:
    """Take over a change that no command is waiting for.

    The change is finalized now if possible, and otherwise by a background process. This is needed
    if the cluster was stopped during the change, or if the command that began the change was
    killed. Stale disks are admitted if a change or a lost member's return depends on their votes.
    """
    finalize_change(cluster)
    with cluster.admin() as nodes:
        responses = nodes.broadcast(CHANGES)
        break_tie(cluster, nodes, responses, cluster.notify)
    newest = newest_response(responses)
    if newest is None:
        return
    if is_change_stalled(responses) or is_readmission_stalled(responses):
        force_admission(cluster)
    if (
        newest.pending
        or are_voting(responses)
        or newest.members.keys() != set(cluster.config.names)
    ):
        cluster.spawn_finalizer()


def _is_outdated(newest: ChangesAnswer, cluster: LockedDeployment) -> bool:
    """Return True if a topology lists a discarded node, so that its N may not fit any longer."""
    return not newest.members.keys() <= set(cluster.config.names)


def _has_running_loser(responses: Mapping[str, ChangesAnswer], run: ClusterRun) -> bool:
    """Return True if a node runs although a forced topology has led to its removal.

    Unlike a vote, such a topology can remove a majority, which may have accepted writes since.
    """
    newest = newest_response(responses)
    if newest is None or not outranks(newest.epoch, 0):
        return False
    return any(
        response.disregarded or (run.node(name).given_up and not response.removed)
        for name, response in responses.items()
        if name not in newest.members and not response.blocked
    )


def _is_drained(
    name: str, responses: Mapping[str, ChangesAnswer], snapshots: Snapshots, run: ClusterRun
) -> bool:
    """Return True if a non-member is known to hold no record that the members lack."""
    if name not in responses or run.node(name).given_up:
        return False
    response = responses[name]
    is_decommissioned = response.removed and not (response.disregarded or run.was_split)
    return is_decommissioned or (name in snapshots and not snapshots[name].keys)


def _forget_healed_split(cluster: LockedDeployment, responses: Mapping[str, ChangesAnswer]) -> None:
    """Drop the record of a split once every node has either rejoined or been discarded."""
    if not cluster.run.was_split:
        return
    remaining = [responses.get(name) for name in cluster.config.names]
    if all(
        response and not response.lost and response.members.keys() == set(cluster.config.names)
        for response in remaining
    ):
        cluster.record_cluster(msgspec.structs.replace(cluster.run, was_split=False))


def _sync_quorum(cluster: LockedDeployment, snapshots: Snapshots) -> None:
    """Save the N, R and W that the nodes use, if their N differs from the configuration."""
    newest = max(snapshots.values(), key=lambda snapshot: snapshot.ring_epoch, default=None)
    config = cluster.config
    if newest is None or (newest.quorum.n, newest.replicas) == (config.quorum.n, config.replicas):
        return
    quorum = QuorumConfig(**msgspec.structs.asdict(newest.quorum))
    cluster.save(msgspec.structs.replace(with_quorum(config, quorum), replicas=newest.replicas))


def _sync_capacities(cluster: LockedDeployment, newest: ChangesAnswer | None) -> None:
    """Save the capacities that the nodes use, because a change may have been rolled back."""
    if newest is not None and newest.epoch and not newest.pending:
        config = with_capacities(cluster.config, newest.capacities)
        if config != cluster.config:
            cluster.save(config)


def _forget_finished_change(cluster: LockedDeployment, newest: ChangesAnswer | None) -> None:
    """Log the end of the last change, and drop its record unless it stopped partway."""
    record = cluster.run.change
    if record is None or newest is None or newest.epoch <= record.epoch or newest.pending:
        return
    partway = is_partway(record, newest)
    cluster.record_history(
        lambda ledger: ledger.settle_change(newest.capacities, is_partway=partway)
    )
    if not partway:
        cluster.record_cluster(msgspec.structs.replace(cluster.run, change=None))


def undecided_joiners(
    names: Sequence[str], responses: Mapping[str, ChangesAnswer], run: ClusterRun
) -> tuple[str, ...]:
    """Return the joining nodes that may still become members, or may be members already.

    An unresponsive member may hold an undecided proposal to add them. A proposal applies to one
    epoch, so it expires as soon as a later topology is decided.
    """
    if (newest := newest_response(responses)) is None:
        return ()
    if newest.members.keys() - newest.lost <= responses.keys():
        return unknown_joiners(names, newest, run)
    return tuple(
        name
        for name in names
        if name not in newest.members and run.node(name).proposed_epoch > newest.epoch
    )


def unknown_joiners(
    names: Sequence[str], newest: ChangesAnswer, run: ClusterRun
) -> tuple[str, ...]:
    """Return the nodes that were added after a forced topology that `newest` has missed.

    If the other nodes of that side have lost their disks, these hold the only copies of its writes.
    """
    return tuple(
        name
        for name in names
        if name not in newest.members and outranks(run.node(name).proposed_epoch, newest.epoch)
    )


def removable_nodes(
    names: tuple[str, ...], responses: Mapping[str, ChangesAnswer], run: ClusterRun | None = None
) -> Iterator[str]:
    """Yield the nodes that are not members, cannot become members, and are safe to stop.

    `run` records which nodes were proposed as members, and which were force-removed. The topology
    on a stale disk lacks the members that joined later. If the newest topology is in doubt, a
    node's absence from it therefore counts only if the user has force-removed that node.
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
        is_force_removed = run is not None and run.node(name).given_up
        is_gone = is_final and (is_force_removed or not newest.in_doubt)
        if name not in newest.members and name not in undecided and (is_gone or may_stop):
            yield name
