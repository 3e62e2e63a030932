"""The conditions of `kvctl wait`. Each one returns the reason it is unmet, or "" if it holds.

    ready           every node is serving and can reach every other node
    hints=0         no node has pending hints
    seen n3=down    every other responding node has that liveness state for n3
    noticed         no node considers an unresponsive or partitioned peer reachable
    converged       no membership change is in progress, no hints are pending, all liveness views
                    agree, and each pair of nodes has equal Merkle roots

Every node must respond, except for `seen` and `noticed`, which use the nodes that do.

A probe that was lost during a short fault can time out after the fault has healed, and fail the
requests in flight. `ready` and `converged` therefore first wait for the probes that predate them,
for as long as the timeout allows.
"""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import combinations
from typing import NamedTuple

from kvctl.cluster.hint_states import REMEDIES, HintState
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.monitoring.admin_connections import Snapshots, poll_interval_s
from kvctl.cluster.processes.readiness import can_reach
from kvctl.cluster.slow_motion import timeout_clause
from kvctl.engine.caller import ignore_progress
from kvctl.engine.node_selectors import check_names
from kvctl.engine.repair_progress import RepairProgress, node_progress, show_slowest
from kvctl.engine.wait_syntax import parse_seen, validate_condition
from kvctl.errors import WaitTimeoutError
from kvctl.paths import ClusterDirectory
from kvctl.processes.lazy_imports import finish_imports
from kvctl.text.node_names import summarize_list
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice, Hint
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.admin_messages import (
    CHANGES,
    FAULTS,
    GOSSIP,
    HINTS,
    MERKLE_ROOTS,
    ChangesAnswer,
    RootsAnswer,
)
from kvctl_node.protocol.link_fault import Link, LinkFault
from kvctl_node.protocol.status import MemberBelief

_MORE_TIME = Advice(
    "increase --timeout, or check {} and {} for the cause", ("status",), ("faults",)
)
_REQUEST_TIMEOUT_S = 0.5
_LONG_WAIT_S = 2.0
_POLL_INTERVAL_S = 0.05
_STREAMING_POLL_INTERVAL_S = 0.2
"""The interval that a wait for a rebuild or a join grows to, because each round delays clients."""


class Unmet(NamedTuple):
    """Why a condition does not hold."""

    reason: str
    hint: Hint = _MORE_TIME
    """The advice after a timeout. It suggests more time only if waiting longer could help."""
    awaits_streaming: bool = False
    """Whether a rebuild or a join is the cause."""


LivenessView = dict[str, MemberBelief]
Condition = Callable[[AdminClient], Unmet | None]
"""A function that returns why a condition is unmet, or None if it holds."""


def wait_for(
    directory: ClusterDirectory,
    config: ClusterConfig,
    text: str,
    *,
    timeout_s: float,
    show_progress: Callable[[str, float], None] = ignore_progress,
    replacement: Condition | None = None,
) -> float:
    """Poll until the condition in `text` holds, and return the seconds waited.

    The set of nodes follows membership changes during the wait. Raises `InvalidRequestError` for an
    invalid condition, and `WaitTimeoutError` with the reason that it was unmet. If `replacement`
    is given, it is polled instead of the condition's usual check.
    """
    started_s = time.monotonic()
    awaits_probes = text.strip() in ("ready", "converged")
    while True:
        condition = replacement or parse_condition(text, config.names)
        with AdminClient(directory, config, timeout_s=min(_REQUEST_TIMEOUT_S, timeout_s)) as nodes:
            while True:
                age_s, pause_s = time.monotonic() - started_s, _POLL_INTERVAL_S
                awaits_probes = awaits_probes and age_s < timeout_s and _has_old_probe(nodes, age_s)
                if not awaits_probes:
                    if not (missing := condition(nodes)):
                        return time.monotonic() - started_s
                    streaming = _active_streaming(nodes, config) if missing.awaits_streaming else []
                    show_slowest(streaming, show_progress)
                    if streaming:
                        pause_s = min(max(pause_s, age_s / 10), _STREAMING_POLL_INTERVAL_S)
                    if age_s >= timeout_s:  # Not the current time, which may follow a Ctrl-Z.
                        is_recovery = text.strip() in ("converged", "hints=0")
                        raise WaitTimeoutError(
                            f"timed out after {timeout_s:g}s waiting for {text.strip()!r}: "
                            f"{summarize_list([missing.reason, *map(str, streaming)], '; ')}"
                            f"{timeout_clause(directory) if is_recovery else ''}",
                            hint=missing.hint,
                        )
                if age_s >= _LONG_WAIT_S:
                    finish_imports()
                time.sleep(poll_interval_s(pause_s, len(config.nodes)))
                newest = directory.load()
                if newest.nodes != config.nodes:
                    config = newest
                    break


