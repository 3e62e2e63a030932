"""The few CQL operations that managing a local cluster needs."""

# ruff: noqa: PLC0415 - the driver is optional and slow to import

from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from typing import Any, NamedTuple

from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.cassandra.local.cluster_directory import HOST, LocalCluster
from kvctl.extensions.cassandra.local.node_log import is_serving
from kvctl.extensions.cassandra.local.processes import active_nodes, node_processes
from kvctl.extensions.cassandra.local.requirements import check_driver
from kvctl.extensions.cassandra.local.tokens import (
    Replication,
    configured_replication,
    replica_sets,
)
from kvctl.text.store_url import StoreUrl, parse_url
from kvctl_node.advice import Advice

KEYSPACE = "kvctl"
OWN_ROLE = "kvctl"
DEFAULT_LOGIN = ("cassandra", "cassandra")
"""The name and password of the superuser that Cassandra creates."""
_SAMPLE_RECORDS = 20


def serving_nodes(cluster: LocalCluster) -> list[str]:
    """Return the nodes that accept clients. Raises `ClusterUnreachableError` if there are none."""
    running = active_nodes(cluster.directory)
    names = [name for name in cluster.config.names if name in running and is_serving(cluster, name)]
    if names:
        return names
    processes = node_processes(cluster.directory)
    state = "has no node that accepts clients" if running or processes else "is not running"
    hint = Advice("run {} to start it", ("up",))
    if paused := [name for name in cluster.config.names if name in processes.keys() - running]:
        hint = Advice("run {} to resume the paused nodes", ("resume", *paused))
    raise ClusterUnreachableError(f"cluster {cluster.directory.name!r} {state}", hint=hint)


def cluster_url(cluster: LocalCluster, names: list[str] | None = None) -> str:
    """Return the URL of the `kvctl` keyspace, with `names` or all nodes as contact points."""
    ports = [cluster.config.node(name).client_port for name in names or cluster.config.names]
    return f"cassandra://{','.join(f'{HOST}:{port}' for port in ports)}/{KEYSPACE}"


def own_login(cluster: LocalCluster) -> tuple[str, str]:
    """Return the username and password that kvctl sends to a node that asks for them."""
    return (OWN_ROLE, cluster.state.password) if cluster.state.password else DEFAULT_LOGIN


def serving_url(cluster: LocalCluster) -> StoreUrl:
    """Return the URL for kvctl's own connections. Raises `ClusterUnreachableError`.

    It lists only the nodes that accept clients, because a paused one would delay connecting. The
    connections bypass the proxy, so that faults on client links do not affect management.
    """
    url = parse_url(cluster_url(cluster, serving_nodes(cluster)))
    user, password = own_login(cluster)
    return url._replace(
        user=user, password=password, is_managed=True, direct_host=cluster.state.listen_host
    )


@contextmanager
def cql_session(cluster: LocalCluster, login: tuple[str, str] | None = None) -> Iterator[Any]:
    """Yield a driver session, by default with kvctl's own login. Raises `StoreError`."""
    check_driver()
    from kvctl.extensions.targets.cassandra.connection import open_session
    from kvctl.extensions.targets.target import RequestOptions

    user, password = login or own_login(cluster)
    url = serving_url(cluster)._replace(user=user, password=password)
    session = open_session(url, RequestOptions())
    try:
        yield session
    finally:
        session.cluster.shutdown()


def ensure_keyspace(cluster: LocalCluster, session: Any) -> None:
    """Create the `kvctl` keyspace and its table if missing, with the configured replication."""
    from kvctl.extensions.targets.cassandra.connection import apply_schema
    from kvctl.extensions.targets.cassandra.schema import TABLE, missing_definition

    factors = configured_replication(cluster.config)
    options = "".join(f", '{dc}': {factor}" for dc, factor in factors.items())
    statement = (
        f"CREATE KEYSPACE IF NOT EXISTS {KEYSPACE} "
        f"WITH replication = {{'class': 'NetworkTopologyStrategy'{options}}}"
    )
    metadata = session.cluster.metadata
    if KEYSPACE not in metadata.keyspaces:
        apply_schema(session, [statement])
    if KEYSPACE not in metadata.keyspaces or TABLE not in metadata.keyspaces[KEYSPACE].tables:
        apply_schema(session, missing_definition(metadata, KEYSPACE))


