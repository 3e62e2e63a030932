"""The few CQL operations that managing a local cluster needs."""

# ruff: noqa: PLC0415 - the driver is optional and slow to import

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

from kvctl.cassandra.local.cluster_directory import DEFAULT_DC, HOST, LocalCluster
from kvctl.cassandra.local.node_log import is_serving
from kvctl.cassandra.local.processes import node_processes
from kvctl.cassandra.local.requirements import check_driver
from kvctl.cassandra.local.tokens import replica_sets
from kvctl.cluster.processes.discovery import running_nodes
from kvctl.errors import ClusterUnreachableError

KEYSPACE = "kvctl"
_SAMPLE_RECORDS = 20


def serving_nodes(cluster: LocalCluster) -> list[str]:
    """Return the nodes that accept clients. Raises `ClusterUnreachableError` if there are none."""
    running = running_nodes(node_processes(cluster.directory))
    names = [name for name in cluster.config.names if name in running and is_serving(cluster, name)]
    if not names:
        state = "has no node that accepts clients" if running else "is not running"
        raise ClusterUnreachableError(
            f"cluster {cluster.directory.name!r} {state}", hint="run `kvctl up` to start it"
        )
    return names


def cluster_url(cluster: LocalCluster, names: list[str] | None = None) -> str:
    """Return the URL of the `kvctl` keyspace, with `names` or all nodes as contact points."""
    ports = [cluster.config.node(name).client_port for name in names or cluster.config.names]
    return f"cassandra://{','.join(f'{HOST}:{port}' for port in ports)}/{KEYSPACE}"


@contextmanager
def _session(cluster: LocalCluster) -> Iterator[Any]:
    check_driver()
    from kvctl.stores.cassandra.connection import open_session
    from kvctl.stores.target import RequestOptions
    from kvctl.stores.url import parse_url

    url = parse_url(cluster_url(cluster, serving_nodes(cluster)))
    session = open_session(url, RequestOptions())
    try:
        yield session
    finally:
        session.cluster.shutdown()


def create_keyspace(cluster: LocalCluster) -> None:
    """Create the `kvctl` keyspace and its table, with the configured replication factors."""
    from kvctl.stores.cassandra.connection import apply_schema
    from kvctl.stores.cassandra.schema import missing_definition

    factors = cluster.config.replicas or {DEFAULT_DC: cluster.config.quorum.n}
    options = "".join(f", '{dc}': {factor}" for dc, factor in factors.items())
    statement = (
        f"CREATE KEYSPACE IF NOT EXISTS {KEYSPACE} "
        f"WITH replication = {{'class': 'NetworkTopologyStrategy'{options}}}"
    )
    with _session(cluster) as session:
        apply_schema(session, [statement])
        apply_schema(session, missing_definition(session.cluster.metadata, KEYSPACE))


def user_keyspaces(cluster: LocalCluster) -> list[str]:
    """Return the names of the keyspaces other than Cassandra's own."""
    from kvctl.stores.cassandra.schema import SYSTEM_KEYSPACES

    with _session(cluster) as session:
        return sorted(session.cluster.metadata.keyspaces.keys() - SYSTEM_KEYSPACES)


def truncate_tables(cluster: LocalCluster) -> None:
    """Delete the rows of every table outside Cassandra's own keyspaces. All nodes must be up."""
    from cassandra.metadata import protect_name

    from kvctl.stores.cassandra.connection import SCHEMA_TIMEOUT_S, wait_for_result
    from kvctl.stores.cassandra.schema import SYSTEM_KEYSPACES

    with _session(cluster) as session:
        for name, keyspace in list(session.cluster.metadata.keyspaces.items()):
            for table in () if name in SYSTEM_KEYSPACES else list(keyspace.tables):
                statement = f"TRUNCATE {protect_name(name)}.{protect_name(table)}"
                future = session.execute_async(statement, timeout=SCHEMA_TIMEOUT_S)
                wait_for_result(future, writes=True)


def estimate_size(cluster: LocalCluster) -> tuple[int, int]:
    """Estimate the keys and bytes in the `kvctl` keyspace from a sample of each token range.

    Each range is read on a running replica, so a dead node causes no timeout. Ranges without a
    running replica are left out.
    """
    check_driver()
    from kvctl.cassandra.connection import Connection
    from kvctl.stores.cassandra.connection import CONNECT_TIMEOUT_S, wait_for_result
    from kvctl.stores.cassandra.schema import table_name
    from kvctl.stores.url import parse_url

    config, serving = cluster.config, serving_nodes(cluster)
    names = {spec.client_port: spec.name for spec in config.nodes}
    tokens = {name: cluster.state.nodes[name].tokens for name in config.names}
    ends = sorted({2**63 - 1, *(token for own in tokens.values() for token in own)})
    ranges = zip([-(2**63), *ends[:-1]], ends, replica_sets(config, tokens, ends), strict=True)
    query = (
        f"SELECT token(key), key, value FROM {table_name(KEYSPACE)} "
        f"WHERE token(key) > %s AND token(key) <= %s LIMIT {_SAMPLE_RECORDS}"
    )
    keys = size = 0.0
    url = parse_url(cluster_url(cluster, serving))
    with closing(Connection(url, lambda _, port: names.get(port))) as connection:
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
