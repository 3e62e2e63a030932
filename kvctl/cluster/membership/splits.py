"""Detection of a split cluster, whose nodes follow different topology histories.

A force-removal starts a history that the removed nodes know nothing of. If they are later started
without the survivors, they can continue their own. A node adopts any topology whose epoch is at
least two above its own, so such a split normally ends as soon as the sides meet. If their epochs
are equal or adjacent, neither side yields, and kvctl has to break the *tie* (see `forcing`).

Only a contradiction between two topologies counts as a split, so a node that lags never does.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kvctl.cluster.membership.progress import are_voting, best_informed, newest_response, voters
from kvctl.engine.problems import Problem, ProblemKind
from kvctl_node.protocol.admin_messages import ChangesAnswer
from kvctl_node.topology.cluster_map import can_decide
from kvctl_node.topology.transitions import outranks

if TYPE_CHECKING:
    from kvctl.cluster.membership.deployment import LockedDeployment


def have_diverged(first: ChangesAnswer, second: ChangesAnswer) -> bool:
    """Return True if no single history can contain both topologies."""
    older, newer = sorted((first, second), key=lambda response: response.epoch)
    if older.epoch <= 1:
        return False
    if older.epoch == newer.epoch:
        return older.hash != newer.hash
    if older.epoch + 1 == newer.epoch:
        return older.hash != newer.previous_hash
    if not set(older.removed_disks) <= set(newer.removed_disks):
        return True
    # A lost member can return only with a new disk UUID.
    return any(
        name not in newer.lost and newer.members.get(name) == older.members[name]
        for name in older.lost
    )


def diverged_nodes(responses: Mapping[str, ChangesAnswer]) -> list[str]:
    """Return the nodes whose topology contradicts the one with the highest epoch."""
    newest = newest_response(responses)
    return [name for name in responses if newest and have_diverged(responses[name], newest)]


def is_tied(responses: Mapping[str, ChangesAnswer]) -> bool:
    """Return True if the cluster has a split that the nodes cannot end by themselves."""
    return bool(diverged_nodes(_contenders(responses)))


def tie_winner(responses: Mapping[str, ChangesAnswer]) -> str:
    """Return a node whose topology can end a tie, or "" if there is no tie or no such node.

    The order of the removals is unknown, so the side that keeps the most nodes wins.
    """
    if not is_tied(responses):
        return ""
    candidates = [
        name for name, response in _contenders(responses).items() if is_settled(response, responses)
    ]
    return max(
        candidates,
        key=lambda name: len(responses[name].members.keys() & responses.keys()),
        default="",
    )


def is_settled(base: ChangesAnswer, responses: Mapping[str, ChangesAnswer]) -> bool:
    """Return True if reissuing the topology of `base` cannot undo a step that moves data.

    All of its remaining members must respond, because a silent one may know a later step. They must
    also have nothing to decide, or be too few to decide it.
    """
    if not base.members.keys() - base.lost <= responses.keys():
        return False
    side = {name: item for name, item in responses.items() if not have_diverged(item, base)}
    intact = [name for name in side if side[name].uuid == base.members.get(name)]
    return not ((base.pending or are_voting(side)) and can_decide(voters(base), intact))


def _contenders(responses: Mapping[str, ChangesAnswer]) -> dict[str, ChangesAnswer]:
    """Return the responses at or next to the highest epoch that hold the end of their history."""
    highest = max((response.epoch for response in responses.values()), default=0)
    leaders = [response for response in responses.values() if response.epoch == highest]

    def is_contender(response: ChangesAnswer) -> bool:
        if response.epoch == highest - 1:
            return all(have_diverged(response, leader) for leader in leaders)
        return response.epoch == highest

    ranked = best_informed(responses)
    return {name: responses[name] for name in ranked if is_contender(responses[name])}


def find_split(responses: Mapping[str, ChangesAnswer]) -> Problem | None:
    """Return the split that the responses prove, if any."""
    if not (diverged := diverged_nodes(responses)):
        return None
    return ProblemKind.SPLIT(nodes=tuple(diverged), newest=best_informed(responses)[0])


def describe_split(responses: Mapping[str, ChangesAnswer]) -> str:
    """Describe the split that the responses prove, or return "" if there is none."""
    return split.summary if (split := find_split(responses)) else ""


def stored_views(cluster: LockedDeployment, names: Iterable[str]) -> dict[str, ChangesAnswer]:
    """Return the topologies on the disks of stopped nodes, in the form of responses."""
    return {
        name: ChangesAnswer(
            epoch=topology.epoch,
            phase=topology.phase.name.lower(),
            pending=topology.is_changing,
            uuid="",
            members={member.name: member.uuid for member in topology.members},
            lost=tuple(sorted(topology.lost)),
            hash=topology.hash.hex(),
            previous_hash=topology.previous_hash.hex(),
            removed_disks=topology.removed,
        )
        for name in names
        if (topology := cluster.stored_topology(name))
    }


def stopped_winners(
    cluster: LockedDeployment, responses: Mapping[str, ChangesAnswer]
) -> dict[str, ChangesAnswer]:
    """Return the stopped nodes that were given up on, but whose topology outranks the newest."""
    if (newest := newest_response(responses)) is None:
        return {}
    accounted_for = {*responses, *(newest.members.keys() - newest.lost)}
    views = stored_views(
        cluster, (name for name in cluster.config.names if name not in accounted_for)
    )
    return {
        name: view
        for name, view in views.items()
        if outranks(view.epoch, newest.epoch) and have_diverged(view, newest)
    }
