"""The conditions of `kvctl wait` on Cassandra. Each returns why it is unmet, or "" if it holds.

`converged` is not among them, because CQL cannot compare replicas without repairing them.
"""

import time
from collections.abc import Callable, Collection
from functools import partial
from typing import TYPE_CHECKING

from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.wait_syntax import parse_seen, validate_condition
from kvctl.errors import ClusterUnreachableError, WaitTimeoutError
from kvctl.extensions.cassandra.availability import gossip_group
from kvctl.extensions.cassandra.reports import require_table
from kvctl.extensions.cassandra.snapshot import ClusterSnapshot
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice
from kvctl_node.protocol.link_fault import Link

if TYPE_CHECKING:
    from kvctl.extensions.cassandra.inspection import Inspector

POLL_INTERVAL_S = 0.5

Condition = Callable[[ClusterSnapshot], str]
CutLinks = Callable[[], Collection[Link] | None]
"""A function that returns the links that injected faults block, or None if they are unknown."""


def wait_for(inspector: Inspector, text: str, cut_links: CutLinks, *, timeout_s: float) -> float:
    """Poll until the condition holds, and return the elapsed time in seconds.

    Polling continues even if no node is up at first. Raises `InvalidRequestError` for an invalid
    condition. On timeout, raises `WaitTimeoutError` with the reason that the condition was unmet.
    """
    condition = _parse(text)
    started_s = time.monotonic()
    met_since_s: float | None = None
    delay_s: float | None = None
    while True:
        try:
            missing = _poll(inspector, condition, cut_links)
        except ClusterUnreachableError as error:
            missing = error.message
        now_s = time.monotonic()
        met_since_s = None if missing else met_since_s or now_s
        if met_since_s is not None and condition is check_no_hints:
            delay_s = delay_s or inspector.hint_delay_s()
            if now_s - met_since_s < delay_s:
                missing = f"nodes can take {delay_s:g}s to list a new hint"
        if not missing:
            return now_s - started_s
        if now_s - started_s >= timeout_s:
            raise WaitTimeoutError(
                f"timed out after {timeout_s:g}s waiting for {text.strip()!r}: {missing}",
                hint=Advice(
                    "increase --timeout, or check {} and {} for the cause", ("status",), ("gossip",)
                ),
            )
        time.sleep(POLL_INTERVAL_S)


def _poll(inspector: Inspector, condition: Condition, cut_links: CutLinks) -> str:
    """Check the condition once, and probe every link if gossip alone cannot prove that it holds."""
    snapshot = inspector.snapshot(activity=False)
    if missing := condition(snapshot):
        return missing
    # Gossip shows no sign of a cut for several seconds.
    if condition is check_noticed and (cut := cut_links()) is not None:
        return check_cuts_noticed(snapshot, cut)
    # A node also resumes gossip with a peer shortly before it marks the peer up.
    if condition in (check_noticed, check_ready):
        return condition(inspector.snapshot(activity=False, probe_all=True))
    return ""


def _parse(text: str) -> Condition:
    if seen := parse_seen(text):
        validate_condition(text, seen[:1])  # The name is checked once the nodes are known.
        return partial(check_seen, text)
    validate_condition(text, ())
    if text.strip() == "converged":
        raise UnsupportedError(
            "cannot wait for 'converged': Cassandra does not support comparing replicas over CQL",
            hint=Advice("use {} and {}", ("wait", "ready"), ("wait", "hints=0")),
        )
    return {"ready": check_ready, "noticed": check_noticed}.get(text.strip(), check_no_hints)


def _describe_unresponsive(snapshot: ClusterSnapshot) -> str:
    silent = [name for name, node in snapshot.nodes.items() if not node.responded]
    return f"no response from {', '.join(silent)}" if silent else ""


def check_ready(snapshot: ClusterSnapshot) -> str:
    """Check that every node responds and considers every other node up."""
    if missing := _describe_unresponsive(snapshot):
        return missing
    require_table(snapshot, "gossip")
    for name, node in snapshot.nodes.items():
        for peer in snapshot.nodes:
            view = (node.gossip or {}).get(peer)
            if view is None or view.liveness != "up":
                return f"{name} cannot reach {peer}"
    return ""


def check_no_hints(snapshot: ClusterSnapshot) -> str:
    """Check that every node responds and has no hint files for a member of the ring."""
    if missing := _describe_unresponsive(snapshot):
        return missing
    require_table(snapshot, "hints")
    for name, node in snapshot.nodes.items():
        if node.hints is None:
            return f"{name} does not report its hints"
        for hints in node.hints:
            if hints.target not in snapshot.nodes:
                continue  # Hints for a node that failed to join are never delivered.
            if hints.files is None:
                return f"{name} cannot reach {hints.target} and may have hints for it"
            return f"{name} has {pluralize(hints.files, 'hint file')} for {hints.target}"
    return ""


def check_noticed(snapshot: ClusterSnapshot) -> str:
    """Check that each node has marked down every peer that it has lost contact with."""
    require_table(snapshot, "gossip")
    for name, node in snapshot.nodes.items():
        for peer, view in (node.gossip or {}).items():
            if view.liveness == "suspect":
                return f"{name} has not marked {peer} down yet"
    return ""


def check_cuts_noticed(snapshot: ClusterSnapshot, cut: Collection[Link]) -> str:
    """Check that each node has marked down every peer that the `cut` links separate it from.

    Cassandra never marks a peer down while a third node relays its gossip, so such a cut is not
    awaited.
    """
    for name, node in snapshot.nodes.items():
        group = gossip_group(snapshot, name, cut)
        for peer, view in (node.gossip or {}).items():
            if view.liveness == "up" and peer not in group:
                return f"{name} has not marked {peer} down yet"
    return ""


def check_seen(text: str, snapshot: ClusterSnapshot) -> str:
    """Check that all other responding nodes see a member in the state that `text` names."""
    require_table(snapshot, "gossip")
    validate_condition(text, tuple(snapshot.nodes))
    member, liveness = parse_seen(text) or ("", "")
    observers = {
        name: node.gossip
        for name, node in snapshot.nodes.items()
        if name != member and node.gossip is not None
    }
    for name, views in observers.items():
        seen = views[member].liveness if member in views else "left"
        if seen != liveness:
            return f"{name} sees {member} as {seen}"
    return "" if observers else f"no node other than {member} is responding"