def _active_streaming(nodes: AdminClient, config: ClusterConfig) -> list[RepairProgress]:
    """Return the running rebuilds and joins."""
    snapshots = nodes.connections.query_status(nodes.names, timeout_s=_REQUEST_TIMEOUT_S)
    return [repair for repair in node_progress(snapshots, config.partitions) if repair.is_active]


def parse_condition(text: str, names: tuple[str, ...]) -> Condition:
    """Return the condition that `text` describes. Raises `InvalidRequestError`."""
    validate_condition(text, names)
    if seen := parse_seen(text):
        return lambda nodes: check_seen(nodes, *seen)
    named = {"ready": check_ready, "converged": check_converged, "noticed": check_noticed}
    return named.get(text.strip(), check_no_hints)


def _has_old_probe(nodes: AdminClient, age_s: float) -> bool:
    """Return True if a probe that is older than `age_s` can still time out."""
    snapshots = nodes.connections.query_status(nodes.names, timeout_s=_REQUEST_TIMEOUT_S)
    return any(
        peer.reachable and (peer.unanswered_ms or 0) > age_s * 1000
        for snapshot in snapshots.values()
        for peer in snapshot.peers.values()
    )


def check_ready(nodes: AdminClient) -> Unmet | None:
    """Check that every node responds and can reach every other node."""
    snapshots = nodes.connections.query_status(nodes.names, timeout_s=_REQUEST_TIMEOUT_S)
    if missing := describe_unresponsive(nodes, snapshots):
        return missing
    for node in nodes.names:
        for peer in nodes.names:
            if node != peer and not can_reach(snapshots[node], peer):
                return Unmet(f"{node} cannot reach {peer}")
    return None


def check_no_hints(nodes: AdminClient) -> Unmet | None:
    """Check that no node has pending hints."""
    responses = nodes.broadcast(HINTS)
    if missing := describe_unresponsive(nodes, responses):
        return missing
    queues = (
        f"{holder} has {pluralize(queue.count, 'hint')} for {queue.target}"
        for holder, response in responses.items()
        for queue in response.queues
        if queue.count
    )
    if not (pending := summarize_list(queues, "; ")):
        return None
    is_held = any(
        queue.held and queue.count for response in responses.values() for queue in response.queues
    )
    if is_held:
        reason = f"{pending}; hint delivery is paused by `hints hold`"
        return Unmet(reason, REMEDIES[HintState.HELD])
    return Unmet(pending)


def check_seen(nodes: AdminClient, member: str, liveness: str) -> Unmet | None:
    """Check that every other responding node has the given liveness state for `member`.

    Raises `InvalidRequestError` if neither the configuration nor any of those nodes knows the name.
    """
    rows = nodes.broadcast(GOSSIP, [name for name in nodes.names if name != member])
    if not rows:
        return Unmet("no other nodes are responding")
    if not any(member in row for row in rows.values()):
        check_names(nodes.names, [member])
    others = {name: _liveness_state(row, member) for name, row in rows.items()}
    wrong = {name: state for name, state in others.items() if state != liveness}
    reason = summarize_list(f"{name} sees {member} as {state}" for name, state in wrong.items())
    if liveness == "suspect" and "down" in wrong.values():
        too_late = Advice(
            "{name} has already gone from suspect to down; wait for `'seen {name}=down'` "
            "instead, or see {} for the difference",
            ("gossip", "--explain"),
            name=member,
        )
        return Unmet(reason, too_late)
    return Unmet(reason) if wrong else None


