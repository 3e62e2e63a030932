"""`kvctl node`: membership changes, such as bootstrap, decommission and replacement."""

import time
from collections.abc import Callable
from typing import Annotated

from msgspec import Struct

from kvctl.cli.confirm import can_confirm, confirm
from kvctl.cli.context import Invocation
from kvctl.cli.options import NODE_COUNT, complete_dcs, known_nodes
from kvctl.cli.parameters import Names
from kvctl.cli.registration import command, prechecks, validates
from kvctl.cli.render.capacity_limits import describe_capacity_limits
from kvctl.cluster.processes.foreground import interrupt_on_termination
from kvctl.engine.capabilities import Capability
from kvctl.engine.change_request import (
    MembershipChange,
    bootstrap_request,
    decommission_request,
    replacement_request,
    reweight_request,
)
from kvctl.engine.execute_change import REBALANCE_TIMEOUT_S
from kvctl.engine.loss_estimate import DataLossEstimate
from kvctl.engine.plan_text import describe_moves
from kvctl.engine.protocols import Membership
from kvctl.engine.repair_progress import INDICATOR_DELAY_S, change_progress, show_slowest
from kvctl.engine.roles import MembershipControl
from kvctl.errors import AlreadyRunningError, ExitCode, NameTakenError
from kvctl.schemas.cluster import ChangesDocument, PlanDocument
from kvctl.terminal.output import Document, OutputFormat, Table
from kvctl.terminal.progress import delayed_progress
from kvctl.text.durations import format_duration
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import PlanAnswer

Capacity = Annotated[
    float,
    "C",
    "Relative capacity: a node with capacity 2 owns twice as much data as a node with capacity 1.",
]
Force = Annotated[
    bool,
    "With --lost: remove the node even if it is still running, data would be lost, too few "
    "nodes remain to reach consensus, or this overrules an earlier force-removal.",
]
Lost = Annotated[
    bool, "Force-remove a node whose disk is permanently lost, without streaming its data."
]
Node = Annotated[str, "NODE", "Node name.", known_nodes]
WATCH_INTERVAL_S = 1.0
_PHASES = {
    "pending": "streaming data to the new replicas; reads still go to the old replicas",
    "switched": "reads switched to the new replicas",
}
_INTERRUPTED_NOTES = (
    "interrupted; the membership change continues in the background",
    "hint: run `kvctl node changes --watch` to follow it, or `kvctl node cancel` to roll it back "
    "before reads switch to the new replicas",
)
ChangeBuilder = Callable[[ClusterConfig], MembershipChange]
"""A function that builds a change request from the current configuration. It may be called again if
a concurrent change alters the membership first.
"""


class ApplyOptions(Struct, frozen=True):
    """Options that control whether a membership change is previewed, applied and awaited."""

    plan: Annotated[
        bool,
        "Show the planned change without applying it, along with a plan version to pass to "
        "--commit.",
    ] = False
    commit: Annotated[
        str | None, "VERSION", "Version of a plan to apply, as printed by --plan."
    ] = None
    no_wait: Annotated[
        bool, "Return once the change has started, and rebalance in the background."
    ] = False


@command("changes", needs=MembershipControl)
def changes(
    run: Invocation,
    *,
    watch: Annotated[bool, "Refresh every second until the change completes."] = False,
) -> ExitCode:
    """Show the membership change in progress and which nodes it is waiting for.

    Exits with code 1 while a change is pending. A disk replacement also counts as a pending change
    until a majority of the nodes has registered the new disk. Until then, the node with that disk
    cannot take part in approving membership changes.

    Examples:
      kvctl node changes            show progress and what is blocking it
      kvctl node changes --watch    follow the change until it completes
    """
    members = MembershipControl.of(run.engine).members()
    run.out.ignore_broken_pipe = not watch  # The exit code is the result.
    while True:
        document = members.changes()
        run.out.result(document, _changes_table(document), document.blocked_by)
        for progress in change_progress(document):
            run.out.note_if_table(str(progress))
        if document.is_at_rest:
            run.out.note_if_table("no membership change is in progress")
            return ExitCode.DONE
        if not watch:
            return ExitCode.NO
        time.sleep(WATCH_INTERVAL_S)
        run.out.clear_screen()


