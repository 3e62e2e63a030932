"""What it takes until the nodes have agreed to begin a change.

    plan ──▶ start new servers ──▶ cluster.json ──▶ commit ──▶ a map that says so

A node makes the plan from the map in force, and names it after that map. So a plan that was shown
can be carried out as long as no other change has happened. A node refuses an impossible change with
the plan, before anything is started. If a later step fails, the earlier ones are undone.

A new server gets ports, a key and a place in `cluster.json`. Its process is there before the map
lists it: it says by which disk it is to be known, and serves nothing yet.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from kvctl.cluster.config.diff import with_capacities
from kvctl.cluster.faults.injection import Network
from kvctl.cluster.lifecycle.nodes import start_nodes, stop_nodes
from kvctl.cluster.membership.change_request import WantedChange
from kvctl.cluster.membership.finalize import discard_node
from kvctl.cluster.membership.progress import newest_of
from kvctl.cluster.membership.readmit import new_disks
from kvctl.cluster.monitoring.admin_client import NodeCommands
from kvctl.cluster.monitoring.admin_connections import looks
from kvctl.cluster.processes.discovery import ProcessState, state_of
from kvctl.cluster.processes.readiness import start_failure
from kvctl.cluster.state.create import find_ports
from kvctl.cluster.state.lock import Caller
from kvctl.cluster.state.locked_state import HeldState
from kvctl.errors import (
    ClusterUnreachableError,
    ContradictionError,
    NodeStartError,
    WaitTimeoutError,
)
from kvctl.text.node_names import natural_order
from kvctl_node.config import NodeSpec
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import (
    ASK_AGAIN,
    CHANGE,
    CHANGES,
    LOST,
    ChangeRequest,
    ChangesAnswer,
    LostRequest,
    PlanAnswer,
)
from kvctl_node.runtime.curve_keys import create_keys

IN_DOUBT = (WaitTimeoutError, ClusterUnreachableError, KeyboardInterrupt)
"""What ends a command while the nodes may yet decide what it has asked for."""
_ASK_PAUSE_S = 0.05
_GRACE_S = 1.0
_MEET_S = 5.0


def plan_change(nodes: NodeCommands, request: ChangeRequest) -> PlanAnswer:
    """What a change would move; with `request.commit`, the version of a plan, it is begun.

    Raises what the nodes refuse with, and `ClusterUnreachableError`.
    """
    added = {one.name for one in request.add}
    staying = [name for name in nodes.names if name not in added and name not in request.remove]
    centers = concerned_centers(nodes, request)
    # If data centers are cut from each other, it is up to the one in which something changes.
    staying.sort(key=lambda name: nodes.centers[name] not in centers)
    for _ in looks(_MEET_S, every_s=_ASK_PAUSE_S):
        try:
            return _ask_in_turn(nodes, staying, request)
        except UnavailableError as error:
            refusal = error
            if error.hint != ASK_AGAIN:
                break
    raise refusal


def _ask_in_turn(nodes: NodeCommands, names: Sequence[str], request: ChangeRequest) -> PlanAnswer:
    """Return the plan from the first node that responds.

    A node that did not respond to a commit may have proposed the change anyway. A rejection from
    the next node is then inconclusive, and is raised as `ClusterUnreachableError`.
    """
    if not names:
        raise InvalidRequestError(
            "cannot remove every node: no node would remain to take over the data",
            hint="add a node first, or run `kvctl down --purge` to delete the cluster",
        )
    for index, name in enumerate(names):
        try:
            answers = nodes.ask({name: request}, CHANGE)
        except (InvalidRequestError, UnavailableError) as rejection:
            if request.commit is None or not index:
                raise
            raise ClusterUnreachableError(
                f"the membership change may have started: {', '.join(names[:index])} did not "
                f"respond, and {rejection.message}",
                hint="run `kvctl status` to check the nodes, then `kvctl node changes` to see "
                "whether the change has started",
            ) from rejection
        if name in answers:
            return answers[name]
    raise ClusterUnreachableError(
        "none of the nodes that would remain in the cluster are responding",
        hint="run `kvctl status` to check the nodes, or `kvctl up` to start them",
    )


def concerned_centers(nodes: NodeCommands, request: ChangeRequest) -> set[str]:
    """The data centers in which something changes."""
    named = {nodes.centers.get(name, "") for name in (*request.remove, *request.capacities)}
    return named.union(one.center for one in request.add)


def begin_change(
    held: HeldState, wanted: WantedChange, version: str | None, *, timeout_s: float
) -> PlanAnswer:
    """Begin a change, by the plan of that version or (None) the present one.

    Raises as `plan_change`, `ContradictionError` if the version is of another map or another change
    came first, `WaitTimeoutError`, and what starting a node raises.
    """
    with NodeCommands(held.directory, held.config) as nodes:
        plan = plan_change(nodes, wanted.request())  # before anything is given up, or made
        if version is not None and version != wanted.plan_version(plan.version):
            is_of_map = version.startswith(f"{plan.version}-")
            what = (
                "is for a different change"
                if is_of_map
                else "is out of date: the topology has changed since it was created"
            )
            raise ContradictionError(
                f"plan {version} {what}", hint="rerun with --plan to get a new plan and its version"
            )
        if wanted.lost:
            if wanted.by_force:
                force_lost(held, nodes, wanted.lost)
            declare_lost(held, nodes, wanted.lost, timeout_s=timeout_s)
            plan = plan_change(nodes, wanted.request())
        before = held.config
        names = [one.name for one in wanted.joining]
        is_asked = False
        try:
            disks = start_new_servers(held, wanted.joining, timeout_s=timeout_s) if names else {}
            weighed = with_capacities(held.config, wanted.capacities)
            held.save(msgspec.structs.replace(weighed, members_changed=True))
            listed = [held.config.node(name) for name in names]
            request = wanted.request(listed, disks)
            if names:
                _introduce(held, nodes, request)
                held.remember_of(names, proposed_epoch=plan.epoch + 1)
            request = msgspec.structs.replace(request, commit=plan.version)
            is_asked = True
            begun = plan_change(nodes, request)
            if begun.alters:
                _wait_for_decision(nodes, wanted, after=begun.epoch, timeout_s=timeout_s)
        except BaseException as error:
            if not (is_asked and isinstance(error, IN_DOUBT)):
                for name in set(names).intersection(held.config.names):
                    discard_node(held, name, is_empty=True)
                held.save(msgspec.structs.replace(before, members_changed=True))
            raise
        return begun


def _introduce(held: HeldState, nodes: NodeCommands, request: ChangeRequest) -> None:
    """Let members and new servers link to each other and compare maps, before a write needs them.

    Who does not manage it in time will do so later, and so will those in a data center that is cut
    off: they refuse.
    """
    names = [one.name for one in request.add]
    staying = [name for name in nodes.names if name not in request.remove]
    linking = nodes.ask(dict.fromkeys(staying, request), CHANGE, may_refuse=True)
    with NodeCommands(held.directory, held.config) as everybody:
        for _ in looks(_MEET_S, every_s=_ASK_PAUSE_S):
            snapshots = nodes.connections.ask_status(linking, timeout_s=_GRACE_S)
            links = [one.transport.links for one in snapshots.values()]
            answers = everybody.told(CHANGES, names)
            are_linked = all(
                name in each and each[name].connected for each in links for name in names
            )
            if are_linked and not any(answer.in_doubt for answer in answers.values()):
                return


def _end_for_good(held: HeldState, names: Sequence[str]) -> None:
    held.remember_of(names, given_up=True)
    stop_nodes(held, names, grace_s=_GRACE_S)


def declare_lost(
    held: HeldState, nodes: NodeCommands, names: Sequence[str], *, timeout_s: float
) -> None:
    """Have the nodes agree that these disks never return. Their processes are ended for good."""
    _end_for_good(held, names)
    asked: ChangesAnswer | None = None
    for _ in looks(timeout_s, every_s=_ASK_PAUSE_S):
        newest = newest_of(nodes.told(CHANGES))
        if newest is not None and set(names) <= set(newest.lost):
            return
        if newest is not None and (asked is None or asked.epoch < newest.epoch):
            staying = [name for name in nodes.names if name not in names]
            for name in staying:
                if nodes.ask({name: LostRequest(names=tuple(names))}, LOST):
                    asked = newest
                    break
    raise WaitTimeoutError(
        f"the nodes did not reach consensus on marking {', '.join(names)} as lost within "
        f"{timeout_s:g} s",
        hint="run `kvctl status` to check the nodes, which keep retrying until a majority "
        "responds, or add --force to skip the vote",
    )


def force_lost(held: HeldState, nodes: NodeCommands, names: Sequence[str]) -> None:
    """Have all members that are left give up the others, who are ended for good, without a vote.

    Raises `ContradictionError` if one of them does not answer: it could go on with the others' map.
    """
    _end_for_good(held, names)
    staying = [name for name in nodes.names if name not in names]
    answers = nodes.told(CHANGES, staying)
    silent = [name for name in staying if name not in answers]
    if silent or not staying:
        problem = (
            f"no response from {', '.join(silent)}, which would remain in the cluster"
            if silent
            else "no nodes would remain in the cluster"
        )
        raise ContradictionError(
            f"cannot force-remove {', '.join(names)}: {problem}",
            hint="start the nodes that should remain, and list every other node for removal",
        )
    newest = max(answers.values(), key=lambda answer: answer.epoch)
    disks = new_disks(answers, newest)
    request = LostRequest(names=tuple(names), force_from=newest.epoch, new_disks=disks)
    nodes.ask(dict.fromkeys(staying, request), LOST)


def _wait_for_decision(
    nodes: NodeCommands, wanted: WantedChange, *, after: int, timeout_s: float
) -> None:
    """Wait until a newer map has begun with it.

    Raises `ContradictionError` if that map is about something else, `WaitTimeoutError`.
    """
    for _ in looks(timeout_s, every_s=_ASK_PAUSE_S):
        newest = newest_of(nodes.told(CHANGES))
        if newest is not None and newest.epoch > after:
            has_joiners = newest.members.keys() >= {one.name for one in wanted.joining}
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


def start_new_servers(
    held: HeldState, specs: Sequence[NodeSpec], *, timeout_s: float
) -> dict[str, str]:
    """Start them; their disks by name. Raises what starting a node raises."""
    names = [one.name for one in specs]
    nodes = find_ports(held.directory, held.config.nodes + tuple(specs))
    create_keys(held.directory.keys, names)
    nodes = tuple(sorted(nodes, key=lambda spec: natural_order(spec.name)))
    held.save(msgspec.structs.replace(held.config, nodes=nodes, members_changed=True))
    Network(held.directory, Caller(lock_wait_s=timeout_s)).cover(names)
    start_nodes(held, names)
    return _wait_for_disks(held, names, timeout_s=timeout_s)


def _wait_for_disks(held: HeldState, names: Sequence[str], *, timeout_s: float) -> dict[str, str]:
    """Wait until the new processes answer; their disks by name."""
    processes = held.processes(names)
    with NodeCommands(held.directory, held.config) as nodes:
        for _ in looks(timeout_s, every_s=_ASK_PAUSE_S):
            answers = nodes.told(CHANGES, names)
            if len(answers) == len(names):
                return {name: answer.uuid for name, answer in answers.items()}
            for name in names:
                if state_of(processes.get(name)) is ProcessState.GONE:
                    raise start_failure(held.directory, name, held.run.node(name).nonce)
    late = ", ".join(name for name in names if name not in answers)
    raise NodeStartError(
        f"{late} did not respond within {timeout_s:g} s of starting",
        hint="on a busy machine, allow more time with `--timeout 60s`",
    )
