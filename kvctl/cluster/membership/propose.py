"""Proposing a membership change, up to the point where the nodes agree to begin it.

    plan ──▶ start new nodes ──▶ cluster.json ──▶ commit ──▶ new topology

A node computes the plan from the active topology, and versions the plan after that topology. A
reviewed plan can therefore be executed as long as no other change has happened. An impossible
change is rejected during planning, before anything is started. If a later step fails, the earlier
steps are undone.
"""

from collections.abc import Collection, Sequence
from contextlib import ExitStack, suppress

import msgspec

from kvctl.cluster.membership.deployment import Deployment, LockedDeployment
from kvctl.cluster.membership.lost_nodes import declare_lost, marked_lost_message
from kvctl.cluster.membership.progress import best_informed, newest_response
from kvctl.cluster.membership.restore_votes import Responses, announce_configured, new_disks
from kvctl.cluster.monitoring.admin_client import RESPONSE_TIMEOUT_S, AdminClient
from kvctl.cluster.state.process_registry import ChangeRecord
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.config_diff import with_capacities
from kvctl.errors import ClusterUnreachableError, ContradictionError, WaitTimeoutError
from kvctl.text.command_hints import NO_RESPONSE_HINT
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import CHANGE, CHANGES, ChangeRequest, PlanAnswer
from kvctl_node.protocol.client_messages import FailureCause

INDETERMINATE_ERRORS = (WaitTimeoutError, ClusterUnreachableError, KeyboardInterrupt)
"""The exceptions that end a command while the nodes may still accept its proposal."""
_CONNECT_TIMEOUT_S = 5.0


def plan_change(
    cluster: Deployment,
    nodes: AdminClient,
    request: ChangeRequest,
    among: Collection[str] | None = None,
) -> PlanAnswer:
    """Return the plan for a change, and begin the change if `request.commit` has a plan version.

    `among` limits the nodes whose topologies count. Raises the nodes' error if they reject the
    change, and `ClusterUnreachableError`.
    """
    if set(nodes.names) <= set(request.remove):
        raise InvalidRequestError(
            "cannot remove every node: no node would remain to take over the data",
            hint=Advice("add a node first, or run {} to delete the cluster", ("down", "--purge")),
        )
    for _ in cluster.poll(_CONNECT_TIMEOUT_S):
        responses = nodes.broadcast(CHANGES)
        counted = {name: responses[name] for name in responses if among is None or name in among}
        try:
            return _query_first_responsive(nodes, _planners(nodes, request, counted), request)
        except UnavailableError as error:
            rejection = error
            if error.cause != FailureCause.TOPOLOGY_CHANGING:
                break
    if rejection.cause == FailureCause.SILENT_PEER:
        # Admin requests bypass network faults, so they tell the two causes apart.
        lost = {*request.remove} if request.gives_up else set()
        paused = [name for name in nodes.unresponsive(responses) if name not in lost]
        command = ("resume", *paused) if paused else ("heal",)
        rejection.advice = Advice("run {}, then try again", command)
    elif rejection.cause == FailureCause.TOPOLOGY_CHANGING:
        rejection.advice = Advice("run {} to check for down nodes, then try again", ("status",))
    raise rejection


def _planners(nodes: AdminClient, request: ChangeRequest, responses: Responses) -> list[str]:
    """Return the members to ask for a plan, in order of preference.

    The affected data centers come first, because they decide during a network partition. A node
    with a new disk comes last, because it may be waiting for the very nodes to be removed.
    """
    newest, dcs = newest_response(responses), affected_dcs(nodes, request)
    members = newest.members if newest else {}
    return sorted(
        (name for name in best_informed(responses) if name in members.keys() - request.remove),
        key=lambda name: (responses[name].uuid != members[name], nodes.dcs[name] not in dcs),
    )


