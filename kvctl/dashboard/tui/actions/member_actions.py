"""Actions that change members: a server joins, a node leaves, or its disk is wiped.

The first two move partitions, so they have two steps: the nodes make a plan, and it is carried out
if a person confirms it. To remove or wipe a node, a person has to type its name.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvctl.cluster.members import wanted
from kvctl.dashboard.tui.actions.action import Action, ActionResult
from kvctl.output.text.command_lines import command_words
from kvctl.output.text.counts import counted
from kvctl.output.text.node_names import listed_names
from kvctl_node.protocol.admin_messages import PlanAnswer

if TYPE_CHECKING:
    from kvctl.cluster.cluster import Cluster
    from kvctl.cluster.members.wanted import WantedChange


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
            who = f"{leaving} hands over its data and leaves" if leaving else "a server joins"
            back = "A adds a server again" if leaving else "D removes it again"
            return ActionResult(f"{who}; partitions are moving.", final=back)

        words = command_words(command, names, [*options, "--commit", plan.version])
        then = Action(words, carry_out, preview=_plan_lines(plan), typed=leaving)
        return ActionResult("planned.", then=then)

    return Action(command_words(command, names, [*options, "--plan"]), plan)


def wipe(node: str) -> Action:
    """Delete all data of a node, after its name was typed. The other replicas restore it."""

    def perform(cluster: Cluster) -> ActionResult:
        cluster.wipe(node, wait=False)
        return ActionResult(f"{node} was wiped, and starts again, empty.", final="its data is gone")

    return Action(
        command_words("wipe", [node]),
        perform,
        frozenset({node}),
        preview=(f"All data of {node} is deleted. It comes back from the other replicas.",),
        typed=node,
    )


def _plan_lines(plan: PlanAnswer) -> tuple[str, ...]:
    """Who would own how much, and what has to move. Nodes with equal shares stand together."""
    alike: dict[str, list[str]] = {}
    for name, share in plan.shares.items():
        alike.setdefault(f"{share.before:6.1%} becomes {share.after:6.1%}", []).append(name)
    named = {text: listed_names(names) for text, names in alike.items()}
    width = max(map(len, named.values()), default=0)
    shares = [f"{names:<{width}} {text}" for text, names in named.items()]
    return (f"{plan.moves} replicas move, about {counted(plan.keys, 'key')}.", *shares)