def _changes_table(document: ChangesDocument) -> Table:
    """Return a table of the nodes that are still receiving data or are blocking the change."""
    keys_left = {entry.node: entry.keys_left for entry in document.nodes}
    reasons: dict[str, list[str]] = {name: [] for name in keys_left}
    for entry in document.blocked_by:
        reasons.setdefault(entry.node, []).append(entry.why)
    rows = [
        (
            name,
            "-" if keys_left.get(name) is None else str(keys_left[name]),
            "; ".join(node_reasons),
        )
        for name, node_reasons in reasons.items()
    ]
    title = f"topology epoch {document.epoch} ({document.phase})"
    if document.eta_ms:
        title += f", about {format_duration(document.eta_ms / 1000)} left"
    return Table(("NODE", ">KEYS LEFT", "WAITING BECAUSE"), rows, title)


@command("add", needs=MembershipControl, ignore_broken_pipe=True)
def add(
    run: Invocation,
    names: Annotated[
        Names, "NAME", "Names for the new nodes (default: the next unused names)."
    ] = (),
    *,
    count: Annotated[int, "K", "Number of nodes to add.", NODE_COUNT] = 1,
    capacity: Capacity = 1.0,
    zone: Annotated[str, "Z", "Zone (failure domain) of the new nodes."] = "",
    dc: Annotated[
        str,
        "DC",
        "Data center of the new nodes; required if the cluster has data centers.",
        complete_dcs,
    ] = "",
    steps: ApplyOptions,
) -> ExitCode:
    """Add nodes to the cluster and stream their share of the data to them.

    The cluster keeps serving requests: reads go to the old replicas until the new ones have
    finished bootstrapping. If you press Ctrl-C, the change continues in the background.

    Examples:
      kvctl node add                         add one node and wait for it to join
      kvctl node add --count 3 --zone b      add three nodes in zone b
      kvctl node add --dc b                  add one node in data center b
      kvctl node add --plan                  preview ownership and data movement
    """
    members = MembershipControl.of(run.engine).members()
    if not steps.plan and set(names) & set(members.config.names):
        members.resume()  # A killed command may have left a running node that is not a member.
    return _run_change(
        run,
        lambda config: bootstrap_request(
            config, names, count=count, capacity=capacity, zone=zone, dc=dc
        ),
        steps,
    )


@validates(add)
def _reject_count_as_name(run: Invocation, names: Names) -> None:
    if len(names) == 1 and names[0].isdecimal():
        add = run.suggest("node add", options=["--count", names[0]])
        raise InvalidRequestError(
            f"invalid node name {names[0]!r}",
            hint=Advice("run {} to add that many nodes", add),
        )


@prechecks(add)
def _precheck_new_nodes(names: Names, capacity: float, zone: str) -> None:
    for name in names or ["new-node"]:
        NodeSpec(name, capacity, zone).validate()


@command("rm", needs=MembershipControl, ignore_broken_pipe=True)
def rm(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "Nodes to remove.", known_nodes],
    *,
    lost: Lost = False,
    force: Force = False,
    steps: ApplyOptions,
) -> ExitCode:
    """Decommission nodes: stream their data to the remaining nodes, then remove them.

    The cluster keeps serving requests. After Ctrl-C, a change that has started continues in the
    background. If --lost may discard the last copy of some data, kvctl asks for confirmation on a
    terminal. In a script, and with --plan or --commit, it requires --force.

    Examples:
      kvctl node rm n4              stream its data to other nodes, then remove it
      kvctl node rm n4 n5 --plan    preview ownership and data movement
      kvctl node rm n4 --lost       force-remove it and rebuild its replicas
    """
    return _run_change(
        run,
        lambda config: decommission_request(config, nodes, gives_up=lost, by_force=force),
        steps,
    )


