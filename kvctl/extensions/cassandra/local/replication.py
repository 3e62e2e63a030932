"""The replication settings of each keyspace, which applications can change at any time.

The current settings come from a node over CQL. The nodes' logs supply what that node cannot know:

* The keyspaces that only other nodes have seen, or all keyspaces if no node is running.
* A keyspace's earlier settings. `ALTER KEYSPACE` moves no data, so until the next repair, a row may
  exist only on the nodes that were its replicas when it was written.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.cassandra.local.cluster_directory import JoinMode, LocalCluster, lock_cluster
from kvctl.extensions.cassandra.local.keyspace import (
    KEYSPACE,
    Schema,
    read_schema,
    system_keyspaces,
)
from kvctl.extensions.cassandra.local.node_log import LoggedKeyspace, logged_keyspaces
from kvctl.extensions.cassandra.local.tokens import (
    ANY_DC,
    Replication,
    configured_replication,
    replica_sets,
)


class Keyspace(NamedTuple):
    """A keyspace other than Cassandra's own."""

    name: str
    replication: Replication
    unrepaired: tuple[Replication, ...] = ()
    """The other settings under which rows may have been written since the last repair."""


def user_keyspaces(cluster: LocalCluster) -> list[Keyspace]:
    """Return the keyspaces in order of name, however many nodes are down.

    Without a running node, the result may include a keyspace that has been dropped. Raises
    `StoreError` if a node accepts clients but does not respond.
    """
    try:
        schema = read_schema(cluster)
    except ClusterUnreachableError:
        schema = None
    return known_keyspaces(cluster, schema)


def known_keyspaces(cluster: LocalCluster, schema: Schema | None = None) -> list[Keyspace]:
    """Return the keyspaces in the nodes' logs and in `schema`, without contacting a node."""
    logs = {name: logged_keyspaces(cluster, name) for name in cluster.config.names}
    entries = sorted(
        (entry for log in logs.values() for entry in log), key=lambda entry: entry.at_ms
    )
    current = {entry.name: _parse(entry.options) for entry in entries if entry.is_on_disk}
    created_ms: Mapping[str, int] = {}
    if schema is None:
        if cluster.state.has_schema:
            current.setdefault(KEYSPACE, configured_replication(cluster.config))
    else:
        for entry in logs[schema.node]:  # If that node no longer has one of these, it was dropped.
            current.pop(entry.name, None)
        current |= {name: _parse(options) for name, options in schema.replication.items()}
        created_ms = schema.oldest_table_ms
    keyspaces = []
    for name in sorted(current.keys() - system_keyspaces()):
        since_ms = max(cluster.state.repaired_ms, created_ms.get(name, 0))
        used = [setting for log in logs.values() for setting in _used_since(log, name, since_ms)]
        others = {
            frozenset(setting.items()): setting for setting in used if setting != current[name]
        }
        keyspaces.append(Keyspace(name, current[name], tuple(others.values())))
    return keyspaces


def range_replicas(cluster: LocalCluster, replication: Replication) -> list[frozenset[str]]:
    """Return the replicas of each token range, not counting a node that is still bootstrapping."""
    nodes = cluster.state.nodes
    specs = [
        spec for spec in cluster.config.nodes if nodes[spec.name].join is not JoinMode.BOOTSTRAP
    ]
    ring = replace(cluster.config, nodes=tuple(specs))
    tokens = {name: node.tokens for name, node in nodes.items()}
    return [replicas for _, replicas in replica_sets(ring, tokens, replication=replication)]


def record_repair(cluster: LocalCluster, keyspaces: Sequence[Keyspace], started_ms: int) -> None:
    """Record that every replica has the rows that were written before `started_ms`."""
    if any(keyspace.unrepaired for keyspace in keyspaces):
        with lock_cluster(cluster.directory, cluster.caller) as locked:
            locked.state.repaired_ms = started_ms
            locked.save()


def _used_since(log: Sequence[LoggedKeyspace], name: str, since_ms: int) -> list[Replication]:
    """Return the settings that one node has used for a keyspace at or after `since_ms`."""
    entries = [entry for entry in log if entry.name == name]
    earlier = sum(entry.at_ms <= since_ms for entry in entries)
    return [_parse(entry.options) for entry in entries[max(earlier - 1, 0) :]]


def _parse(options: Mapping[str, str]) -> Replication:
    """Convert the `replication` option of a keyspace."""
    if options["class"].endswith("NetworkTopologyStrategy"):
        return {dc: int(factor) for dc, factor in options.items() if dc != "class"}
    return {ANY_DC: int(options.get("replication_factor", 1))}
