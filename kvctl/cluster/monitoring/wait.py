"""Waiting until something is true of a cluster, and saying what was still missing when it was not.

    ready           every node serves and sees every other
    hints=0         no node keeps hints
    seen n3=down    every other node that answers thinks so of n3
    noticed         no node counts on another that is silent or behind a cut link
    converged       no member comes or goes, no hints, all views agree, and each pair of nodes has
                    equal Merkle roots

Every node has to answer, except for `seen`, which asks the others only, and `noticed`.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable, Mapping
from itertools import combinations

from kvctl.cluster.monitoring.admin_client import NodeCommands
from kvctl.cluster.node_selectors import check_names
from kvctl.cluster.processes.readiness import sees
from kvctl.errors import WaitTimeoutError
from kvctl.paths import ClusterDirectory
from kvctl.text.plural import counted
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import (
    CHANGES,
    FAULTS,
    GOSSIP,
    HINTS,
    MERKLE_ROOTS,
    ChangesAnswer,
    RootsAnswer,
)
from kvctl_node.protocol.status import MemberBelief

_LEFT = "left the cluster without being stopped"
BELIEFS = ("up", "suspect", "down", "left")
_ASK_S = 0.5
_PAUSE_S = 0.05
_FORMS = "ready, converged, hints=0, noticed or 'seen n3=down'"
_HINTS = re.compile(r"hints\s*=\s*(\S+)\Z")
_SEEN = re.compile(r"seen\s+(\S+?)\s*=\s*(\S+)\Z")

BeliefRow = dict[str, MemberBelief]
Condition = Callable[[NodeCommands], str]
"""What is still missing, in words; "" when it is true."""


def wait_for(
    directory: ClusterDirectory, config: ClusterConfig, text: str, *, timeout_s: float
) -> float:
    """Ask until the condition holds; the seconds it took.

    Nodes that join meanwhile are asked, too, and those that leave no longer.
    Raises `InvalidRequestError` if it is no condition, `WaitTimeoutError` with what was missing.
    """
    began_s = time.monotonic()
    while True:
        condition = parse_condition(text, config.names)
        with NodeCommands(directory, config, timeout_s=min(_ASK_S, timeout_s)) as nodes:
            while missing := condition(nodes):
                if time.monotonic() - began_s >= timeout_s:
                    raise WaitTimeoutError(
                        f"timed out after {timeout_s:g}s waiting for {text.strip()!r}: {missing}",
                        hint=hint_after(text, missing),
                    )
                time.sleep(_PAUSE_S)
                newest = directory.load()
                if newest.nodes != config.nodes:
                    config = newest
                    break
            else:
                return time.monotonic() - began_s


def hint_after(text: str, missing: str) -> str:
    """What may help; not more time, where a node is past the state that is waited for."""
    matched = _SEEN.match(text.strip())
    if matched and matched.group(2) == "suspect" and " as down" in missing:
        name = matched.group(1)
        return (
            f"{name} has already gone from suspect to down; use `kvctl wait 'seen {name}=down'`, "
            "or see `kvctl gossip --explain` for the difference"
        )
    if _LEFT in missing:
        return "run `kvctl up` to stop the nodes that have left"
    return "increase --timeout, or check `kvctl status` and `kvctl faults` for the cause"


def parse_condition(text: str, names: tuple[str, ...]) -> Condition:
    """The condition that `text` describes. Raises `InvalidRequestError`."""
    words = text.strip()
    if words == "ready":
        return missing_for_ready
    if words == "converged":
        return missing_for_converged
    if words == "noticed":
        return missing_for_noticed
    if matched := _HINTS.match(words):
        if matched.group(1) != "0":
            raise InvalidRequestError(
                f"unsupported hint count {matched.group(1)!r}: only 0 is allowed",
                hint="use `kvctl wait hints=0`, or run `kvctl hints` to count the pending hints",
            )
        return missing_for_hints
    if matched := _SEEN.match(words):
        member, belief = matched.groups()
        if belief != "left":  # who has left is among the names no more
            check_names(names, [member])
        if belief not in BELIEFS:
            raise InvalidRequestError(
                f"unknown gossip state {belief!r}", hint=f"use one of: {', '.join(BELIEFS)}"
            )
        return lambda nodes: missing_for_seen(nodes, member, belief)
    raise InvalidRequestError(f"unknown condition {text!r}", hint=f"use {_FORMS}")


def missing_for_ready(nodes: NodeCommands) -> str:
    """Every node answers and says that it can reach every other."""
    snapshots = nodes.connections.ask_status(nodes.names, timeout_s=_ASK_S)
    if missing := _silent(nodes, snapshots):
        return missing
    for one in nodes.names:
        for other in nodes.names:
            if one != other and not sees(snapshots[one], other):
                return f"{one} cannot reach {other}"
    return ""


def missing_for_hints(nodes: NodeCommands) -> str:
    """No node keeps any hint."""
    answers = nodes.told(HINTS)
    if missing := _silent(nodes, answers):
        return missing
    return "; ".join(
        f"{holder} has {counted(queue.count, 'hint')} for {queue.target}"
        for holder, answer in answers.items()
        for queue in answer.queues
        if queue.count
    )


def missing_for_seen(nodes: NodeCommands, member: str, belief: str) -> str:
    """Every other node that answers has this belief of the member.

    Raises `InvalidRequestError` for a name that neither the cluster nor any of them knows.
    """
    rows = nodes.told(GOSSIP, [name for name in nodes.names if name != member])
    if not rows:
        return "no other nodes are responding"
    if not any(member in row for row in rows.values()):
        check_names(nodes.names, [member])
    others = {name: _state_in(row, member) for name, row in rows.items()}
    wrong = [
        f"{name} sees {member} as {state}" for name, state in others.items() if state != belief
    ]
    return ", ".join(wrong)


def missing_for_noticed(nodes: NodeCommands) -> str:
    """Whoever answers knows which others it cannot reach, so no request waits for them."""
    faults = nodes.told(FAULTS)
    snapshots = nodes.connections.ask_status(tuple(faults), timeout_s=_ASK_S)
    if not snapshots:
        return "no nodes are responding"
    cut = {
        link
        for answer in faults.values()
        for one in answer.faults
        if one.cuts
        for link in one.links
    }
    for name, snapshot in snapshots.items():
        for other in nodes.names:
            is_away = other not in snapshots or (name, other) in cut or (other, name) in cut
            if is_away and other != name and sees(snapshot, other):
                return f"{name} has not detected that {other} is unreachable"
    return ""


def missing_for_converged(nodes: NodeCommands) -> str:
    """Nothing moves, no hints, the views agree, the roots are equal: the cheapest first."""
    return (
        missing_for_rest(nodes.told(CHANGES), nodes)
        or missing_for_hints(nodes)
        or missing_for_agreement(nodes.told(GOSSIP), nodes)
        or missing_for_equal_roots(nodes.told(MERKLE_ROOTS), nodes)
    )


def missing_for_rest(answers: Mapping[str, ChangesAnswer], nodes: NodeCommands) -> str:
    """Nobody comes or goes, and no copy lies where it does not belong."""
    if missing := _silent(nodes, answers):
        return missing
    if any(answer.pending for answer in answers.values()):
        return "a membership change is in progress"
    if gone := [name for name, answer in answers.items() if answer.removed]:
        return f"{', '.join(gone)} {_LEFT}"
    unclean = [name for name, answer in answers.items() if not answer.clean]
    return f"{', '.join(unclean)} may still hold data for other nodes" if unclean else ""


def missing_for_agreement(rows: Mapping[str, BeliefRow], nodes: NodeCommands) -> str:
    """Every node answers, and all believe the same of each."""
    if missing := _silent(nodes, rows):
        return missing
    for member in nodes.names:
        views = {name: _state_in(rows[name], member) for name in nodes.names}
        for one, other in combinations(nodes.names, 2):
            if views[one] != views[other]:
                return f"{one} sees {member} as {views[one]} but {other} sees it as {views[other]}"
    return ""


def missing_for_equal_roots(answers: Mapping[str, RootsAnswer], nodes: NodeCommands) -> str:
    """Each pair names the same root, and nobody is rebuilding."""
    if missing := _silent(nodes, answers):
        return missing
    for name, answer in answers.items():
        if answer.rebuilding:
            return f"{name} is rebuilding: {answer.rebuilding}"
    for one, other in combinations(nodes.names, 2):
        roots = (answers[one].roots.get(other), answers[other].roots.get(one))
        for name, root in zip((one, other), roots, strict=True):
            if root is None:
                return f"{name} is still building its Merkle tree"
        if roots[0] != roots[1]:
            return f"{one} and {other} are out of sync"
    return ""


def _state_in(row: BeliefRow, member: str) -> str:
    return row[member].state if member in row else "unknown"


def _silent(nodes: NodeCommands, answers: Iterable[str]) -> str:
    silent = nodes.silent(answers)
    if not silent:
        return ""
    return f"{', '.join(silent)} {'is' if len(silent) == 1 else 'are'} not responding"
