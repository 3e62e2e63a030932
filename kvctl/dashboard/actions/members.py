"""Actions that add a node, decommission a node, or wipe a node's disk.

Adding and decommissioning move data, so they take two steps: the cluster computes a plan, and the
plan is committed once the user confirms it. To decommission or wipe a node, the user must type its
name.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from kvctl.cli.context import WAIT_TIMEOUT_S
from kvctl.dashboard.actions.action import (
    Action,
    ActionResult,
    OnProgress,
    Task,
    nodes_report_progress,
)
from kvctl.engine import change_request as wanted
from kvctl.text.command_hints import command_arguments
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl_node.protocol.admin_messages import PlanAnswer

if TYPE_CHECKING:
    from kvctl.engine.base import Engine
    from kvctl.engine.change_request import MembershipChange
    from kvctl.engine.protocols import Membership

_FOLLOW_TIMEOUT_S = 24 * 3600.0


def change_members(leaving: str = "", *, dc: str = "") -> Action:
    """Build an action that plans a membership change.

    The change decommissions the node `leaving`. If `leaving` is "", it adds a node instead, and
    `dc` is the new node's data center if the cluster has several.
    """
    command, names = ("node rm", [leaving]) if leaving else ("node add", [])
    options = ["--dc", dc] if dc else []

    alternative = (
        "press A to add a node instead" if leaving else "press D to decommission the node instead"
    )

    def change(members: Membership) -> MembershipChange:
        return (
            wanted.decommission_request(members.config, names)
            if leaving
            else wanted.bootstrap_request(members.config, dc=dc)
        )

    def plan(engine: Engine) -> ActionResult:
        members = engine.members()
        plan = members.plan(change(members))

        def commit(engine: Engine) -> ActionResult:
            members = engine.members()
            request = change(members)
            begun = members.begin(request, version=plan.version, timeout_s=WAIT_TIMEOUT_S)
            members.detach(request)
            summary = f"decommissioning {leaving}" if leaving else "adding a node"
            return ActionResult(
                f"started {summary}",
                irreversible_reason=alternative,
                task=None if nodes_report_progress(engine) else _follow(request, begun),
            )

        words = command_arguments(command, names, [*options, "--commit", plan.version])
        follow_up = Action(words, commit, preview=_describe_plan(plan), confirmation_text=leaving)
        return ActionResult("the rebalance plan is ready", follow_up=follow_up)

    return Action(command_arguments(command, names, [*options, "--plan"]), plan)


def _follow(change: MembershipChange, begun: PlanAnswer) -> Task:
    """Return a task that reports the progress of a change, which does not depend on the task."""
    nodes = ", ".join(change.leaving or [spec.name for spec in change.joining])

    def run(engine: Engine, on_progress: OnProgress) -> str:
        for document in engine.members().follow(change, begun, timeout_s=_FOLLOW_TIMEOUT_S):
            on_progress("; ".join(entry.why for entry in document.blocked_by))
        return f"{'decommissioned' if change.leaving else 'added'} {nodes}"

    return Task(
        f"{'decommissioning' if change.leaving else 'adding'} {nodes}",
        run,
        quit_note="the membership change continues in the background",
        quit_hint="run `kvctl node changes --watch` to follow it",
    )


def wipe(node: str) -> Action:
    """Build an action that deletes a node's data.

    The action asks for a second confirmation if the node may hold the last copy of some data.
    """
    wiped = ActionResult(f"wiped {node}", irreversible_reason="wiped data is permanently deleted")

    def run(engine: Engine, _: OnProgress) -> str:
        engine.wipe(node)
        return wiped.message

    task = Task(
        f"wiping and rebuilding {node}",
        run,
        locks_nodes=True,
        quit_note=f"the rebuild of {node} was interrupted",
        quit_hint=f"run `kvctl start {node}` to finish it",
    )

    def perform(engine: Engine) -> ActionResult:
        if not nodes_report_progress(engine):
            return wiped._replace(message=f"wiping {node}", task=task)
        engine.wipe(node, wait=False)
        return wiped

    unchecked = Action(
        command_arguments("wipe", [node]), perform, frozenset({node}), confirmation_text=node
    )

    def check(engine: Engine) -> ActionResult:
        if not engine.has_last_copies(node):
            return perform(engine)
        warning = f"Wiping {node} may erase the last copy of some data, which cannot be rebuilt."
        follow_up = unchecked._replace(preview=(warning,))
        return ActionResult(f"{node} has not been wiped yet", follow_up=follow_up)

    preview = f"All data on {node} will be deleted. Only what other replicas have is rebuilt."
    return unchecked._replace(perform=check, preview=(preview,))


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