def _query_first_responsive(
    nodes: AdminClient, names: Sequence[str], request: ChangeRequest
) -> PlanAnswer:
    """Return the plan from the first node that responds.

    If a node does not respond to a commit request, it may still have proposed the change. A
    rejection from the next node is then inconclusive, and is raised as `ClusterUnreachableError`.
    """
    for index, name in enumerate(names):
        try:
            responses = nodes.query({name: request}, CHANGE)
        except (InvalidRequestError, UnavailableError) as rejection:
            if request.commit is None or not index:
                raise
            raise ClusterUnreachableError(
                f"the membership change may have started: {', '.join(names[:index])} did not "
                f"respond, and {rejection.message}",
                hint=Advice(
                    "run {} to check the nodes, then {} to see whether the change has started",
                    ("status",),
                    ("node", "changes"),
                ),
            ) from rejection
        if name in responses:
            return responses[name]
    raise ClusterUnreachableError(
        "none of the nodes that would remain in the cluster are responding", hint=NO_RESPONSE_HINT
    )


def affected_dcs(nodes: AdminClient, request: ChangeRequest) -> set[str]:
    """Return the data centers in which the request adds, removes or reweights nodes."""
    named = {nodes.dcs.get(name, "") for name in (*request.remove, *request.capacities)}
    return named.union(member.center for member in request.add)


def begin_change(
    cluster: LockedDeployment,
    change: MembershipChange,
    version: str | None,
    *,
    timeout_s: float,
    undoes: ChangeRecord | None = None,
) -> PlanAnswer:
    """Begin a change, using the plan with the given `version`.

    If `version` is None, the current plan is used. Raises `ContradictionError` if the version does
    not match or another change started first. Also raises `WaitTimeoutError`, and the same errors
    as `plan_change` and `start_nodes`. `undoes` is the change that this one reverses, if any.
    """
    with cluster.admin() as nodes, ExitStack() as on_failure:
        plan = plan_change(cluster, nodes, change.request())  # validate before changing anything
        if version is not None:
            check_version(version, change, plan)
        if plan.alters:
            cluster.record_history(lambda ledger: ledger.request_change(change, cluster.requester))
            on_failure.callback(cluster.record_history, lambda ledger: ledger.end_change("failed"))
        if change.lost:
            declare_lost(cluster, change.lost, by_force=change.by_force, timeout_s=timeout_s)
            plan = _plan_after_loss(cluster, nodes, change, timeout_s)
        before = cluster.config
        names = [spec.name for spec in change.joining]
        is_proposed = False
        try:
            disks = cluster.start_new_nodes(change.joining, timeout_s=timeout_s) if names else {}
            reweighted = with_capacities(cluster.config, change.capacities)
            cluster.save(msgspec.structs.replace(reweighted, members_changed=True))
            listed = [cluster.config.node(name) for name in names]
            request = change.request(listed, disks)
            if names:
                _connect_new_nodes(cluster, nodes, request)
                cluster.update_nodes(names, proposed_epoch=plan.epoch + 1)
            request = msgspec.structs.replace(request, commit=plan.version)
            _record_change(cluster, plan, undoes)
            is_proposed = True
            begun = plan_change(cluster, nodes, request)
            if begun.alters:
                _wait_for_decision(cluster, nodes, change, after=begun.epoch, timeout_s=timeout_s)
        except BaseException as error:
            if is_proposed and isinstance(error, INDETERMINATE_ERRORS):
                on_failure.pop_all()
            else:
                _undo_preparations(cluster, before, names)
            raise
        on_failure.pop_all()
        return begun


def _undo_preparations(
    cluster: LockedDeployment, before: ClusterConfig, joining: Sequence[str]
) -> None:
    for name in set(joining).intersection(cluster.config.names):
        cluster.discard_node(name, is_empty=True)
    cluster.save(msgspec.structs.replace(before, members_changed=True))
    if joining:
        with cluster.admin() as remaining:
            announce_configured(remaining, cluster.config.names)


