"""Waiting for nodes to start, and explaining why one did not."""

import socket
import time
from collections.abc import Collection, Mapping

from kvctl.errors import NodeStartError, WaitTimeoutError
from kvctl.extensions.cassandra.local.cluster_directory import HOST, LocalCluster
from kvctl.extensions.cassandra.local.network import ProxiedNetwork
from kvctl.extensions.cassandra.local.node_log import (
    current_run,
    failure_lines,
    is_serving,
    larger_heap,
)
from kvctl.extensions.cassandra.local.processes import active_nodes
from kvctl.processes.discovery import ProcessIdentity, ProcessState, process_state
from kvctl.processes.polling import poll
from kvctl_node.advice import Advice, Hint

_POLL_INTERVAL_S = 0.25
_EXTENSIONS_MAX = 10
"""How many times longer than the timeout a startup may take while it keeps making progress."""
_STATUS_HINT = Advice("increase --timeout, or check {} for the cause", ("status",))
_STREAMING_FAILED = "Not starting client transports"


def wait_until_ready(
    cluster: LocalCluster, starting: Mapping[str, ProcessIdentity], timeout_s: float
) -> None:
    """Wait until the `starting` nodes are ready.

    A node is ready when it accepts clients, sees its running peers as up, and is seen as up by
    them.

    Startup time depends heavily on the host's load, so the timeout restarts whenever a node logs
    something. Raises `NodeStartError` as soon as a node exits, or `WaitTimeoutError` on timeout.
    """
    started_s = progress_s = time.monotonic()
    logged = 0
    while True:
        logs = {name: current_run(cluster.directory.log_path(name)) for name in starting}
        for name, process in starting.items():
            if process_state(process) is ProcessState.GONE:
                raise startup_error(cluster, name, "exited during startup")
            if _STREAMING_FAILED in logs[name]:
                raise startup_error(cluster, name, "could not stream its data")
        obstacle = unready_reason(cluster, starting)
        if obstacle is None:
            return
        now_s = time.monotonic()
        if (size := sum(map(len, logs.values()))) != logged:
            logged, progress_s = size, now_s
        if now_s - progress_s >= timeout_s or now_s - started_s >= timeout_s * _EXTENSIONS_MAX:
            raise WaitTimeoutError(
                f"timed out after {now_s - started_s:.0f}s waiting for the nodes: {obstacle}",
                hint=Advice("run {} to find the cause, or increase --timeout", ("logs",)),
            )
        time.sleep(_POLL_INTERVAL_S)


def wait_for_any_node(cluster: LocalCluster, timeout_s: float) -> None:
    """Wait until at least one node accepts clients. Raises `WaitTimeoutError`."""
    for _ in poll(timeout_s, every_s=_POLL_INTERVAL_S):
        running = active_nodes(cluster.directory)
        if any(is_serving(cluster, name) for name in running):
            return
    raise WaitTimeoutError(
        f"timed out after {timeout_s:g}s: no node is accepting clients", hint=_STATUS_HINT
    )


def wait_until_serving(cluster: LocalCluster, timeout_s: float) -> None:
    """Wait until every configured node is ready. Raises `WaitTimeoutError`."""
    obstacle = None
    for _ in poll(timeout_s, every_s=_POLL_INTERVAL_S):
        obstacle = unready_reason(cluster, cluster.config.names)
        if obstacle is None:
            return
    raise WaitTimeoutError(f"timed out waiting for 'ready': {obstacle}", hint=_STATUS_HINT)


def unready_reason(cluster: LocalCluster, names: Collection[str]) -> str | None:
    """Return why the nodes are not ready, or None. Links that a fault cuts are ignored."""
    for name in names:
        if not (is_serving(cluster, name) and _accepts(cluster.config.node(name).client_port)):
            return f"{name} is not accepting clients"
    return ProxiedNetwork(cluster).unusable_link(names)


def startup_error(cluster: LocalCluster, name: str, problem: str) -> NodeStartError:
    """Return an error that quotes the relevant lines of a node's log."""
    path = cluster.directory.log_path(name)
    lines = failure_lines(path)
    quoted = " | ".join(lines)
    hint: Hint = Advice("run {} to see the full log", ("logs", name))
    if not lines:
        hint = "check whether the system killed it for lack of memory"
    elif "OutOfMemoryError" in quoted or "heap" in quoted:
        hint = Advice("run {} to enlarge the heap", ("config", "set", larger_heap(cluster)))
    elif changed := ", ".join(cluster.state.settings):
        reset = ("config", "set", "NAME=default")
        hint = Advice.join(
            hint, Advice("if a setting ({names}) is the cause, run {}", reset, names=changed)
        )
    return NodeStartError(f"{name} {problem}: {quoted or 'its log is empty'}", hint=hint)


def _accepts(port: int) -> bool:
    try:
        socket.create_connection((HOST, port), timeout=1.0).close()
    except OSError:
        return False
    return True
