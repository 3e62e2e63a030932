"""What `kvctl ls` and `kvctl doctor` report about local Cassandra clusters.

This module implements `kvctl.engine.inventory.Inventory`.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from kvctl.engine.inventory import Diagnosis
from kvctl.engine.reports import ClusterSummary
from kvctl.extensions.cassandra.local.cluster_directory import CassandraDirectory, LocalCluster
from kvctl.extensions.cassandra.local.membership import CANCELED
from kvctl.extensions.cassandra.local.network import ProxiedNetwork
from kvctl.extensions.cassandra.local.node_log import larger_heap, ran_out_of_memory
from kvctl.extensions.cassandra.local.processes import (
    PROXY,
    find_processes,
    node_processes,
    nodes_elsewhere,
    reject_elsewhere,
    with_role,
)
from kvctl.extensions.cassandra.local.timer_failures import timer_failures
from kvctl.processes.discovery import kill_processes
from kvctl_node.advice import Advice
from kvctl_node.config.permissions import is_missing
from kvctl_node.errors import StoreError
from kvctl_node.protocol.link_fault import LinkFault


def summarize(path: Path) -> ClusterSummary:
    """Return a cluster's row in `kvctl ls`."""
    directory = CassandraDirectory(path)
    running = len(node_processes(directory)) + len(nodes_elsewhere(directory))
    summary = partial(ClusterSummary, name=directory.name, running=running, directory=str(path))
    try:
        cluster = LocalCluster(directory)
    except StoreError as error:
        return summary(nodes=0, problem=error.message)
    state = cluster.state
    expires_ms = state.expiry.due_ms if state.expiry else 0
    return summary(
        nodes=len(cluster.config.nodes), ephemeral=state.ephemeral, expires_ms=expires_ms
    )


def active_faults(path: Path) -> tuple[LinkFault, ...]:
    """Return a cluster's network faults, or none if its files are unreadable."""
    try:
        return ProxiedNetwork(LocalCluster(CassandraDirectory(path))).faults()
    except StoreError:
        return ()  # `diagnose` reports the error


def node_names(path: Path) -> Sequence[str]:
    """Return a cluster's members. Raises `StoreError` if its files are unreadable."""
    return LocalCluster(CassandraDirectory(path)).config.names


def diagnose(path: Path) -> Iterator[Diagnosis]:
    """Yield a cluster's problems. The caller holds the cluster's lock."""
    directory = CassandraDirectory(path)
    name = directory.name
    try:
        cluster = LocalCluster(directory)
        network = ProxiedNetwork(cluster)
        network.faults()
    except StoreError as error:
        advice = Advice("fix the file, or run {} to delete the cluster", ("down", "--purge"))
        yield Diagnosis("unreadable_config", name, error.message, advice)
        return
    reject_elsewhere(directory)
    running = node_processes(directory)
    if running and not with_role(directory, PROXY):
        message = "the network proxy is not running, so the nodes cannot reach each other"
        yield Diagnosis("missing_proxy", name, message, "start it", network.connect_nodes)
    yield from _diagnose_background_tasks(cluster)
    for node in cluster.config.names:
        is_dead = node not in running and not cluster.state.nodes[node].stopped
        if is_dead and ran_out_of_memory(cluster, node):
            yield Diagnosis(
                "out_of_memory",
                f"{name}/{node}",
                f"{node} ran out of heap memory and exited",
                Advice("run {}, then {}", ("config", "set", larger_heap(cluster)), ("start", node)),
            )


def _diagnose_background_tasks(cluster: LocalCluster) -> Iterator[Diagnosis]:
    name, change = cluster.directory.name, cluster.state.change
    for failure in timer_failures(cluster):
        assert failure.remedy is not None
        subject = f"{name}/{failure.node}" if failure.node else name
        yield Diagnosis("failed_timer", subject, failure.summary, failure.remedy)

    def dismiss() -> None:
        cluster.state.change = None
        cluster.save()

    if change is not None and change.error not in (None, CANCELED):
        message = f"the last membership change failed: {change.error}"
        yield Diagnosis("failed_change", name, message, "dismiss this report", dismiss)


def diagnose_orphans(home: Path) -> Iterator[Diagnosis]:
    """Yield the processes whose cluster directory in this home has been deleted."""
    for found in find_processes():
        if found.directory.parent.parent == home.resolve() and is_missing(found.directory):
            pid = found.identity.pid
            role = f"Cassandra node {found.role}" if found.is_node else "a helper process"
            yield Diagnosis(
                "orphan_process",
                str(pid),
                f"process {pid} is {role} of a cluster that no longer exists ({found.directory})",
                "stop the process",
                partial(kill_processes, [found.identity]),
            )