@command("replace", needs=MembershipControl, ignore_broken_pipe=True)
def replace(
    run: Invocation, node: Node, *, lost: Lost = False, force: Force = False, steps: ApplyOptions
) -> ExitCode:
    """Replace a node with a new one that has the same capacity and zone.

    The cluster keeps serving requests. After Ctrl-C, a change that has started continues in the
    background. --lost has the same guards against data loss as in `kvctl node rm`.

    Examples:
      kvctl node replace n2           move the data on n2 to a new node
      kvctl node replace n2 --lost    n2 is gone: bootstrap from other replicas
    """
    return _run_change(
        run, lambda config: replacement_request(config, node, gives_up=lost, by_force=force), steps
    )


@prechecks(rm, replace)
def _precheck_force(lost: bool, force: bool) -> None:
    decommission_request(ClusterConfig(()), [], gives_up=lost, by_force=force)


@command("set", needs=Capability.CAPACITIES, ignore_broken_pipe=True)
def set_(run: Invocation, node: Node, *, capacity: Capacity, steps: ApplyOptions) -> ExitCode:
    """Change a node's capacity and rebalance the ring.

    The cluster keeps serving requests: reads go to the old replicas until the new ones have
    finished bootstrapping. If you press Ctrl-C, the change continues in the background.

    Examples:
      kvctl node set n1 --capacity 2 --plan    preview ownership and data movement
      kvctl node set n1 --capacity 2           rebalance and wait for completion
    """
    return _run_change(run, lambda config: reweight_request(config, {node: capacity}), steps)


@prechecks(set_)
def _precheck_capacity(node: str, capacity: float) -> None:
    NodeSpec(node, capacity).validate()


@command("cancel", needs=MembershipControl, ignore_broken_pipe=True)
def cancel(run: Invocation) -> None:
    """Roll back the membership change in progress.

    A change can be rolled back until reads switch to the new replicas in its last step. Earlier
    steps are undone by streaming their data back, and nodes that were joining are stopped and
    removed. If the nodes have not yet agreed on whether to start the change, this command first
    waits for their decision.

    Examples:
      kvctl node cancel
    """
    MembershipControl.of(run.engine).members().cancel(timeout_s=run.wait_timeout_s)
    run.out.note("rolled back the membership change")


def _run_change(run: Invocation, build_change: ChangeBuilder, options: ApplyOptions) -> ExitCode:
    """Plan, start and wait for a membership change, stopping earlier if `options` says so."""
    members = MembershipControl.of(run.engine).members()
    change = build_change(members.config)
    cost = members.cost(change) if change.gives_up else None
    if cost is not None:
        if cost.running and not change.by_force:
            raise AlreadyRunningError(
                cost.running_warning("--lost"),
                hint="omit --lost to decommission normally, or add --force to force-remove anyway",
            )
        for sentence in cost.warnings():
            run.out.warn(sentence)
    if options.plan:
        planned = members.plan(change)
        _show_plan(run, planned, members.config.quorum, cost, run.out.result)
        _note_capacity_limits(run, members.config, change)
        if cost is not None and not change.by_force:
            cost.reject_loss()
        if not run.out.is_json:
            run.out.note(f"plan version: {planned.version}")
            run.out.note(
                f"hint: to apply this plan, replace --plan with `--commit {planned.version}`; the "
                "plan expires if the topology changes"
            )
        return ExitCode.DONE
    if cost is not None and cost.needs_force and not _confirm_data_loss(run, change, cost, options):
        return ExitCode.NO
    with interrupt_on_termination():
        _start_change(run, members, build_change, options, cost)
    return ExitCode.DONE


