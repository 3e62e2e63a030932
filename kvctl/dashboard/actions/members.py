"""Actions that add a node, change its capacity, decommission it, or wipe its disk.

The first three move data, so they take two steps: the cluster computes a plan, and the plan is
committed once the user confirms it. To decommission or wipe a node, the user must type its name.
"""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from kvctl.cli.context import WAIT_TIMEOUT_S
from kvctl.cli.render.capacity_limits import describe_capacity_limits
from kvctl.dashboard.actions.action import Action, ActionResult, OnProgress, Task
from kvctl.engine import change_request as wanted
from kvctl.engine.capabilities import Capability
from kvctl.engine.plan_text import describe_moves
from kvctl.engine.roles import BackgroundWork, MembershipControl, NodeControl
from kvctl.text.node_names import format_names
from kvctl_node.advice import Advice, command_arguments
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.admin_messages import PlanAnswer
from kvctl_node.protocol.client_messages import FailureCause

if TYPE_CHECKING:
    from kvctl.engine.base import Engine
    from kvctl.engine.change_request import MembershipChange
    from kvctl_node.config import ClusterConfig

_FOLLOW_TIMEOUT_S = 24 * 3600.0


class _Rebalance(NamedTuple):
    """A command that moves data, and the texts that describe it."""

    command: str
    nodes: list[str]
    options: list[str]
    request: Callable[[ClusterConfig], MembershipChange]
    summary: str
    alternative: str
    """What the user can do in place of an undo."""
    capacity_prompt: str = ""


def add_node(*, dc: str = "", capacity: float = 1.0) -> Action:
    """Build an action that plans to add a node. `dc` is needed if there are data centers."""
    place = ["--dc", dc] if dc else []
    return _plan(
        _Rebalance(
            "node add",
            [],
            place if capacity == 1 else [*place, *_capacity_option(capacity)],
            partial(wanted.bootstrap_request, dc=dc, capacity=capacity),
            "adding a node",
            "press D to decommission the node instead",
            " ".join(("node add", *place, "--capacity ")),
        )
    )


def decommission(node: str) -> Action:
    """Build an action that plans to decommission a node."""
    plan = _plan(
        _Rebalance(
            "node rm",
            [node],
            [],
            partial(wanted.decommission_request, names=[node]),
            f"decommissioning {node}",
            "press A to add a node instead",
        )
    )

    def perform(engine: "Engine") -> ActionResult:
        try:
            return plan.perform(engine)
        except UnavailableError as error:
            if error.cause == FailureCause.LEAVING_NODE_STOPPED:
                # The node's hint suggests --lost, which the prompt does not accept.
                remedy = Advice.join(
                    f"type `:start {node}` so that it can hand off its data",
                    Advice("to force-remove it, run {} in a shell", ("node", "rm", node, "--lost")),
                )
                raise UnavailableError(error.message, remedy) from error
            raise

    return plan._replace(perform=perform)


def set_capacity(node: str, capacity: float) -> Action:
    """Build an action that plans to change a node's capacity."""
    return _plan(
        _Rebalance(
            "node set",
            [node],
            _capacity_option(capacity),
            partial(wanted.reweight_request, capacities={node: capacity}),
            f"changing the capacity of {node} to {capacity:g}",
            f"set the capacity of {node} again instead",
            capacity_prompt(node),
        )
    )


def capacity_prompt(node: str) -> str:
    """Return the command that changes a node's capacity, without the number."""
    return f"node set {node} --capacity "


def _capacity_option(capacity: float) -> list[str]:
    return ["--capacity", str(capacity).removesuffix(".0")]


