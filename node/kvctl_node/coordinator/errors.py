"""The text of the errors that describe a missed quorum.

The messages name the unreachable nodes, because all nodes may be up while a link between them is
cut.
"""

from __future__ import annotations

from typing import Final

from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.membership.peer_health_check import PeerLiveness

UNREACHABLE_HINT: Final = (
    "run `kvctl status` to check for down nodes and `kvctl faults` for network faults"
)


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
    unreachable = f" (unreachable: {', '.join(plan.unreachable)})" if plan.unreachable else ""
    if not fallbacks:
        return f"{summary} reachable{unreachable}"
    noun = "fallback nodes" if len(fallbacks) > 1 else "fallback node"
    return f"{summary} and {noun} {', '.join(fallbacks)} reachable{unreachable}"


def describe_required(plan: ReplicaPlan, letter: str, count: int) -> str:
    """Describe the quorum: `W=2 required`."""
    return "majority required" if plan.groups else f"{letter}={count} required"


def describe_unresponsive(quorum: Quorum) -> str:
    """Return ` (no response from n2, n3)`, or "" if every node responded."""
    return _format_unresponsive([node for node in quorum.nodes if node not in quorum.acked])


def explain_missed_read(quorum: Quorum, plan: ReplicaPlan, liveness: PeerLiveness, r: int) -> str:
    """Explain why a read missed its quorum.

    An example is `1 of R=2 required replicas available (unavailable: n3)`.

    Two kinds of node do not count toward R but are not listed as unresponsive: a fallback that
    responded without the key, and a node that was still pending when the request could no longer
    succeed.
    """
    empty = [node for node in quorum.failed if node in plan.fallbacks and liveness.can_reach(node)]
    if quorum.is_missed:
        pending = [node for node in quorum.nodes if quorum.is_waiting_for(node)]
        available = len(quorum.acked) + sum(node not in plan.fallbacks for node in pending)
        unavailable = [*(node for node in quorum.failed if node not in empty), *plan.missing]
        summary = f"{available} of R={r} required replicas available"
        summary += f" (unavailable: {', '.join(unavailable)})" if unavailable else ""
    else:
        unresponsive = [
            node for node in quorum.nodes if node not in quorum.acked and node not in empty
        ]
        summary = (
            f"{len(quorum.acked)} of R={r} required replicas "
            f"responded{_format_unresponsive(unresponsive)}"
        )
    if not empty:
        return summary
    owners = ", ".join(plan.fallbacks[node] for node in empty)
    nodes, have = ("node", "has") if len(empty) == 1 else ("nodes", "have")
    return (
        f"{summary}; fallback {nodes} {', '.join(empty)} (for {owners}) {have} no data for the "
        "key, which does not prove that the key is absent"
    )


def _format_unresponsive(nodes: list[str]) -> str:
    return f" (no response from {', '.join(nodes)})" if nodes else ""
