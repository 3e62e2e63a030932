"""Proposing a membership change, up to the point where the nodes agree to begin it.

    plan ──▶ start new nodes ──▶ cluster.json ──▶ commit ──▶ new topology

A node computes the plan from the active topology, and versions the plan after that topology. A
reviewed plan can therefore be executed as long as no other change has happened. An impossible
change is rejected during planning, before anything is started. If a later step fails, the earlier
steps are undone.

A new node gets ports, an encryption key and an entry in `cluster.json`. Its process starts before
the topology lists it, so that it can report its disk UUID, but it serves no requests yet.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from kvctl.cluster.faults.injection import Network
from kvctl.cluster.lifecycle.nodes import start_nodes, stop_nodes
from kvctl.cluster.membership.finalize import discard_node
from kvctl.cluster.membership.progress import newest_response
from kvctl.cluster.membership.restore_votes import new_disks
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.processes.readiness import start_failure
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.caller import Caller
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.config_diff import with_capacities
from kvctl.errors import (
    ClusterUnreachableError,
    ContradictionError,
    NodeStartError,
    WaitTimeoutError,
)
from kvctl.processes.discovery import ProcessState, process_state
from kvctl.processes.polling import poll
from kvctl.processes.ports import find_ports
from kvctl.text.node_names import natural_order
from kvctl_node.config import NodeSpec
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import (
    CHANGE,
    CHANGES,
    LOST,
    RETRY_HINT,
    ChangeRequest,
    ChangesAnswer,
    LostRequest,
    PlanAnswer,
)
from kvctl_node.runtime.curve_keys import create_keys

INDETERMINATE_ERRORS = (WaitTimeoutError, ClusterUnreachableError, KeyboardInterrupt)
"""The exceptions that end a command while the nodes may still accept its proposal."""
_POLL_INTERVAL_S = 0.05
_GRACE_S = 1.0
_CONNECT_TIMEOUT_S = 5.0


def plan_change(nodes: AdminClient, request: ChangeRequest) -> PlanAnswer:
    """Return the plan for a change, and begin the change if `request.commit` has a plan version.

    Raises the nodes' error if they reject the change, and `ClusterUnreachableError`.
    """
    added = {member.name for member in request.add}
    staying = [name for name in nodes.names if name not in added and name not in request.remove]
    dcs = affected_dcs(nodes, request)
    # Ask the affected data centers first, because they decide during a network partition.
    staying.sort(key=lambda name: nodes.dcs[name] not in dcs)
    for _ in poll(_CONNECT_TIMEOUT_S, every_s=_POLL_INTERVAL_S):
        try:
            return _query_first_responsive(nodes, staying, request)
        except UnavailableError as error:
            rejection = error
            if error.hint != RETRY_HINT:
                break
    raise rejection


def _query_first_responsive(
    nodes: AdminClient, names: Sequence[str], request: ChangeRequest
) -> PlanAnswer:
    """Return the plan from the first node that responds.

    If a node does not respond to a commit request, it may still have proposed the change. A
    rejection from the next node is then inconclusive, and is raised as `ClusterUnreachableError`.
    """
    if not names:
        raise InvalidRequestError(
            "cannot remove every node: no node would remain to take over the data",
            hint="add a node first, or run `kvctl down --purge` to delete the cluster",
        )
    for index, name in enumerate(names):
        try:
            responses = nodes.query({name: request}, CHANGE)
        except (InvalidRequestError, UnavailableError) as rejection:
            if request.commit is None or not index:
                raise
            raise ClusterUnreachableError(
                f"the membership change may have started: {', '.join(names[:index])} did not "
                f"respond, and {rejection.message}",
                hint="run `kvctl status` to check the nodes, then `kvctl node changes` to see "
                "whether the change has started",
            ) from rejection
        if name in responses:
            return responses[name]
    raise ClusterUnreachableError(
        "none of the nodes that would remain in the cluster are responding",
        hint="run `kvctl status` to check the nodes, or `kvctl up` to start them",
    )


def affected_dcs(nodes: AdminClient, request: ChangeRequest) -> set[str]:
    """Return the data centers in which the request adds, removes or reweights nodes."""
    named = {nodes.dcs.get(name, "") for name in (*request.remove, *request.capacities)}
    return named.union(member.center for member in request.add)


def begin_change(
    state: LockedState, change: MembershipChange, version: str | None, *, timeout_s: float
) -> PlanAnswer:
    """Begin a change, using the plan with the given `version`.

    If `version` is None, the current plan is used. Raises `ContradictionError` if the version does
    not match or another change started first. Also raises `WaitTimeoutError`, and the same errors
    as `plan_change` and `start_nodes`.
    """
    with AdminClient(state.directory, state.config) as nodes:
        plan = plan_change(nodes, change.request())  # validate before changing anything
        if version is not None and version != change.plan_version(plan.version):
            is_same_topology = version.startswith(f"{plan.version}-")
            problem = (
                "is for a different change"
                if is_same_topology
                else "is out of date: the topology has changed since it was created"
            )
            raise ContradictionError(
                f"plan {version} {problem}",
                hint="rerun with --plan to get a new plan and its version",
            )
        if change.lost:
            if change.by_force:
                force_lost(state, nodes, change.lost)
            declare_lost(state, nodes, change.lost, timeout_s=timeout_s)
            plan = plan_change(nodes, change.request())
        before = state.config
        names = [spec.name for spec in change.joining]
        is_proposed = False
        try:
            disks = start_new_nodes(state, change.joining, timeout_s=timeout_s) if names else {}
            reweighted = with_capacities(state.config, change.capacities)
            state.save(msgspec.structs.replace(reweighted, members_changed=True))
            listed = [state.config.node(name) for name in names]
            request = change.request(listed, disks)
            if names:
                _connect_new_nodes(state, nodes, request)
                state.update_nodes(names, proposed_epoch=plan.epoch + 1)
            request = msgspec.structs.replace(request, commit=plan.version)
            is_proposed = True
            begun = plan_change(nodes, request)
            if begun.alters:
                _wait_for_decision(nodes, change, after=begun.epoch, timeout_s=timeout_s)
        except BaseException as error:
            if not (is_proposed and isinstance(error, INDETERMINATE_ERRORS)):
                for name in set(names).intersection(state.config.names):
                    discard_node(state, name, is_empty=True)
                state.save(msgspec.structs.replace(before, members_changed=True))
            raise
        return begun


def _connect_new_nodes(state: LockedState, nodes: AdminClient, request: ChangeRequest) -> None:
    """Have the members connect to the new nodes and exchange topologies with them.

    The links are then ready before any write needs them. This is best effort: nodes that do not
    finish in time connect later. So do nodes in a partitioned data center, which reject the
    request.
    """
    names = [item.name for item in request.add]
    staying = [name for name in nodes.names if name not in request.remove]
    connecting = nodes.query(dict.fromkeys(staying, request), CHANGE, may_refuse=True)
    with AdminClient(state.directory, state.config) as all_nodes:
        for _ in poll(_CONNECT_TIMEOUT_S, every_s=_POLL_INTERVAL_S):
            snapshots = nodes.connections.query_status(connecting, timeout_s=_GRACE_S)
            links = [item.transport.links for item in snapshots.values()]
            responses = all_nodes.broadcast(CHANGES, names)
            are_linked = all(
                name in node_links and node_links[name].connected
                for node_links in links
                for name in names
            )
            if are_linked and not any(response.in_doubt for response in responses.values()):
                return


def _stop_permanently(state: LockedState, names: Sequence[str]) -> None:
    state.update_nodes(names, given_up=True)
    stop_nodes(state, names, grace_s=_GRACE_S)


def declare_lost(
    state: LockedState, nodes: AdminClient, names: Sequence[str], *, timeout_s: float
) -> None:
    """Stop nodes permanently, and wait for consensus that their disks are lost."""
    _stop_permanently(state, names)
    requested_at: ChangesAnswer | None = None
    for _ in poll(timeout_s, every_s=_POLL_INTERVAL_S):
        newest = newest_response(nodes.broadcast(CHANGES))
        if newest is not None and set(names) <= set(newest.lost):
            return
        if newest is not None and (requested_at is None or requested_at.epoch < newest.epoch):
            staying = [name for name in nodes.names if name not in names]
            for name in staying:
                if nodes.query({name: LostRequest(names=tuple(names))}, LOST):
                    requested_at = newest
                    break
    raise WaitTimeoutError(
        f"the nodes did not reach consensus on marking {', '.join(names)} as lost within "
        f"{timeout_s:g} s",
        hint="run `kvctl status` to check the nodes, or add --force to proceed without consensus; "
        "the nodes keep retrying until a majority responds",
    )


def force_lost(state: LockedState, nodes: AdminClient, names: Sequence[str]) -> None:
    """Stop nodes permanently, and have all remaining members mark them as lost without a vote.

    Raises `ContradictionError` if a remaining member does not respond, because that member could
    keep using the old topology.
    """
    _stop_permanently(state, names)
    staying = [name for name in nodes.names if name not in names]
    responses = nodes.broadcast(CHANGES, staying)
    unresponsive = [name for name in staying if name not in responses]
    if unresponsive or not staying:
        problem = (
            f"no response from {', '.join(unresponsive)}, which would remain in the cluster"
            if unresponsive
            else "no nodes would remain in the cluster"
        )
        raise ContradictionError(
            f"cannot force-remove {', '.join(names)}: {problem}",
            hint="start the nodes that should remain, and include all the other nodes in the "
            "removal",
        )
    newest = max(responses.values(), key=lambda response: response.epoch)
    disks = new_disks(responses, newest)
    request = LostRequest(names=tuple(names), force_from=newest.epoch, new_disks=disks)
    nodes.query(dict.fromkeys(staying, request), LOST)


def _wait_for_decision(
    nodes: AdminClient, change: MembershipChange, *, after: int, timeout_s: float
) -> None:
    """Wait until a topology newer than the epoch `after` has begun the change.

    Raises `ContradictionError` if that topology is for another change, and `WaitTimeoutError`.
    """
    for _ in poll(timeout_s, every_s=_POLL_INTERVAL_S):
        newest = newest_response(nodes.broadcast(CHANGES))
        if newest is not None and newest.epoch > after:
            has_joiners = newest.members.keys() >= {spec.name for spec in change.joining}
            if has_joiners and (newest.pending or newest.epoch > after + 1):
                return
            raise ContradictionError(
                "another membership change started first",
                hint="run `kvctl node changes` to follow it, then try again",
            )
    raise WaitTimeoutError(
        f"the nodes did not reach consensus on the membership change within {timeout_s:g} s",
        hint="run `kvctl node changes` to see what is blocking it; the nodes keep retrying",
    )


def start_new_nodes(
    state: LockedState, specs: Sequence[NodeSpec], *, timeout_s: float
) -> dict[str, str]:
    """Configure and start new nodes, and return their disk UUIDs. Raises as `start_nodes` does."""
    names = [new_spec.name for new_spec in specs]
    nodes = find_ports(state.directory, state.config.nodes + tuple(specs))
    create_keys(state.directory.keys, names)
    nodes = tuple(sorted(nodes, key=lambda spec: natural_order(spec.name)))
    state.save(msgspec.structs.replace(state.config, nodes=nodes, members_changed=True))
    Network(state.directory, Caller(lock_wait_s=timeout_s)).extend_faults(names)
    start_nodes(state, names)
    return _wait_for_disks(state, names, timeout_s=timeout_s)


def _wait_for_disks(
    state: LockedState, names: Sequence[str], *, timeout_s: float
) -> dict[str, str]:
    """Wait until the new nodes respond, and return their disk UUIDs by node name."""
    processes = state.processes(names)
    with AdminClient(state.directory, state.config) as nodes:
        for _ in poll(timeout_s, every_s=_POLL_INTERVAL_S):
            responses = nodes.broadcast(CHANGES, names)
            if len(responses) == len(names):
                return {name: response.uuid for name, response in responses.items()}
            for name in names:
                if process_state(processes.get(name)) is ProcessState.GONE:
                    raise start_failure(state.directory, name, state.run.node(name).nonce)
    late = ", ".join(name for name in names if name not in responses)
    raise NodeStartError(
        f"{late} did not respond within {timeout_s:g} s of starting",
        hint="on a busy machine, allow more time with `--timeout 60s`",
    )
