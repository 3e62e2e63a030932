"""Rolling back a membership change.

A proposal cannot be withdrawn, because a majority may already have accepted it. If the vote that
starts a change is undecided, the rollback therefore waits for the result.

The rollback is itself a proposal, and it can lose to another one, such as the switch of reads to
the new replicas. It is repeated for each new epoch until it wins or a node rejects it as too late.

A large change takes several steps, and the nodes roll back only the current one. The completed
steps are undone by an opposite change, which is derived from the `ChangeRecord` in the run state.
The record stays until that has succeeded, so a failed or interrupted rollback can be repeated.
"""

from collections.abc import Mapping

from kvctl.cluster.membership.deployment import Deployment
from kvctl.cluster.membership.finalize import undecided_joiners
from kvctl.cluster.membership.progress import are_voting, best_informed, is_partway
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.state.process_registry import ChangeRecord, ClusterRun
from kvctl.engine.change_request import MembershipChange
from kvctl.errors import WaitTimeoutError
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import CANCEL, CHANGES, ChangesAnswer, NoArguments
from kvctl_node.protocol.client_messages import FailureCause


def roll_back(cluster: Deployment, nodes: AdminClient, *, timeout_s: float) -> None:
    """Roll back the step in progress, and return once the nodes have agreed to the rollback.

    Raises `InvalidRequestError` if there is no change or it is too late, `WaitTimeoutError` if a
    vote stays undecided, and `ClusterUnreachableError`.
    """
    requested: ChangesAnswer | None = None
    obstacle, record = "", cluster.run.change
    for _ in cluster.poll(timeout_s):
        responses = nodes.query_all(CHANGES, NoArguments())
        name = _proposer(responses)
        newest = responses[name]
        if newest.pending:
            record = cluster.run.change
        if requested is not None and newest.epoch <= requested.epoch:
            if newest.epoch < requested.epoch or are_voting(responses):
                continue  # Otherwise, the node that had the request has restarted.
        elif requested is not None and not newest.pending:
            _check_rolled_back(requested, newest, record)
            return
        if not newest.pending and (vote := _open_vote(nodes, cluster.run, responses)):
            if vote != obstacle:
                cluster.notify(f"waiting to cancel: {vote}")
            obstacle = vote
        elif record and is_partway(record, newest):
            return
        elif _request_rollback(nodes, name):
            if requested is None:
                cluster.record_history(lambda ledger: ledger.cancel_change(cluster.requester))
            requested = newest
    if requested is not None:
        raise WaitTimeoutError(
            f"the nodes did not reach consensus on the rollback within {timeout_s:g} s",
            hint=Advice(
                "run {} to see what is blocking it; the nodes keep retrying", ("node", "changes")
            ),
        )
    raise WaitTimeoutError(
        f"nothing was canceled within {timeout_s:g} s: "
        f"{obstacle or 'the current step must finish first'}",
        hint=Advice(
            "run {} to check for stopped nodes and active faults, then run {} again; the "
            "membership change may still start in the meantime",
            ("status",),
            ("node", "cancel"),
        ),
    )


def opposite_change(record: ChangeRecord, newest: ChangesAnswer, n: int) -> MembershipChange:
    """Return the next change that undoes completed steps. `n` is the replication factor.

    A change that names no nodes restores the shares, because capacities change in the last step.
    """
    joined = tuple(name for name in record.joining if name in newest.members)
    # A small cluster lowers N only if it has exactly N nodes, so it has to pass through that size.
    surplus = len(newest.members) - n
    return MembershipChange(leaving=joined[:surplus] if surplus else joined)


def _proposer(responses: Mapping[str, ChangesAnswer]) -> str:
    """Return a node with the newest topology, preferably one that can propose the next."""
    return max(
        best_informed(responses),
        key=lambda name: (
            responses[name].epoch,
            responses[name].members.get(name) == responses[name].uuid,
        ),
    )


def _open_vote(nodes: AdminClient, run: ClusterRun, responses: Mapping[str, ChangesAnswer]) -> str:
    """Describe the vote that may still start a change, or return "" if there is none."""
    if are_voting(responses):
        return "the nodes have not agreed on whether to start the membership change"
    if joiners := undecided_joiners(nodes.names, responses, run):
        return (
            f"the decision on adding {', '.join(joiners)} may still be pending (no response from "
            f"{', '.join(nodes.unresponsive(responses))})"
        )
    return ""


def _request_rollback(nodes: AdminClient, name: str) -> bool:
    """Ask a node to propose the rollback. Return False if the request must be repeated."""
    try:
        nodes.query_one(name, CANCEL, NoArguments())
    except UnavailableError as error:
        if error.cause != FailureCause.TOPOLOGY_CHANGING:
            raise
        return False
    return True


def _check_rolled_back(
    before: ChangesAnswer, after: ChangesAnswer, record: ChangeRecord | None
) -> None:
    """Raise `InvalidRequestError` if the change completed instead of being rolled back."""
    original = {
        name: capacity
        for name, capacity in before.capacities.items()
        if before.standing.get(name) != "joining"
    }
    is_complete = after.capacities != original
    if record and after.shares and record.shares_before != record.shares_after:
        is_complete = after.shares == record.shares_after
    if is_complete:
        raise InvalidRequestError(
            "cannot cancel the membership change: it completed before the rollback was accepted",
            hint=Advice(
                "run {} to see the result, then make the opposite change to undo it", ("status",)
            ),
        )
