"""What is known of a node, for tests that need only some of it."""

from __future__ import annotations

from typing import Any

from kvctl.cluster.monitoring.models import NodeStatus


def node_status(name: str, state: str = "up", **facts: Any) -> NodeStatus:
    """A node that did not answer, unless the facts say so."""
    usual = dict.fromkeys(("pid", "keys", "hints", "conflicts"))
    place = {"endpoint": f"tcp://127.0.0.1:{name}", "zone": "", "capacity": 1.0, "share": 0.5}
    return NodeStatus(id=name, node=name, state=state, **{**usual, **place, **facts})
