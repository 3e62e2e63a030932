"""The errors that describe a missed quorum.

The messages name the unreachable nodes, because all nodes may be up while a link between them is
cut. Every number and name comes from the quorum's tally. A request can fail before its deadline, as
soon as its quorum is out of reach, and the nodes that it did not wait for are then not blamed.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from kvctl_node.advice import Hint, Referral
from kvctl_node.config.node_order import sort_names
from kvctl_node.coordinator.quorum import Quorum, QuorumGroup
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.errors import UNREACHABLE_HINT, FailureKind
from kvctl_node.protocol.client_messages import Failed, FailureCause


def unavailable(
    request_id: int,
    message: str,
    cause: int = FailureCause.NO_QUORUM,
    hint: Hint = UNREACHABLE_HINT,
) -> Failed:
    """Return the failure for a request that was not applied for lack of replicas."""
    kind, is_referral = FailureKind.UNAVAILABLE, isinstance(hint, Referral)
    return Failed(request_id, kind, message, str(hint), cause=cause, is_referral=is_referral)


def describe_reachable(plan: ReplicaPlan) -> str:
    """Describe how many replicas are reachable.

    An example is `1 of 3 replicas reachable (unreachable: n2, n3)`. With several data centers, the
    text has a count for each data center that lacks a quorum.
    """
    short = [group for group in plan.groups if group.is_short]
    if short:
        return ", ".join(
            f"{len(group.nodes)} of {group.size} replicas reachable in data center {group.dc}"
            for group in short
        )
    fallbacks = plan.fallbacks
    summary = f"{len(plan.by_node) - len(fallbacks)} of {plan.size} replicas"
    unreachable = _describe_causes({"unreachable:": sort_names(plan.unreachable)})
    if not fallbacks:
        return f"{summary} reachable{unreachable}"
    noun = "fallback nodes" if len(fallbacks) > 1 else "fallback node"
    return f"{summary} and {noun} {', '.join(fallbacks)} reachable{unreachable}"


def describe_required(plan: ReplicaPlan, letter: str, count: int) -> str:
    """Describe the quorum: `W=2 required`."""
    return "majority required" if plan.groups else f"{letter}={count} required"


class Wording(NamedTuple):
    """The words that describe one kind of quorum."""

    letter: str
    """`R` or `W`, or "" if the size of the quorum is neither."""
    verb: str
    """What the nodes that counted did."""
    silence: str
    """What was missing from the nodes that timed out."""


READS: Final = Wording("R", "available", "no response from")
REPORTS: Final = Wording("R", "reported their versions", "no report from")
WRITES: Final = Wording("W", "acknowledged", "no acknowledgment from")
REPAIRS: Final = Wording("", "confirmed the result", "no confirmation from")
VOTES: Final = Wording("", "available", "no response from")


def shortfall_cause(*, timed_out: bool) -> FailureCause:
    """Return the cause for a quorum that timed out or is out of reach."""
    return FailureCause.REPLICA_TIMEOUT if timed_out else FailureCause.NO_QUORUM


def describe_shortfall(
    quorum: Quorum, plan: ReplicaPlan, wording: Wording, *, timed_out: bool
) -> str:
    """Describe a quorum that timed out or is out of reach, and name the nodes that caused it.

    An example is `1 of W=2 required replicas acknowledged (no acknowledgment from n2, n3)`.
    """
    pending = [node for node in quorum.nodes if quorum.is_waiting_for(node)]
    not_awaited = [] if timed_out else pending
    counts = [
        _describe_count(quorum, group, wording, not_awaited)
        for group in quorum.groups
        if group.count_members([*quorum.acked, *not_awaited]) < group.needed
    ]
    empty = [
        node
        for node, has_record in quorum.inconclusive.items()
        if node in plan.fallbacks and not has_record
    ]
    failed = [node for node in quorum.failed if node not in quorum.inconclusive]
    left_out = [node for node in plan.unreachable if node not in quorum.nodes]
    nodes_by_cause = {
        wording.silence: pending if timed_out else [],
        "unavailable:": [*failed, *left_out],
        "rebuilding or corrupt:": find_rebuilding(quorum, plan),
    }
    summary = ", ".join(counts) + _describe_causes(
        {cause: sort_names(nodes) for cause, nodes in nodes_by_cause.items()}
    )
    if not empty:
        return summary
    owners = ", ".join(plan.fallbacks[node] for node in empty)
    nodes, have = ("node", "has") if len(empty) == 1 else ("nodes", "have")
    return (
        f"{summary}; fallback {nodes} {', '.join(empty)} (for {owners}) {have} no data for the "
        "key, which does not prove that the key is absent"
    )


def _describe_causes(nodes_by_cause: Mapping[str, Sequence[str]]) -> str:
    """Return a clause such as ` (unavailable: n2, n3)`, or "" if no cause has a node."""
    causes = [f"{cause} {', '.join(nodes)}" for cause, nodes in nodes_by_cause.items() if nodes]
    return f" ({'; '.join(causes)})" if causes else ""


def _describe_count(
    quorum: Quorum, group: QuorumGroup, wording: Wording, not_awaited: list[str]
) -> str:
    if group.count_members(not_awaited):
        count = f"at most {group.count_members([*quorum.acked, *not_awaited])}"
        verb = "available"
    else:
        count = str(group.count_members(quorum.acked))
        verb = wording.verb
    if group.dc:
        return (
            f"{count} of {group.size} replicas in data center {group.dc} {verb}, majority required"
        )
    if group is not quorum.groups[0]:
        return (
            f"{count} of {group.needed} required replicas {verb} in the range's other replica set"
        )
    setting = f"{wording.letter}=" if wording.letter else ""
    return f"{count} of {setting}{group.needed} required replicas {verb}"


def find_rebuilding(quorum: Quorum, plan: ReplicaPlan) -> list[str]:
    """Return the nodes that responded, but are rebuilding or have a corrupt record."""
    return [
        node
        for node, has_record in quorum.inconclusive.items()
        if has_record or node not in plan.fallbacks
    ]
