"""What `kvctl doctor` reports about an interrupted membership change, and how it fixes that."""

from collections.abc import Callable, Iterator
from functools import partial

from kvctl.cluster.membership.blocking import open_removals, release_nodes, stuck_nodes
from kvctl.cluster.membership.deployment import LockedDeployment
from kvctl.cluster.membership.finalize import removable_nodes, resume_change
from kvctl.cluster.membership.forcing import break_tie
from kvctl.cluster.membership.lost_nodes import lost_member_hint
from kvctl.cluster.membership.progress import best_informed, newest_response
from kvctl.cluster.membership.restore_votes import (
    Responses,
    admission_coordinator,
    force_admission,
    is_change_stalled,
)
from kvctl.cluster.membership.splits import (
    describe_split,
    diverged_nodes,
    is_tied,
    stopped_winners,
    tie_winner,
)
from kvctl.engine.inventory import Diagnosis
from kvctl.errors import WaitTimeoutError
from kvctl.text.command_hints import format_hint
from kvctl_node.advice import Advice, Hint
from kvctl_node.config.forced_removals import block_hint, describe_block
from kvctl_node.protocol.admin_messages import CHANGES

_REUNION_TIMEOUT_S = 20.0

_RECONNECT_HINT = Advice(
    "run {} and then {} to reconnect the nodes", ("heal",), ("restart", "--all")
)
"""How to make the sides meet. Until it restarts, a node has no link to a removed one."""

_Fix = tuple[Hint, Callable[[], None] | None]
"""The description of a fix, and the function that applies it unless the user has to."""


def membership_diagnoses(cluster: LockedDeployment, responses: Responses) -> Iterator[Diagnosis]:
    """Report the problems that the responses show."""
    for name, removal in cluster.removals.items():
        if removal.is_overruled:
            yield Diagnosis(
                "overruled_disk",
                name,
                f"{name} was overruled, and may hold writes that are no longer served",
                "move its directory to lost+found, where `kvctl recover` reads it",
                partial(cluster.save_overruled_disks, [name]),
            )
    if split := describe_split({**responses, **stopped_winners(cluster, responses)}):
        fix = _split_fix(cluster, responses)
        yield Diagnosis("split_cluster", cluster.config.name, split, *fix)
        return  # Any other finding would hold for only one of the sides.
    if is_change_stalled(responses):
        yield _stalled_change_diagnosis(cluster, responses)
    for name in removable_nodes(cluster.config.names, responses, cluster.run):
        yield Diagnosis(
            "no_member",
            name,
            f"{name} is left over from a membership change and is not a member of the ring",
            "stop the node and remove it from the cluster",
            partial(resume_change, cluster),
        )
    blocked = list(_blocked_diagnoses(cluster, responses))
    yield from blocked
    if (newest := newest_response(responses)) and not newest.pending:
        for name in sorted(set(newest.lost) - {diagnosis.subject for diagnosis in blocked}):
            message = f"{name} is marked as lost, and counts toward no quorum"
            fix = _lost_member_fix(cluster, name, responses)
            yield Diagnosis("lost_member", name, message, *fix)


def _blocked_diagnoses(cluster: LockedDeployment, responses: Responses) -> Iterator[Diagnosis]:
    """Report the blocked nodes, except those that the running nodes can readmit or discard."""
    config = cluster.config
    removals = open_removals(cluster.removals, config.names, responses)
    stuck = set(stuck_nodes(removals, config.names, responses))
    stuck.difference_update(removable_nodes(config.names, responses, cluster.run))
    for name, response in responses.items():
        fix: _Fix
        if response.blocked and name not in removals:
            release = partial(release_nodes, cluster, responses)
            fix = f"let {name} serve again, because the removal never took effect", release
        elif response.blocked and name in stuck:
            fix = block_hint(config.names, removals, responses), None
        else:
            continue
        yield Diagnosis("blocked_node", name, describe_block(name), *fix)


def _split_fix(cluster: LockedDeployment, responses: Responses) -> _Fix:
    if winner := tie_winner(responses):
        return f"switch all nodes to the topology on {winner}", partial(_reunite, cluster)
    if not responses.keys() >= set(cluster.config.names):
        return Advice("run {}, which starts all nodes and ends the split", ("up",)), None
    return _RECONNECT_HINT, None


def _reunite(cluster: LockedDeployment) -> None:
    """Break a tie, and wait until the losing side has yielded. Raises `WaitTimeoutError`."""
    with cluster.admin() as nodes:
        for _ in cluster.poll(_REUNION_TIMEOUT_S):
            responses = nodes.broadcast(CHANGES)
            newest = newest_response(responses)
            if (
                newest
                and newest.members.keys().isdisjoint(diverged_nodes(responses))
                and not is_tied(responses)
            ):
                return
            break_tie(cluster, nodes, responses, cluster.notify)
    advice = format_hint(_RECONNECT_HINT, cluster.config.name)
    raise WaitTimeoutError(f"some nodes have not switched yet; {advice}")


def _stalled_change_diagnosis(cluster: LockedDeployment, responses: Responses) -> Diagnosis:
    name, is_complete = cluster.config.name, responses.keys() >= set(cluster.config.names)
    return Diagnosis(
        "stalled_change",
        name,
        "a membership change cannot continue, because too few nodes have their original disks",
        "register the new disks without a vote"
        if is_complete
        else Advice("run {}, which starts all nodes and registers their disks", ("up",)),
        partial(resume_change, cluster) if is_complete else None,
    )


def _lost_member_fix(cluster: LockedDeployment, name: str, responses: Responses) -> _Fix:
    """Return the fix for a lost member. One that runs is waiting for the vote that readmits it."""
    if name not in responses:
        lost = responses[best_informed(responses)[0]].lost
        return lost_member_hint(name, [node for node in lost if node not in responses]), None
    if silent := [other for other in cluster.config.names if other not in responses]:
        return f"start or resume {', '.join(silent)}, so that the nodes can readmit {name}", None
    if not admission_coordinator(responses):
        return Advice("run {}, so that the nodes can readmit {name}", ("heal",), name=name), None
    fix = f"readmit {name} without a vote, because too few nodes have their original disks"
    return fix, partial(force_admission, cluster)
