"""Diagnosis of why a command could not reach its cluster."""

from __future__ import annotations

import re
from collections.abc import Iterable

from kvctl.engine.base import Engine
from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import StoreError


def diagnose_unreachable(engine: Engine, error: ClusterUnreachableError) -> ClusterUnreachableError:
    """Return a more specific error if the cluster or node turns out not to be running.

    Otherwise return `error` unchanged.
    """
    try:
        running = engine.running_nodes()
        if running is None:
            return error
        names = engine.config.names
    except StoreError:
        return error
    if not running:
        return ClusterUnreachableError(
            f"cluster {engine.name!r} is not running", hint="run `kvctl up` to start it"
        )
    node = _only_node_in(error.message, names)
    if node is not None and node not in running:
        return ClusterUnreachableError(
            f"{node} is not running", hint=f"run `kvctl start {node}` to start it"
        )
    return error


def _only_node_in(message: str, nodes: Iterable[str]) -> str | None:
    """Return the node that the message mentions, or None if it mentions none or several."""
    mentioned = set(re.findall(r"[\w-]+", message)).intersection(nodes)
    return mentioned.pop() if len(mentioned) == 1 else None