class Schema(NamedTuple):
    """One node's view of the keyspaces, including Cassandra's own."""

    node: str
    replication: Mapping[str, Mapping[str, str]]
    """The `replication` option of each keyspace."""
    oldest_table_ms: Mapping[str, int]
    """The Unix time at which each keyspace's oldest table was created, or 0 if that is unknown."""


def read_schema(cluster: LocalCluster) -> Schema:
    """Query any node. Raises `ClusterUnreachableError` if none accepts clients, or `StoreError`."""
    with cql_session(cluster) as session:
        from cassandra.util import unix_time_from_uuid1

        from kvctl.extensions.targets.cassandra.connection import wait_for_result

        query = "SELECT keyspace_name, replication FROM system_schema.keyspaces"
        future = session.execute_async(query)
        replication = {name: dict(option) for name, option in wait_for_result(future, writes=False)}
        host = future.coordinator_host
        future = session.execute_async(
            "SELECT keyspace_name, id FROM system_schema.tables", host=host
        )
        oldest_ms: dict[str, int] = {}
        for name, table_id in wait_for_result(future, writes=False):
            created_ms = int(unix_time_from_uuid1(table_id) * 1000) if table_id.version == 1 else 0
            oldest_ms[name] = min(created_ms, oldest_ms.get(name, created_ms))
    names = {spec.client_port: spec.name for spec in cluster.config.nodes}
    return Schema(names[host.endpoint.port], replication, oldest_ms)


def system_keyspaces() -> frozenset[str]:
    """Return the names of Cassandra's own keyspaces."""
    check_driver()
    from kvctl.extensions.targets.cassandra.schema import SYSTEM_KEYSPACES

    return SYSTEM_KEYSPACES


def truncate_tables(session: Any) -> None:
    """Delete the rows of every table outside Cassandra's own keyspaces. All nodes must be up."""
    from cassandra.metadata import protect_name

    from kvctl.extensions.targets.cassandra.connection import SCHEMA_TIMEOUT_S, wait_for_result

    statements = [
        f"TRUNCATE {protect_name(name)}.{protect_name(table)}"
        for name, keyspace in list(session.cluster.metadata.keyspaces.items())
        if name not in system_keyspaces()
        for table in list(keyspace.tables)
    ]
    for statement in statements:
        wait_for_result(session.execute_async(statement, timeout=SCHEMA_TIMEOUT_S), writes=True)


def estimate_size(cluster: LocalCluster, replication: Replication) -> tuple[int, int]:
    """Estimate the keys and bytes in the `kvctl` keyspace from a sample of each token range.

    Each range is read on a running replica, so a dead node causes no timeout. Ranges without a
    running replica are left out.
    """
    check_driver()
    from kvctl.extensions.cassandra.connection import Connection
    from kvctl.extensions.targets.cassandra.connection import CONNECT_TIMEOUT_S, wait_for_result
    from kvctl.extensions.targets.cassandra.schema import table_name

    config, serving = cluster.config, serving_nodes(cluster)
    names = {spec.client_port: spec.name for spec in config.nodes}
    tokens = {name: cluster.state.nodes[name].tokens for name in config.names}
    ends = sorted({2**63 - 1, *(token for own in tokens.values() for token in own)})
    placement = replica_sets(config, tokens, ends, replication)
    ranges = zip([-(2**63), *ends[:-1]], ends, placement, strict=True)
    query = (
        f"SELECT token(key), key, value FROM {table_name(KEYSPACE)} "
        f"WHERE token(key) > %s AND token(key) <= %s LIMIT {_SAMPLE_RECORDS}"
    )
    keys = size = 0.0
    with closing(Connection(serving_url(cluster), lambda _, port: names.get(port))) as connection:
        for start, end, (_, replicas) in ranges:
            if running := sorted(replicas.intersection(serving)):
                host = connection.host(running[0])
                connection.wait_for_pools([host], CONNECT_TIMEOUT_S)
                future = connection.session.execute_async(query, (start, end), host=host)
                rows = list(wait_for_result(future, writes=False))
                scale = (end - start) / (rows[-1][0] - start) if len(rows) == _SAMPLE_RECORDS else 1
                keys += scale * len(rows)
                size += scale * sum(len(key) + len(value or b"") for _, key, value in rows)
    return round(keys), round(size)
