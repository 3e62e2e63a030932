"""Actions that change members: a server joins, a node leaves, or its disk is wiped.

The first two move partitions, so they have two steps: the nodes make a plan, and it is carried out
if a person confirms it. To remove or wipe a node, a person has to type its name.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvctl.cluster.membership import change_request as wanted
from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.text.command_hints import command_words
from kvctl.text.node_names import listed_names
from kvctl.text.plural import counted
from kvctl_node.protocol.admin_messages import PlanAnswer

if TYPE_CHECKING:
    from kvctl.api import Cluster
    from kvctl.cluster.membership.change_request import WantedChange


def change_members(leaving: str = "", *, dc: str = "") -> Action:
    """Plan the cluster without a node, or with one more, and ask. `dc`: the data center of the new
    one, if there are several."""
    command, names = ("node rm", [leaving]) if leaving else ("node add", [])
    options = ["--dc", dc] if dc else []

    def change(cluster: Cluster) -> WantedChange:
        config = cluster.config
        return wanted.leaving(config, names) if leaving else wanted.joining(config, dc=dc)

    def plan(cluster: Cluster) -> ActionResult:
        plan = cluster.members.plan(change(cluster))

        def carry_out(cluster: Cluster) -> ActionResult:
            wanted = change(cluster)
            cluster.members.begin(wanted, version=plan.version)
            cluster.members.leave_going(wanted)
            what = f"decommissioning {leaving}" if leaving else "adding a node"
            back = (
                "press A to add a node instead"
                if leaving
                else "press D to decommission the node instead"
            )
            return ActionResult(f"{what}; streaming data in the background", final=back)

        words = command_words(command, names, [*options, "--commit", plan.version])
        then = Action(words, carry_out, preview=_plan_lines(plan), typed=leaving)
        return ActionResult("rebalance plan is ready", then=then)

    return Action(command_words(command, names, [*options, "--plan"]), plan)


def wipe(node: str) -> Action:
    """Delete all data of a node, after its name was typed. The other replicas restore it."""

    def perform(cluster: Cluster) -> ActionResult:
        cluster.wipe(node, wait=False)
        return ActionResult(f"wiped {node}", final="wiped data is permanently deleted")

    return Action(
        command_words("wipe", [node]),
        perform,
        frozenset({node}),
        preview=(f"All data on {node} will be deleted, then rebuilt from the other replicas.",),
        typed=node,
    )


def _plan_lines(plan: PlanAnswer) -> tuple[str, ...]:
    """Who would own how much, and what has to move. Nodes with equal shares stand together."""
    alike: dict[str, list[str]] = {}
    for name, share in plan.shares.items():
        alike.setdefault(f"{share.before:6.1%} -> {share.after:6.1%}", []).append(name)
    named = {text: listed_names(names) for text, names in alike.items()}
    width = max(map(len, named.values()), default=0)
    shares = [f"{names:<{width}} {text}" for text, names in named.items()]
    moves = f"{counted(plan.moves, 'range replica')} will move (about {counted(plan.keys, 'key')})."
    return (moves, "Ring ownership before and after:", *shares)
