"""A `NodeStatus` factory for tests that need only some of the fields."""

from typing import Any

from kvctl.engine.reports import NodeStatus


def node_status(name: str, state: str = "up", **overrides: Any) -> NodeStatus:
    """Return the status of a node that did not respond, with the given fields overridden."""
    unknown = dict.fromkeys(("pid", "keys", "hints", "conflicts"))
    placement = {"endpoint": f"tcp://127.0.0.1:{name}", "zone": "", "capacity": 1.0, "share": 0.5}
    return NodeStatus(id=name, node=name, state=state, **{**unknown, **placement, **overrides})
