"""Overruling a force-removal: the blocked nodes remove the members that were to remain.

This is the way out if those members are gone for good. They may have accepted writes that the
blocked nodes have never seen, and each side numbers the revisions of a linearizable key separately,
so the two sides have no correct merge. The overruled disks therefore never rejoin. They move to
`lost+found`, where `kvctl recover` restores what is missing and reports what conflicts.

One write to the record releases the blocked nodes, blocks the others, and marks their disks. If the
command is interrupted after it, the disks move before their nodes are started or discarded.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from kvctl.cluster.membership.blocking import open_removals, release_nodes
from kvctl.cluster.membership.deployment import Deployment, LockedDeployment
from kvctl.cluster.membership.finalize import unknown_joiners
from kvctl.cluster.membership.forcing import record_split
from kvctl.cluster.membership.lost_nodes import declare_lost, require_responses
from kvctl.cluster.membership.progress import has_quorum, newest_response, voters
from kvctl.cluster.membership.propose import check_version, plan_change
from kvctl.cluster.membership.restore_votes import Responses, new_disks
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.engine.change_request import MembershipChange
from kvctl.errors import ContradictionError
from kvctl_node.advice import Advice
from kvctl_node.protocol.admin_messages import CHANGES, ChangesAnswer, PlanAnswer


class Overruling(NamedTuple):
    """A force-removal that reverses an earlier one."""

    released: tuple[str, ...]
    """The blocked nodes that would serve again."""
    losers: tuple[str, ...]
    """The configured nodes of the other side, including any that joined only there."""
    side: Responses
    """The responses of the nodes that would remain."""
    topology: ChangesAnswer
    """The newest of those responses."""
    change: MembershipChange
    """The change, in terms of the members of that topology."""

    @property
    def removed(self) -> tuple[str, ...]:
        """The nodes to mark as lost."""
        return tuple(dict.fromkeys(self.losers + self.change.leaving))

    @property
    def warning(self) -> str:
        """What the overruling means for the data."""
        return (
            f"this overrules the force-removal of {', '.join(self.released)}: writes that only "
            f"{', '.join(self.losers)} accepted will no longer be served; their data moves to "
            "lost+found, from which `kvctl recover` can restore them"
        )

    def plan(self, cluster: Deployment, nodes: AdminClient) -> PlanAnswer:
        """Return the plan of the remaining side. Raises the same errors as `plan_change`."""
        return plan_change(cluster, nodes, self.change.request(), among=tuple(self.side))


def find_overruling(
    cluster: Deployment, nodes: AdminClient, wanted: MembershipChange
) -> Overruling | None:
    """Return the overruling that a change amounts to, or None if it is an ordinary change."""
    if not (wanted.lost and cluster.removals):
        return None
    responses = nodes.broadcast(CHANGES)
    removals = open_removals(cluster.removals, nodes.names, responses)
    side = {name: response for name, response in responses.items() if name not in wanted.lost}
    if (newest := newest_response(side)) is None or removals.keys() >= set(wanted.lost):
        return None
    blocked = [name for name in side if name in removals and name in newest.members]
    if any(name in side and name not in removals for name in voters(newest)):
        blocked = [name for name in blocked if name not in newest.lost]  # The rest rejoin as usual.
    if has_quorum(side):  # It knows the result of any vote.
        blocked = [name for name in blocked if removals[name].skips_vote]
    if not blocked:
        return None
    losers = tuple(
        name for name in nodes.names if name in wanted.lost or name not in newest.members
    )
    side = {name: response for name, response in side.items() if name not in losers}
    return Overruling(
        tuple(blocked), losers, side, newest, among_members(wanted, newest, nodes.names)
    )


def among_members(
    change: MembershipChange, topology: ChangesAnswer, configured: tuple[str, ...]
) -> MembershipChange:
    """Return a change that removes only members of the topology.

    A force-removal also takes the members that the other side of a split has already discarded,
    because the user can no longer name them.
    """
    leaving = [name for name in change.leaving if name in topology.members]
    if change.lost:
        leaving += [name for name in topology.members if name not in (*configured, *leaving)]
    return replace(change, leaving=tuple(leaving))


def overrule(
    cluster: LockedDeployment, wanted: MembershipChange, version: str | None, *, timeout_s: float
) -> bool:
    """Mark the other side as lost if the change overrules a removal. Return False if it does not.

    Raises `ContradictionError` without `by_force`, and the same errors as `begin_change`.
    """
    with cluster.admin() as nodes:
        release_nodes(cluster, nodes.broadcast(CHANGES))
        if (found := find_overruling(cluster, nodes, wanted)) is None:
            return False
        if version is not None or not found.topology.pending:
            plan = found.plan(cluster, nodes)  # validate before changing anything
            if version is not None:
                check_version(version, wanted, plan)
    check_overruling(cluster, found, wanted)
    try:
        declare_lost(
            cluster, found.removed, by_force=True, timeout_s=timeout_s, released=found.released
        )
    finally:
        cluster.save_overruled_disks(found.losers)
    return True


def check_overruling(cluster: Deployment, found: Overruling, wanted: MembershipChange) -> None:
    """Raise `ContradictionError` if an overruling is not safe, or lacks `by_force`."""
    require_responses(cluster, found.losers, found.side, found.topology)
    _require_voter(found)
    if not wanted.by_force:
        raise ContradictionError(
            f"removing {', '.join(wanted.lost)} would overrule the force-removal of "
            f"{', '.join(found.released)}, and stop serving the writes since then",
            hint=Advice(
                "run {} to start the other members; if they are gone for good, add --force (in "
                "Python, `force=True`)",
                ("up",),
            ),
        )


def reject_overruling(cluster: LockedDeployment, wanted: MembershipChange) -> None:
    """Raise `ContradictionError` if a change that `overrule` let pass is an overruling after all.

    That happens if the blocked nodes were slow to respond.
    """
    with cluster.admin() as nodes:
        found = find_overruling(cluster, nodes, wanted)
    if found is not None:
        raise ContradictionError(
            f"removing {', '.join(wanted.lost)} would overrule the force-removal of "
            f"{', '.join(found.released)}, which responded late",
            hint="run the command again",
        )


def give_up_unknown_joiners(
    cluster: LockedDeployment, leaving: Sequence[str], newest: ChangesAnswer, *, by_force: bool
) -> None:
    """Let the cleanup discard nodes that joined after a force-removal which `newest` has missed.

    That overrules the removal, even if those nodes are blocked. Raises `ContradictionError` without
    `by_force`.
    """
    if not (names := unknown_joiners(leaving, newest, cluster.run)):
        return
    if not by_force:
        raise ContradictionError(
            f"removing {', '.join(names)} would overrule a force-removal that the responding nodes "
            "have missed, and stop serving the writes since then",
            hint=Advice(
                "run {} to start the other members; if they are gone for good, use --lost "
                "--force (in Python, `lost=True, force=True`)",
                ("up",),
            ),
        )
    record_split(cluster)
    cluster.update_nodes(names, proposed_epoch=0)


def _require_voter(found: Overruling) -> None:
    """Raise `ContradictionError` if no voter would remain, because the nodes would reject that."""
    readmitted = new_disks(found.side, found.topology).keys() & found.topology.lost
    if not readmitted and set(voters(found.topology)) <= set(found.removed):
        raise ContradictionError(
            f"cannot overrule the force-removal of {', '.join(found.released)}: no node that has "
            "finished joining the cluster would remain",
            hint=Advice("run {} to start the other members", ("up",)),
        )