def check_version(version: str, change: MembershipChange, plan: PlanAnswer) -> None:
    """Raise `ContradictionError` unless `version` identifies this plan."""
    if version != change.plan_version(plan.version):
        problem = (
            "is for a different change"
            if version.startswith(f"{plan.version}-")
            else "is out of date: the topology has changed since it was created"
        )
        raise ContradictionError(
            f"plan {version} {problem}", hint="rerun with --plan to get a new plan and its version"
        )


def _plan_after_loss(
    cluster: Deployment, nodes: AdminClient, change: MembershipChange, timeout_s: float
) -> PlanAnswer:
    """Return the plan once the members that were waiting for the lost nodes have recovered."""
    request = msgspec.structs.replace(change.request(), gives_up=False)
    for _ in cluster.poll(timeout_s):
        responses = nodes.broadcast(CHANGES)
        newest = newest_response(responses)
        # The admission of a disk would outdate the plan.
        if newest and not new_disks(responses, newest):
            with suppress(UnavailableError):  # The last attempt below reports it.
                return plan_change(cluster, nodes, request)
    cluster.notify(marked_lost_message(change.lost))
    return plan_change(cluster, nodes, request)


def _record_change(
    cluster: LockedDeployment, plan: PlanAnswer, undoes: ChangeRecord | None
) -> None:
    """Record where the change starts, which the topology forgets after the first step."""
    before = {name: share.before for name, share in plan.shares.items() if share.before}
    after = {name: share.after for name, share in plan.shares.items() if share.after}
    if undoes is None:
        run = cluster.run
        joining = [
            name for name in cluster.config.names if run.node(name).proposed_epoch > plan.epoch
        ]
        record = ChangeRecord(plan.epoch, tuple(joining), before, after)
    else:
        # An undo that still leaves some of the joined nodes is not the last one.
        is_last = after.keys().isdisjoint(undoes.joining)
        record = msgspec.structs.replace(undoes, shares_before=after) if is_last else undoes
    cluster.record_cluster(msgspec.structs.replace(cluster.run, change=record))


def _connect_new_nodes(
    cluster: LockedDeployment, nodes: AdminClient, request: ChangeRequest
) -> None:
    """Have the members connect to the new nodes and exchange topologies with them.

    The links are then ready before any write needs them. This is best effort: nodes that do not
    finish in time connect later. So do nodes in a partitioned data center, which reject the
    request.
    """
    names = [item.name for item in request.add]
    staying = [name for name in nodes.names if name not in request.remove]
    request = msgspec.structs.replace(request, connect_only=True)
    connecting = nodes.query(dict.fromkeys(staying, request), CHANGE, may_refuse=True)
    with cluster.admin() as all_nodes:
        for _ in cluster.poll(_CONNECT_TIMEOUT_S):
            snapshots = nodes.connections.query_status(connecting, timeout_s=RESPONSE_TIMEOUT_S)
            links = [item.transport.links for item in snapshots.values()]
            responses = all_nodes.broadcast(CHANGES, names)
            are_linked = all(
                name in node_links and node_links[name].connected
                for node_links in links
                for name in names
            )
            if are_linked and not any(response.in_doubt for response in responses.values()):
                return


def _wait_for_decision(
    cluster: Deployment,
    nodes: AdminClient,
    change: MembershipChange,
    *,
    after: int,
    timeout_s: float,
) -> None:
    """Wait until a topology newer than the epoch `after` has begun the change.

    Raises `ContradictionError` if that topology is for another change, and `WaitTimeoutError`.
    """
    for _ in cluster.poll(timeout_s):
        newest = newest_response(nodes.broadcast(CHANGES))
        if newest is not None and newest.epoch > after:
            has_joiners = newest.members.keys() >= {spec.name for spec in change.joining}
            if has_joiners and (newest.pending or newest.epoch > after + 1):
                return
            raise ContradictionError(
                "another membership change started first",
                hint=Advice("run {} to follow it, then try again", ("node", "changes")),
            )
    raise WaitTimeoutError(
        f"the nodes did not reach consensus on the membership change within {timeout_s:g} s",
        hint=Advice(
            "run {} to see what is blocking it; the nodes keep retrying", ("node", "changes")
        ),
    )
