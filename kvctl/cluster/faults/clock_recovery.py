"""Waiting for the cluster time to recover from a clock fault.

A node compensates for a step in its own clock until it has measured the clocks of a majority again
(`kvctl_node.membership.cluster_clock`). If a majority were skewed, the cluster time therefore stays
wrong for a few gossip rounds after the fault is healed, and so would the expiry of a new value.
"""

from collections.abc import Collection

from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.errors import WaitTimeoutError
from kvctl.processes.polling import poll
from kvctl.text.plural import pluralize
from kvctl_node.advice import Advice

_REQUEST_TIMEOUT_S = 2.0
_POLL_INTERVAL_S = 0.05


def wait_for_clocks(nodes: AdminClient, names: Collection[str], *, timeout_s: float) -> None:
    """Wait until the named nodes use their own clocks. Raises `WaitTimeoutError`."""
    for _ in poll(timeout_s, every_s=_POLL_INTERVAL_S):
        snapshots = nodes.connections.query_status(tuple(names), timeout_s=_REQUEST_TIMEOUT_S)
        wrong = [
            name
            for name in names
            if (node := snapshots.get(name)) is None
            or node.clock_correction_ms
            or node.clock_disputed
        ]
        if not wrong:
            return
    raise WaitTimeoutError(
        f"the cluster time may still be wrong on {pluralize(len(wrong), 'node')}, such as "
        f"{wrong[0]}, after {timeout_s:g}s",
        hint=Advice("run {} to check the clocks", ("status",)),
    )
