"""A deployment for tests that script the nodes' responses."""

from contextlib import nullcontext
from typing import Any
from unittest.mock import Mock

from kvctl.cluster.state.process_registry import ClusterRun


def mock_deployment(nodes: Any = None, **attributes: Any) -> Mock:
    """Return a deployment whose polling loops run once per second of timeout, without sleeping."""
    cluster = Mock(**{"run": ClusterRun(), "removals": {}} | attributes)
    cluster.admin = lambda: nullcontext(nodes)
    cluster.lock = lambda: nullcontext(cluster)
    cluster.poll = lambda timeout_s, **_: range(1 + int(timeout_s))
    cluster.monotonic = lambda: 1.0
    cluster.stored_topology = lambda _: None
    return cluster
