"""Starting, stopping and wiping nodes. The caller holds the cluster's lock.

Each function takes node names, and returns those whose state it changed. Killing, pausing and
timers are in `kvctl.processes.supervisor`.
"""

import shutil
from collections.abc import Sequence

from kvctl.engine.capabilities import UnsupportedError
from kvctl.errors import HomeError
from kvctl.extensions.cassandra.local.cluster_directory import HOST, JoinMode, LocalCluster
from kvctl.extensions.cassandra.local.jvm import Jvm
from kvctl.extensions.cassandra.local.keyspace import cql_session, ensure_keyspace
from kvctl.extensions.cassandra.local.last_replica_guards import check_wipe
from kvctl.extensions.cassandra.local.login import set_up_login
from kvctl.extensions.cassandra.local.network import ProxiedNetwork
from kvctl.extensions.cassandra.local.node_config import prepare_node
from kvctl.extensions.cassandra.local.node_log import is_serving, mark_start
from kvctl.extensions.cassandra.local.nodetool import require_running
from kvctl.extensions.cassandra.local.processes import Launch, java_tags, launching, node_processes
from kvctl.extensions.cassandra.local.readiness import wait_until_ready
from kvctl.extensions.cassandra.local.requirements import check_memory
from kvctl.processes.discovery import ProcessIdentity, running_nodes
from kvctl.processes.ports import check_port
from kvctl.processes.supervisor import RUNNING, Names, kill_nodes, reject_paused, terminate_nodes
from kvctl.text.node_names import sort_names

_GRACE_FACTOR = 3
"""A JVM flushes all of its tables on SIGTERM, so it gets a multiple of the usual grace period."""
_DATA_FOLDERS = ("data", "commitlog", "hints", "saved_caches", "cdc_raw")


def start_nodes(
    cluster: LocalCluster, names: Sequence[str], *, timeout_s: float, wait: bool = True
) -> Names:
    """Start the nodes that have no process. If any fails to start, none of them keeps running.

    `wait` is ignored until the keyspace exists, and for a wiped node, which needs its peers first.
    Raises `ContradictionError` for a paused node, `NodeStartError` and `WaitTimeoutError`.
    """
    processes, state = node_processes(cluster.directory), cluster.state
    reject_paused(names, processes)
    missing = tuple(name for name in names if name not in processes)
    check_memory(len(missing), state.settings)
    settle_joins(cluster)
    members = [name for name in names if state.nodes[name].join is JoinMode.MEMBER]
    streaming = [name for name in names if name not in members]
    with launching() as launch:
        ProxiedNetwork(cluster).connect_nodes(launch)
        # Cassandra allows only one node at a time to stream its way into the ring.
        for batch in filter(None, [members, *([name] for name in streaming)]):
            processes |= launch_nodes(cluster, [name for name in batch if name in missing], launch)
            if wait or streaming or not state.has_schema:
                wait_until_ready(cluster, {name: processes[name] for name in batch}, timeout_s)
                settle_joins(cluster)
        if missing or not state.has_replicated_roles:
            set_up_login(cluster)
        if not state.has_schema and set(running_nodes(processes)) >= set(cluster.config.names):
            with cql_session(cluster) as session:
                ensure_keyspace(cluster, session)
            state.has_schema = True
        cluster.record_desired_state(missing, RUNNING)
    return missing


def launch_nodes(
    cluster: LocalCluster, names: Sequence[str], launch: Launch
) -> dict[str, ProcessIdentity]:
    """Start the processes of nodes without waiting for them. Raises `NodeStartError`."""
    if not names:
        return {}
    directory, jvm = cluster.directory, Jvm.of(cluster)
    relayed = ProxiedNetwork(cluster).relayed_nodes()
    for spec in map(cluster.config.node, names):
        if spec.name not in relayed:  # The proxy may not have noticed the node's exit yet.
            check_port(HOST, spec.client_port, f"CQL port of {spec.name}")
        check_port(cluster.state.listen_host, spec.client_port, f"CQL port of {spec.name}")
        check_port(cluster.state.listen_host, spec.peer_port, f"internode port of {spec.name}")
        check_port(HOST, spec.event_port, f"JMX port of {spec.name}")
    processes = {}
    for name in names:
        command = prepare_node(cluster, name, jvm, *java_tags(directory, name))
        mark_start(directory.log_path(name))
        processes[name] = launch.spawn(command, directory.log_path(name))
    return processes


def settle_joins(cluster: LocalCluster) -> None:
    """Mark each joining node as an ordinary member once it has finished streaming."""
    for name in node_processes(cluster.directory).keys() & cluster.state.nodes.keys():
        if cluster.state.nodes[name].join is not JoinMode.MEMBER and is_serving(cluster, name):
            cluster.state.nodes[name].join = JoinMode.MEMBER
            cluster.save()


def stop_nodes(cluster: LocalCluster, names: Sequence[str], grace_s: float) -> tuple[Names, Names]:
    """Stop nodes gracefully. Return those that were running, and those that had to be killed."""
    return terminate_nodes(cluster, names, grace_s=grace_s * _GRACE_FACTOR)


def wipe_nodes(
    cluster: LocalCluster, names: Sequence[str], *, timeout_s: float, force: bool
) -> Names:
    """Delete the data of nodes, and restart those that were not stopped.

    A wiped node streams its data back before it serves. Cassandra cannot do that for several nodes
    at a time, and they would serve reads without their data, so that raises `UnsupportedError`
    unless all nodes are wiped. Raises `LastCopyError` if the last replica of any data would be
    lost, unless `force` is set.
    """
    state, everyone = cluster.state, cluster.config.names
    settle_joins(cluster)
    wiped = {*names, *(name for name in everyone if state.nodes[name].join is JoinMode.REPLACE)}
    is_total = len(wiped) == len(everyone)
    if len(wiped) > 1 and not is_total:
        raise UnsupportedError(
            f"Cassandra cannot rebuild {' and '.join(sort_names(wiped))} at the same time",
            hint="wipe and start one node at a time, or use --all to erase the cluster",
        )
    restart = [name for name in names if not state.nodes[name].stopped]
    if restart and not is_total:  # the other replicas are the source of the data
        require_running(cluster, *(name for name in everyone if name not in wiped))
    if not force:
        check_wipe(cluster, names, wiped)
    kill_nodes(cluster, names)
    for name in wiped:
        state.nodes[name].join = JoinMode.MEMBER if is_total else JoinMode.REPLACE
    state.has_schema = state.has_schema and not is_total
    cluster.save()
    for name in names:
        delete_data(cluster, name)
    if restart:
        start_nodes(cluster, restart, timeout_s=timeout_s)
    return tuple(names)


def delete_data(cluster: LocalCluster, name: str) -> None:
    """Delete everything that a node has stored, but keep its log. Raises `HomeError`."""
    for folder in _DATA_FOLDERS:
        path = cluster.directory.node(name) / folder
        try:
            shutil.rmtree(path)
        except FileNotFoundError:
            continue
        except OSError as error:
            raise HomeError(f"cannot delete {path}: {error.strerror}") from error
