"""Health checks that combine each node's CQL status with the state of its local process."""

from msgspec.structs import replace

from kvctl.engine.problems import Problem, ProblemKind
from kvctl.engine.reports import (
    DEAD,
    JOINING,
    PAUSED,
    STOPPED,
    UNRESPONSIVE,
    ClusterStatus,
    NodeStatus,
    build_node_status,
)
from kvctl.extensions.cassandra.availability import unavailable_keyspaces
from kvctl.extensions.cassandra.local.cluster_directory import HOST, JoinMode, LocalCluster
from kvctl.extensions.cassandra.local.keyspace import KEYSPACE
from kvctl.extensions.cassandra.local.network import ProxiedNetwork
from kvctl.extensions.cassandra.local.node_log import cause_of_death, is_serving
from kvctl.extensions.cassandra.local.processes import (
    PROXY,
    node_processes,
    nodes_elsewhere,
    with_role,
)
from kvctl.extensions.cassandra.local.replication import known_keyspaces
from kvctl.extensions.cassandra.local.timer_failures import timer_failures
from kvctl.extensions.cassandra.local.tokens import configured_replication, replica_sets, shares
from kvctl.extensions.cassandra.names import find_name
from kvctl.extensions.cassandra.token_ring import KeyspacePlacement
from kvctl.processes.discovery import ProcessIdentity, ProcessState, process_state
from kvctl_node.config import NodeSpec, QuorumConfig
from kvctl_node.config.data_centers import majority


def local_status(
    cluster: LocalCluster, over_cql: ClusterStatus | None, keyspace: str | None = None
) -> ClusterStatus:
    """Return every node's status. `over_cql` is None if no node accepts connections.

    `keyspace` is the one to describe in that case, if it is not the default.
    """
    config, processes = cluster.config, node_processes(cluster.directory)
    status = over_cql or _offline_status(cluster, keyspace)
    reported = {node.id: node for node in status.nodes}
    has_proxy = bool(with_role(cluster.directory, PROXY))
    failures = {failure.node: failure for failure in timer_failures(cluster)}
    elsewhere = nodes_elsewhere(cluster.directory)
    nodes = []
    for spec in config.nodes:
        node = reported.get(spec.name) or _unreachable_node(spec, share=0.0)
        if spec.name in elsewhere:
            nodes.append(node.with_problems(ProblemKind.ELSEWHERE(node.id)))
            continue
        node = _with_process(cluster, node, processes.get(spec.name))
        if node.pid and not has_proxy:
            node = node.with_problems(ProblemKind.NO_PROXY(node.id), keep=False)
        # A failed --ttl affects every node that is still running.
        if failure := failures.get(spec.name, failures.get("") if node.pid else None):
            node = node.with_problems(replace(failure, node=node.id))
        nodes.append(node)
    status = replace(status, cluster=config.name, epoch=cluster.state.epoch, nodes=tuple(nodes))
    return status.with_details(ProxiedNetwork(cluster).faults(), ())


def _offline_status(cluster: LocalCluster, chosen: str | None) -> ClusterStatus:
    """Describe a cluster without a reachable node, using the keyspaces in the nodes' logs."""
    config = cluster.config
    tokens = {name: node.tokens for name, node in cluster.state.nodes.items()}
    known = {keyspace.name: keyspace.replication for keyspace in known_keyspaces(cluster)}
    keyspace = KEYSPACE if chosen is None else find_name("keyspace", chosen, known)
    replication = known.get(keyspace) or configured_replication(config)
    n, owned = sum(replication.values()), shares(config, tokens, replication)
    placements = (
        KeyspacePlacement(name, sum(factors.values()), [*replica_sets(config, tokens, (), factors)])
        for name, factors in known.items()
    )
    return ClusterStatus(
        cluster=config.name,
        quorum=QuorumConfig(n, majority(n), majority(n), "strict"),
        epoch=None,
        nodes=tuple(_unreachable_node(spec, owned[spec.name]) for spec in config.nodes),
        keyspace=keyspace,
        unavailable=unavailable_keyspaces(placements, frozenset()),
    )


def _unreachable_node(spec: NodeSpec, share: float) -> NodeStatus:
    return build_node_status(
        spec,
        UNRESPONSIVE,
        default_share=share,
        endpoint=f"tcp://{HOST}:{spec.client_port}",
    ).with_problems(ProblemKind.NO_CQL_CONNECTION(spec.name))


def _with_process(
    cluster: LocalCluster, node: NodeStatus, process: ProcessIdentity | None
) -> NodeStatus:
    def in_state(state: str, *problems: Problem) -> NodeStatus:
        return replace(node, state=state).with_problems(*problems, keep=False)

    recorded = cluster.state.nodes[node.id]
    if process is None:
        if recorded.stopped:
            return in_state(STOPPED)
        return in_state(DEAD, *cause_of_death(cluster, node.id))
    node = replace(node, pid=process.pid)
    if process_state(process) is ProcessState.PAUSED:
        return in_state(PAUSED)
    if is_serving(cluster, node.id):
        return node
    if recorded.join is JoinMode.MEMBER:
        return in_state(UNRESPONSIVE, ProblemKind.STARTING(node.id))
    return in_state(JOINING)