def _plan(rebalance: _Rebalance) -> Action:
    """Build the action that computes a plan. Its follow-up commits that plan."""

    def words(*step: str) -> tuple[str, ...]:
        return command_arguments(rebalance.command, rebalance.nodes, [*rebalance.options, *step])

    def commit(version: str, engine: "Engine") -> ActionResult:
        members = MembershipControl.of(engine).members()
        request = rebalance.request(members.config)
        begun = members.begin(request, version=version, timeout_s=WAIT_TIMEOUT_S)
        members.detach(request)
        return ActionResult(
            f"started {rebalance.summary}",
            irreversible_reason=rebalance.alternative,
            task=None if isinstance(engine, BackgroundWork) else _follow(request, begun),
        )

    def perform(engine: "Engine") -> ActionResult:
        members = MembershipControl.of(engine).members()
        request = rebalance.request(members.config)
        plan = members.plan(request)
        if request.capacities and not plan.alters:
            return ActionResult(f"{rebalance.nodes[0]} already has that capacity")
        has_capacities = Capability.CAPACITIES in engine.capabilities
        follow_up = Action(
            words("--commit", plan.version),
            partial(commit, plan.version),
            preview=(*_describe_plan(plan), *_describe_limits(members.config, request)),
            confirmation_text=",".join(request.leaving),
            capacity_prompt=rebalance.capacity_prompt if has_capacities else "",
        )
        return ActionResult("the rebalance plan is ready", follow_up=follow_up)

    return Action(words("--plan"), perform)


def _follow(change: "MembershipChange", begun: PlanAnswer) -> Task:
    """Return a task that reports the progress of a change, which does not depend on the task."""
    nodes = ", ".join(change.leaving or [spec.name for spec in change.joining])

    def run(engine: "Engine", on_progress: OnProgress) -> str:
        members = MembershipControl.of(engine).members()
        for document in members.follow(change, begun, timeout_s=_FOLLOW_TIMEOUT_S):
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

    def run(engine: "Engine", _: OnProgress) -> str:
        NodeControl.of(engine).wipe(node)
        return wiped.message

    task = Task(
        f"wiping and rebuilding {node}",
        run,
        locks_nodes=True,
        quit_note=f"the wipe and rebuild of {node} may be incomplete",
        quit_hint=f"run `kvctl start {node}` to finish any rebuild",
    )

    def perform(engine: "Engine", *, force: bool) -> ActionResult:
        if not isinstance(engine, BackgroundWork):
            return wiped._replace(message=f"wiping {node}", task=task)
        NodeControl.of(engine).wipe(node, wait=False, force=force)
        return wiped

    def action(then: "Callable[[Engine], ActionResult]", preview: str, *options: str) -> Action:
        words = command_arguments("wipe", [node], options)
        return Action(words, then, frozenset({node}), preview=(preview,), confirmation_text=node)

    def check(engine: "Engine") -> ActionResult:
        if not NodeControl.of(engine).has_last_copies(node):
            return perform(engine, force=False)
        warning = f"Wiping {node} may erase the last copy of some data, which cannot be rebuilt."
        follow_up = action(partial(perform, force=True), warning, "--force")
        return ActionResult(f"{node} has not been wiped yet", follow_up=follow_up)

    preview = f"All data on {node} will be deleted. Only what other replicas have is rebuilt."
    return action(check, preview)


def _describe_plan(plan: PlanAnswer) -> tuple[str, ...]:
    """Describe the data to move and the ownership changes, grouping nodes with equal shares."""
    by_share: dict[str, list[str]] = {}
    for name, share in plan.shares.items():
        by_share.setdefault(f"{share.before:6.1%} -> {share.after:6.1%}", []).append(name)
    labels = {text: format_names(names) for text, names in by_share.items()}
    width = max(map(len, labels.values()), default=0)
    shares = [f"{names:<{width}} {text}" for text, names in labels.items()]
    return (f"{describe_moves(plan)}.", "Ring ownership before and after:", *shares)


def _describe_limits(config: "ClusterConfig", change: "MembershipChange") -> list[str]:
    """Explain each share that will not be proportional to a capacity that the user has chosen."""
    if not change.capacities and all(spec.capacity == 1 for spec in change.joining):
        return []
    after = replace(config, nodes=config.nodes + change.joining)
    return [f"{limit}." for limit in describe_capacity_limits(after, change.capacities)]
