"""Actions that add a node, decommission a node, or wipe a node's disk.

Adding and decommissioning move data, so they take two steps: the cluster computes a plan, and the
plan is committed once the user confirms it. To decommission or wipe a node, the user must type its
name.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvctl.cluster.membership import change_request as wanted
from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.text.command_hints import command_arguments
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl_node.protocol.admin_messages import PlanAnswer

if TYPE_CHECKING:
    from kvctl.api import Cluster
    from kvctl.cluster.membership.change_request import MembershipChange


def change_members(leaving: str = "", *, dc: str = "") -> Action:
    """Build an action that plans a membership change.

    The change decommissions the node `leaving`. If `leaving` is "", it adds a node instead, and
    `dc` is the new node's data center if the cluster has several.
    """
    command, names = ("node rm", [leaving]) if leaving else ("node add", [])
    options = ["--dc", dc] if dc else []

    def change(cluster: Cluster) -> MembershipChange:
        config = cluster.config
        return (
            wanted.decommission_request(config, names)
            if leaving
            else wanted.bootstrap_request(config, dc=dc)
        )

    def plan(cluster: Cluster) -> ActionResult:
        plan = cluster.members.plan(change(cluster))

        def commit(cluster: Cluster) -> ActionResult:
            request = change(cluster)
            cluster.members.begin(request, version=plan.version)
            cluster.members.detach(request)
            summary = f"decommissioning {leaving}" if leaving else "adding a node"
            alternative = (
                "press A to add a node instead"
                if leaving
                else "press D to decommission the node instead"
            )
            return ActionResult(
                f"{summary}; streaming data in the background", irreversible_reason=alternative
            )

        words = command_arguments(command, names, [*options, "--commit", plan.version])
        follow_up = Action(words, commit, preview=_describe_plan(plan), confirmation_text=leaving)
        return ActionResult("the rebalance plan is ready", follow_up=follow_up)

    return Action(command_arguments(command, names, [*options, "--plan"]), plan)


def wipe(node: str) -> Action:
    """Build an action that deletes a node's data, which is then rebuilt from other replicas."""

    def perform(cluster: Cluster) -> ActionResult:
        cluster.wipe(node, wait=False)
        return ActionResult(
            f"wiped {node}", irreversible_reason="wiped data is permanently deleted"
        )

    return Action(
        command_arguments("wipe", [node]),
        perform,
        frozenset({node}),
        preview=(f"All data on {node} will be deleted, then rebuilt from the other replicas.",),
        confirmation_text=node,
    )


def _describe_plan(plan: PlanAnswer) -> tuple[str, ...]:
    """Describe the data to move and the ownership changes, grouping nodes with equal shares."""
    by_share: dict[str, list[str]] = {}
    for name, share in plan.shares.items():
        by_share.setdefault(f"{share.before:6.1%} -> {share.after:6.1%}", []).append(name)
    labels = {text: format_names(names) for text, names in by_share.items()}
    width = max(map(len, labels.values()), default=0)
    shares = [f"{names:<{width}} {text}" for text, names in labels.items()]
    moves = (
        f"{pluralize(plan.moves, 'range replica')} will move (about {pluralize(plan.keys, 'key')})."
    )
    return (moves, "Ring ownership before and after:", *shares)
