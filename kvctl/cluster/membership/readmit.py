"""Before members change, those that have a new disk get their votes back.

A new disk has no vote until a quorum of the voters admits it, which takes a moment. When two
of three nodes were wiped there is no such quorum, and never will be: data is served, but no map can
be decided.

The nodes cannot mend that, since behind a cut link there may be a later map. kvctl reaches every
node past all faults. If all of them answer, it knows the newest map that is left, and has the disks
admitted to that one without a vote.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvctl.cluster.monitoring.admin_client import NodeCommands
from kvctl.cluster.monitoring.admin_connections import looks
from kvctl.cluster.state.lock import Caller
from kvctl.cluster.state.locked_state import hold
from kvctl.paths import ClusterDirectory
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.admin_messages import CHANGES, LOST, ChangesAnswer, LostRequest
from kvctl_node.topology.cluster_map import can_decide

_ADMISSION_S = 10.0
_ASK_PAUSE_S = 0.05

Answers = Mapping[str, ChangesAnswer]


def admit_new_disks(directory: ClusterDirectory, caller: Caller) -> None:
    """Wait until every node knows of every new disk; have them admitted if no vote can."""
    with NodeCommands(directory, directory.load()) as nodes:
        if not _wait_for_vote(nodes):
            with hold(directory, caller):
                _force(nodes, caller)
            _wait_for_vote(nodes)  # until the others have heard of it


def await_new_disks(nodes: NodeCommands) -> None:
    """The same for a plan, which changes nothing. Raises `UnavailableError` if no vote can."""
    if not _wait_for_vote(nodes):
        raise UnavailableError(
            "cannot plan the change: too many nodes have replaced disks and cannot vote until "
            "they are readmitted",
            hint="make any membership change to readmit them; `kvctl node set NODE --capacity C` "
            "with the current capacity moves no data",
        )


def _wait_for_vote(nodes: NodeCommands) -> bool:
    """Wait until every node knows of every new disk; False if no vote can admit them.

    Ends at once if a node is silent. What is still amiss in the end, the nodes refuse.
    """
    for _ in looks(_ADMISSION_S, every_s=_ASK_PAUSE_S):
        answers = nodes.told(CHANGES)
        if nodes.silent(answers) or are_disks_known(answers):
            break
        if who_can_force(answers):
            return False
    return True


def _force(nodes: NodeCommands, caller: Caller) -> None:
    """Have one node admit them, unless another command was quicker; it tells the others."""
    if forced := forced_admission(nodes):
        name, request = forced
        if nodes.ask_one(name, LOST, request).epoch != request.force_from:  # not in kvctl 0.2.0
            caller.notify(
                "readmitted the nodes with replaced disks without a vote, because too few voting "
                "nodes remained"
            )


def forced_admission(nodes: NodeCommands) -> tuple[str, LostRequest] | None:
    """Whom to ask for what, if all nodes answer and no vote can admit the new disks."""
    answers = nodes.told(CHANGES)
    if nodes.silent(answers) or not (name := who_can_force(answers)):
        return None
    disks = new_disks(answers, answers[name])
    return name, LostRequest(names=(), force_from=answers[name].epoch, new_disks=disks)


def are_disks_known(answers: Answers) -> bool:
    """Whether every node that answers knows the disks of all of them."""
    return not any(new_disks(answers, one) for one in answers.values())


def who_can_force(answers: Answers) -> str:
    """A node that acts by the newest map, if too few of its voters have their disks; else ""."""
    name = max(answers, key=lambda one: (answers[one].epoch, not answers[one].in_doubt))
    newest = answers[name]
    voters = [
        one
        for one in sorted(newest.members)
        if newest.standing[one] != "joining" and one not in newest.lost
    ]
    can_vote = set(voters) - new_disks(answers, newest).keys()
    return "" if newest.in_doubt or can_decide(voters, can_vote) else name


def new_disks(answers: Answers, known: ChangesAnswer) -> dict[str, str]:
    """The members that answer from another disk than the map of `known` lists, with its uuid."""
    return {
        name: answer.uuid
        for name, answer in answers.items()
        if known.members.get(name, answer.uuid) != answer.uuid and not answer.removed
    }
