"""Declaring nodes lost, which is the first step of a force-removal.

The members vote on it if they can, even with `--force`: a forced topology could overwrite one that
they decide at the same moment. Without a quorum they can decide nothing, so the newest topology
among the remaining nodes is final, and kvctl can safely have them extend it.

The exception is a removal of nodes that hold a forced topology which the others have missed. That
topology would outrank the result of a vote, and reverse the removal if such a node were started.
The remaining nodes therefore force a later one, as soon as they have nothing else to decide.
"""

from collections.abc import Collection, Sequence

from kvctl.cluster.membership.blocking import block_nodes
from kvctl.cluster.membership.deployment import Deployment, LockedDeployment
from kvctl.cluster.membership.forcing import force_topology, record_split
from kvctl.cluster.membership.progress import (
    active_members,
    intact_members,
    newest_response,
    voters,
)
from kvctl.cluster.membership.restore_votes import Responses, new_disks
from kvctl.cluster.membership.splits import have_diverged, is_settled, stored_views
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.errors import ContradictionError, WaitTimeoutError
from kvctl_node.advice import Advice, Hint
from kvctl_node.config.forced_removals import ForcedRemoval
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import CHANGES, LOST, ChangesAnswer, LostRequest
from kvctl_node.topology.cluster_map import can_decide
from kvctl_node.topology.transitions import forced_epoch, outranks

_PROPOSER_TIMEOUT_S = 3.0
"""How long one node gets to win the vote before the next one is asked too."""


def declare_lost(
    cluster: LockedDeployment,
    names: Sequence[str],
    *,
    by_force: bool = False,
    timeout_s: float,
    released: Collection[str] = (),
) -> None:
    """Stop and block nodes, and wait until the topology marks them as lost or no longer lists them.

    `released` are the blocked nodes whose own removal this one overrules. Raises
    `WaitTimeoutError`, and `ContradictionError` if `by_force` is needed but is not safe.
    """
    with cluster.admin() as nodes:
        configured = [name for name in names if name in nodes.names]
        staying = [name for name in nodes.names if name not in names]
        cluster.update_nodes(configured, given_up=True)
        if configured:  # An empty selection would stop every node.
            cluster.stop_nodes(configured)
        stored = stored_views(cluster, configured).values()
        stored_epoch = max((view.epoch for view in stored), default=0)
        rejection, started_s = "", cluster.monotonic()

        def block(epoch: int, informed: Responses, *, skips_vote: bool) -> None:
            removal = ForcedRemoval(
                epoch, skips_vote, is_overruled=bool(released), informed=tuple(informed)
            )
            block_nodes(cluster, configured, removal, released)

        for _ in cluster.poll(timeout_s):
            responses = nodes.broadcast(CHANGES, staying)
            if (newest := newest_response(responses)) is None:
                continue
            unmarked = tuple(name for name in names if name in active_members(newest))
            intact = intact_members(responses)
            is_outranked = _check_for_split(cluster, stored, newest)
            must_outrank = (
                is_outranked and (by_force or not unmarked) and is_settled(newest, responses)
            )
            must_force = must_outrank or (by_force and not can_decide(voters(newest), intact))
            disks = new_disks(responses, newest)
            if not (unmarked or is_outranked or (must_force and disks)):
                block(newest.epoch, responses, skips_vote=outranks(newest.epoch, 0))
                return
            try:
                if must_force:
                    require_responses(cluster, names, responses, newest)
                    above = max(stored_epoch, cluster.run.forced_epoch, newest.epoch)
                    block(forced_epoch(above), responses, skips_vote=True)
                    request = LostRequest(names=unmarked, new_disks=disks, above=stored_epoch)
                    force_topology(cluster, nodes, responses, newest, request)
                elif intact:
                    block(newest.epoch, responses, skips_vote=False)
                    proposer = _proposer(nodes, names, intact, cluster.monotonic() - started_s)
                    nodes.query({proposer: LostRequest(names=unmarked)}, LOST)
                rejection = ""
            except (InvalidRequestError, UnavailableError) as error:
                # The node may not have noticed the stop yet, or its topology has just changed.
                rejection = f" ({error.message})"
    raise _no_consensus_error(names, timeout_s, rejection, by_force=by_force)


def require_quorum(nodes: AdminClient, names: Sequence[str]) -> None:
    """Raise `ContradictionError` if too few nodes would remain to vote that these ones are lost."""
    responses = nodes.broadcast(CHANGES, [name for name in nodes.names if name not in names])
    newest = newest_response(responses)
    if newest is not None and not can_decide(voters(newest), responses):
        raise ContradictionError(
            f"too few nodes would remain to reach consensus on marking {', '.join(names)} as lost",
            hint="start more nodes, or add --force to proceed without consensus",
        )


def _no_consensus_error(
    names: Sequence[str], timeout_s: float, rejection: str, *, by_force: bool
) -> WaitTimeoutError:
    alternative: Hint = "add --force to proceed without consensus"
    if by_force:
        alternative = Advice("{} to reconnect them", ("heal",))
    check = Advice("run {} to check the nodes", ("status",))
    advice = Advice.join(check, alternative, separator=", or ")
    return WaitTimeoutError(
        f"the nodes did not reach consensus on marking {', '.join(names)} as lost within "
        f"{timeout_s:g} s{rejection}",
        hint=Advice.join(advice, "the nodes keep retrying until a majority responds"),
    )


def marked_lost_message(names: Sequence[str]) -> str:
    """Return the note for a removal that has begun but may not finish."""
    return (
        f"marked {', '.join(names)} as permanently lost; if this command fails, run it again to "
        "finish the removal"
    )


def lost_member_hint(name: str, lost: Sequence[str]) -> Advice:
    """Return the two ways to resolve a member that is marked as lost.

    The `lost` members can be removed only together.
    """
    return Advice(
        "run {} to finish the removal, or {} to rebuild the node",
        ("node", "rm", *lost, "--lost"),
        ("start", name),
    )


def _proposer(
    nodes: AdminClient, lost: Sequence[str], intact: Sequence[str], elapsed_s: float
) -> str:
    """Return the node to ask for a vote, starting in the data centers of the lost nodes.

    The nodes take turns, because one that responds to kvctl may be partitioned from the majority.
    """
    dcs = {nodes.dcs.get(name) for name in lost}
    candidates = sorted(intact, key=lambda name: nodes.dcs.get(name) not in dcs)
    return candidates[int(elapsed_s / _PROPOSER_TIMEOUT_S) % len(candidates)]


def require_responses(
    cluster: Deployment, names: Sequence[str], responses: Responses, newest: ChangesAnswer
) -> None:
    """Raise `ContradictionError` if a remaining node could know or decide a newer topology."""
    blocked_outsiders = cluster.removals.keys() - newest.members.keys()
    accounted_for = {*names, *responses, *newest.lost, *blocked_outsiders}
    if silent := [name for name in cluster.config.names if name not in accounted_for]:
        raise ContradictionError(
            f"cannot force-remove {', '.join(names)}: no response from {', '.join(silent)}, which "
            "would remain in the cluster",
            hint="start the nodes that should remain, and include all the other nodes in the "
            "removal",
        )


def _check_for_split(
    cluster: LockedDeployment, stored: Collection[ChangesAnswer], newest: ChangesAnswer
) -> bool:
    """Record any split from the `stored` topologies. Return True if one outranks `newest`."""
    is_outranked = any(outranks(view.epoch, newest.epoch) for view in stored)
    if is_outranked or any(have_diverged(view, newest) for view in stored):
        record_split(cluster)
    return is_outranked
