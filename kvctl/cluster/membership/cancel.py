"""Rolling back a membership change.

A proposal cannot be withdrawn, because a majority may already have accepted it. If the vote that
starts a change is undecided, the rollback therefore waits for the result.

The rollback is itself a proposal, and it can lose to another one, such as the switch of reads to
the new replicas. It is repeated for each new epoch until it wins or a node rejects it as too late.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from kvctl.cluster.membership.finalize import undecided_joiners
from kvctl.cluster.membership.progress import are_voting
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.state.process_registry import ClusterRun
from kvctl.errors import WaitTimeoutError
from kvctl.processes.polling import poll
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import (
    CANCEL,
    CHANGES,
    RETRY_HINT,
    ChangesAnswer,
    NoArguments,
)

POLL_INTERVAL_S = 0.05


def roll_back(
    nodes: AdminClient, run: ClusterRun, notify: Callable[[str], None], *, timeout_s: float
) -> None:
    """Roll back the change in progress, and return once the nodes have agreed to the rollback.

    Raises `InvalidRequestError` if there is no change or it is too late, `WaitTimeoutError` if a
    vote stays undecided, and `ClusterUnreachableError`.
    """
    requested: ChangesAnswer | None = None
    obstacle = ""
    for _ in poll(timeout_s, every_s=POLL_INTERVAL_S):
        responses = nodes.query_all(CHANGES, NoArguments())
        name = max(
            responses, key=lambda node: (responses[node].epoch, not responses[node].in_doubt)
        )
        newest = responses[name]
        if requested is not None and newest.epoch <= requested.epoch:
            continue
        if requested is not None and not newest.pending:
            _check_rolled_back(requested, newest)
            return
        if not newest.pending and (vote := _open_vote(nodes, run, responses)):
            if vote != obstacle:
                notify(f"waiting to cancel: {vote}")
            obstacle = vote
        elif _request_rollback(nodes, name):
            requested = newest
    if requested is not None:
        raise WaitTimeoutError(
            f"the nodes did not reach consensus on the rollback within {timeout_s:g} s",
            hint="run `kvctl node changes` to see what is blocking it; the nodes keep retrying",
        )
    raise WaitTimeoutError(
        f"nothing was canceled within {timeout_s:g} s: "
        f"{obstacle or 'the nodes are switching to a newer topology'}",
        hint="run `kvctl status` to check for stopped nodes and active faults, then run "
        "`kvctl node cancel` again; the membership change may still start in the meantime",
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
        if error.hint != RETRY_HINT:
            raise
        return False
    return True


def _check_rolled_back(before: ChangesAnswer, after: ChangesAnswer) -> None:
    """Raise `InvalidRequestError` if the change completed instead of being rolled back."""
    original = {
        name: capacity
        for name, capacity in before.capacities.items()
        if before.standing.get(name) != "joining"
    }
    if after.capacities != original:
        raise InvalidRequestError(
            "cannot cancel the membership change: it completed before the rollback was accepted",
            hint="run `kvctl status` to see the result, then make the opposite change to undo it",
        )