def _confirm_data_loss(
    run: Invocation, change: MembershipChange, cost: DataLossEstimate, options: ApplyOptions
) -> bool:
    """Return True if the change may proceed even though it loses data.

    On a terminal, ask the user to confirm. Without a prompt, raise `LastCopyError` unless `--force`
    was given.
    """
    if options.commit is None and can_confirm(run):
        return confirm(run, "the cluster will lose any data that only these nodes have")
    if not change.by_force:
        cost.reject_loss()
    return True


def _start_change(
    run: Invocation,
    members: Membership,
    build_change: ChangeBuilder,
    options: ApplyOptions,
    cost: DataLossEstimate | None,
) -> None:
    before = members.config.quorum
    plan = None
    while plan is None:
        # The builder picks unused names, or rejects an explicit name that is in use.
        change = build_change(members.config)
        try:
            plan = members.begin(change, version=options.commit, timeout_s=run.wait_timeout_s)
        except KeyboardInterrupt:
            run.out.note(
                Advice(
                    "interrupted; run {} to see whether the change has started", ("node", "changes")
                )
            )
            if change.lost:
                run.out.note("hint: if it has not, repeat this command to finish the removal")
            raise
        except NameTakenError:
            continue
    _show_plan(run, plan, before, cost, run.out.action_result)
    _note_capacity_limits(run, members.config, change)
    if not plan.alters:
        if not change.leaving:  # Otherwise, the nodes left with an earlier change.
            run.out.note("nothing to do: the cluster already has the requested topology")
        return
    new, old = ", ".join(node.name for node in change.joining), ", ".join(change.leaving)
    if new and old:
        run.out.note(f"replacing {old} with {new}")
    elif new or old:
        run.out.note(f"adding {new}" if new else f"removing {old}")
    if options.no_wait:
        members.detach(change)
    else:
        _follow_change(run, members, change, plan)


def _follow_change(
    run: Invocation, members: Membership, change: MembershipChange, plan: PlanAnswer
) -> None:
    """Report the phases and the progress of a change until it is complete."""
    unreported = list(_PHASES)
    try:
        timeout_s = run.options.timeout or REBALANCE_TIMEOUT_S
        with delayed_progress(INDICATOR_DELAY_S, enabled=not run.out.quiet) as show:
            for document in members.follow(change, plan, timeout_s=timeout_s):
                while document.phase in unreported:  # a short phase can pass between two polls
                    run.out.note(_PHASES[unreported.pop(0)])
                show_slowest(change_progress(document), show)
    except KeyboardInterrupt:
        for line in _INTERRUPTED_NOTES:
            run.out.note(line)
        raise
    for phase in unreported:
        run.out.note(_PHASES[phase])
    run.out.note("rebalance complete")


def _note_capacity_limits(run: Invocation, config: ClusterConfig, change: MembershipChange) -> None:
    """Note each share of the ring that a replica limit will set, despite the new capacities."""
    if change.capacities and Capability.BUILTIN in run.engine.capabilities:
        for limit in describe_capacity_limits(config, change.capacities):
            run.out.note(limit)


def _show_plan(
    run: Invocation,
    plan: PlanAnswer,
    before: QuorumConfig,
    cost: DataLossEstimate | None,
    show: Callable[[Document, Table], None],
) -> None:
    rows = [
        (name, f"{share.before:.1%}", f"{share.after:.1%}") for name, share in plan.shares.items()
    ]
    title = describe_moves(plan)
    if run.out.format is OutputFormat.PLAIN:
        run.out.note(title)
    partitions, keys = (cost.partitions, cost.keys) if cost else (0, 0)
    document = PlanDocument.from_plan(plan, before, partitions, keys)
    show(document, Table(("NODE", ">SHARE BEFORE", ">SHARE AFTER"), rows, title))
    quorum = document.quorum
    if quorum.n != before.n and not run.out.is_json:
        run.out.note(f"quorum settings after this change: N={quorum.n} R={quorum.r} W={quorum.w}")