def check_noticed(nodes: AdminClient) -> Unmet | None:
    """Check that the responding nodes have detected all of their unreachable peers.

    Once they have, no request waits for such a peer.
    """
    faults = nodes.broadcast(FAULTS)
    snapshots = nodes.connections.query_status(tuple(faults), timeout_s=_REQUEST_TIMEOUT_S)
    if not snapshots:
        return Unmet("no nodes are responding")
    visible = [fault for response in faults.values() for fault in response.faults]
    hidden = [fault for response in faults.values() for fault in response.hidden]
    if link := _undetected_link(nodes.names, snapshots, visible):
        return Unmet(f"{link[0]} has not detected that {link[1]} is unreachable")
    if _undetected_link(nodes.names, snapshots, hidden):
        return Unmet("a node has not detected a hidden fault")
    return None


def _undetected_link(
    names: Sequence[str], snapshots: Snapshots, faults: Iterable[LinkFault]
) -> Link | None:
    """Return a node and a peer that it still uses, although the peer is silent or cut off."""
    cut = {link for fault in faults if fault.cuts for link in fault.links}
    for name, snapshot in snapshots.items():
        for other in names:
            is_unreachable = other not in snapshots or (name, other) in cut or (other, name) in cut
            if is_unreachable and other != name and can_reach(snapshot, other):
                return name, other
    return None


def check_converged(nodes: AdminClient) -> Unmet | None:
    """Check membership, hints, liveness views and Merkle roots, from cheapest to most costly."""
    return (
        check_membership_stable(nodes.broadcast(CHANGES), nodes)
        or check_no_hints(nodes)
        or check_views_agree(nodes.broadcast(GOSSIP), nodes)
        or check_roots_equal(nodes.broadcast(MERKLE_ROOTS), nodes)
    )


def check_membership_stable(
    responses: Mapping[str, ChangesAnswer], nodes: AdminClient
) -> Unmet | None:
    """Check that no membership change is in progress and no node holds data it does not own."""
    if missing := describe_unresponsive(nodes, responses):
        return missing
    if any(response.pending for response in responses.values()):
        return Unmet("a membership change is in progress", awaits_streaming=True)
    if gone := [name for name, response in responses.items() if response.removed]:
        hint = Advice("run {} to stop the nodes that have left", ("up",))
        return Unmet(f"{summarize_list(gone)} left the cluster without being stopped", hint)
    if unclean := [name for name, response in responses.items() if not response.clean]:
        return Unmet(f"{summarize_list(unclean)} may still hold data for other nodes")
    return None


def check_views_agree(rows: Mapping[str, LivenessView], nodes: AdminClient) -> Unmet | None:
    """Check that all nodes respond and agree on the liveness of every member."""
    if missing := describe_unresponsive(nodes, rows):
        return missing
    for member in nodes.names:
        views = {name: _liveness_state(rows[name], member) for name in nodes.names}
        node, *others = nodes.names
        for other in others:
            if views[node] != views[other]:
                return Unmet(
                    f"{node} sees {member} as {views[node]} but {other} sees it as {views[other]}"
                )
    return None


def check_rebuilt(responses: Mapping[str, RootsAnswer], nodes: AdminClient) -> Unmet | None:
    """Check that all nodes respond, and that none is rebuilding."""
    if missing := describe_unresponsive(nodes, responses):
        return missing
    for name, response in responses.items():
        if response.rebuilding:
            return Unmet(f"{name} is rebuilding: {response.rebuilding}", awaits_streaming=True)
    return None


def check_roots_equal(responses: Mapping[str, RootsAnswer], nodes: AdminClient) -> Unmet | None:
    """Check that no node is rebuilding, and that each pair of nodes has equal Merkle roots."""
    if missing := check_rebuilt(responses, nodes):
        return missing
    for node, peer in combinations(nodes.names, 2):
        roots = (responses[node].roots.get(peer), responses[peer].roots.get(node))
        for name, root in zip((node, peer), roots, strict=True):
            if root is None:
                return Unmet(f"{name} is still building its Merkle tree")
        if roots[0] != roots[1]:
            return Unmet(f"{node} and {peer} are out of sync")
    return None


def _liveness_state(view: LivenessView, member: str) -> str:
    return view[member].state if member in view else "unknown"


def describe_unresponsive(nodes: AdminClient, responses: Iterable[str]) -> Unmet | None:
    """Name the nodes that are missing from `responses`, or return None if there are none."""
    unresponsive = nodes.unresponsive(responses)
    if not unresponsive:
        return None
    verb = "is" if len(unresponsive) == 1 else "are"
    return Unmet(f"{summarize_list(unresponsive)} {verb} not responding")
