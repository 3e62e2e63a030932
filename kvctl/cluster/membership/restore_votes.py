"""Restoring the votes of members with new disks before a membership change.

A node with a new disk cannot vote until a quorum of voters admits it, which normally takes a
moment. If two of three nodes were wiped, that quorum can never form: the cluster still serves data,
but cannot agree on a topology.

The nodes cannot fix this themselves, because a newer topology may exist behind a network partition.
kvctl's connections bypass injected faults, so if every node responds, it knows the newest surviving
topology, and has the disks admitted to it without a vote.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from kvctl.cluster.membership.deployment import Deployment, LockedDeployment
from kvctl.cluster.membership.forcing import RunRecorder, break_tie, force_topology
from kvctl.cluster.membership.progress import are_voting, best_informed, voters
from kvctl.cluster.membership.splits import diverged_nodes
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl_node.advice import Advice
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.admin_messages import (
    CHANGES,
    CONFIGURED,
    ChangesAnswer,
    ConfiguredRequest,
    LostRequest,
)
from kvctl_node.topology.cluster_map import can_decide

_ADMISSION_TIMEOUT_S = 10.0

Responses = Mapping[str, ChangesAnswer]


def admit_new_disks(cluster: Deployment) -> None:
    """Wait until all nodes know about every new disk.

    If no vote can admit the new disks, force their admission.
    """
    with cluster.admin() as nodes:
        if not _wait_for_vote(cluster, nodes):
            with cluster.lock() as locked:
                force_admission(locked)
            _wait_for_vote(cluster, nodes)  # until the other nodes have learned of the admission


def await_new_disks(cluster: Deployment, nodes: AdminClient) -> None:
    """Wait as `admit_new_disks` does, but raise `UnavailableError` instead of forcing admission."""
    if not _wait_for_vote(cluster, nodes):
        raise UnavailableError(
            "cannot plan the membership change: it needs the approval of a majority of the nodes, "
            "but too many nodes have new disks that the cluster has not registered yet",
            hint=Advice(
                "register the new disks by applying any membership change; to do so without "
                "moving data, run {} with the node's current capacity",
                ("node", "set", "NODE", "--capacity", "C"),
            ),
        )


def _wait_for_vote(cluster: Deployment, nodes: AdminClient) -> bool:
    """Wait until all nodes know about every new disk. Return False if no vote can admit them.

    Returns immediately if a node does not respond. If a problem remains, the nodes reject the
    change later.
    """
    for _ in cluster.poll(_ADMISSION_TIMEOUT_S):
        responses = nodes.broadcast(CHANGES)
        if nodes.unresponsive(responses) or are_disks_known(responses):
            break
        if admission_coordinator(responses):
            return False
    return True


def force_admission(cluster: LockedDeployment) -> None:
    """Have the nodes admit the new disks without a vote, unless that already happened."""
    with cluster.admin() as nodes:
        _force_admission(cluster, nodes, cluster.notify)


def unblock_startup(
    registry: RunRecorder, nodes: AdminClient, running: Sequence[str], notify: Callable[[str], None]
) -> None:
    """End a tied split, and the waits for a discarded node or an impossible readmission vote.

    The caller must hold the cluster's lock.
    """
    responses = nodes.broadcast(CHANGES, running)
    announce_configured(nodes, [name for name in responses if responses[name].in_doubt])
    if diverged_nodes(responses):
        break_tie(registry, nodes, responses, notify)
    elif not nodes.unresponsive(responses) and is_readmission_stalled(responses):
        with suppress(UnavailableError):  # The topology has just changed; the caller polls again.
            _force_admission(registry, nodes, notify)


def announce_configured(nodes: AdminClient, recipients: Sequence[str]) -> None:
    """Tell nodes which nodes still exist, because one with a stale disk may wait for them all."""
    request = ConfiguredRequest(nodes.names)
    if requests := {name: request for name in recipients if name in request.names}:
        nodes.query(requests, CONFIGURED, may_refuse=True)


def _force_admission(
    registry: RunRecorder, nodes: AdminClient, notify: Callable[[str], None]
) -> None:
    responses = nodes.broadcast(CHANGES)
    if diverged_nodes(responses) or not (forced := forced_admission_request(nodes, responses)):
        return
    name, request = forced
    if force_topology(registry, nodes, responses, responses[name], request):
        notify(
            "registered the new disks without consensus, because too few nodes still have their "
            "original disks"
        )


def forced_admission_request(
    nodes: AdminClient, responses: Responses | None = None
) -> tuple[str, LostRequest] | None:
    """Return the request that forces admission of the new disks, and the node to send it to.

    Admission is forced only if all nodes respond and no vote can admit the new disks. Otherwise,
    return None. The nodes are queried unless their `responses` are given.
    """
    responses = responses or nodes.broadcast(CHANGES)
    if nodes.unresponsive(responses) or not (name := admission_coordinator(responses)):
        return None
    disks = new_disks(responses, responses[name])
    return name, LostRequest(names=(), force_from=responses[name].epoch, new_disks=disks)


def are_disks_known(responses: Responses) -> bool:
    """Return True if every responding node knows the current disks of all responding nodes."""
    return not any(new_disks(responses, response) for response in responses.values())


def admission_coordinator(responses: Responses) -> str:
    """Return the node through which to force admission, which is one with the newest topology.

    Return "" if enough voters still have their disks to hold a vote.
    """
    name = best_informed(responses)[0]
    newest = responses[name]
    can_vote = newest.members.keys() - new_disks(responses, newest).keys()
    return "" if newest.in_doubt or can_decide(voters(newest), can_vote) else name


def is_change_stalled(responses: Responses) -> bool:
    """Return True if a change or a vote is open, but too few disks can vote to continue it."""
    is_open = are_voting(responses) or any(response.pending for response in responses.values())
    return is_open and bool(admission_coordinator(responses))


def is_readmission_stalled(responses: Responses) -> bool:
    """Return True if a lost member has returned, but too few disks can vote to readmit it."""
    newest = responses[best_informed(responses)[0]]
    has_returned = not new_disks(responses, newest).keys().isdisjoint(newest.lost)
    return has_returned and bool(admission_coordinator(responses))


def stranded_nodes(responses: Responses) -> list[str]:
    """Return the nodes that cannot confirm the topology until another voter responds.

    A node with a new or restored disk needs a quorum of intact voters, or else all the voters.
    """
    newest = responses[best_informed(responses)[0]]
    intact = responses.keys() - new_disks(responses, newest).keys()
    if responses.keys() >= set(voters(newest)) or can_decide(voters(newest), intact):
        return []
    return [name for name, response in responses.items() if response.in_doubt]


def new_disks(responses: Responses, known: ChangesAnswer) -> dict[str, str]:
    """Return the disk UUID of each member whose disk differs from the one listed in `known`."""
    return {
        name: response.uuid
        for name, response in responses.items()
        if known.members.get(name, response.uuid) != response.uuid and not response.removed
    }
