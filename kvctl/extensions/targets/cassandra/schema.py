"""The keyspace and table that hold the records.

Keys and values are blobs. A new keyspace has three replicas in each data center, or one per node if
there are fewer nodes. An existing keyspace or table is used unchanged, so it may have another
replication factor or additional columns.
"""

from cassandra.metadata import Metadata, TableMetadata, protect_name, protect_value

from kvctl_node.config.data_centers import default_dc_replicas
from kvctl_node.errors import InvalidRequestError

DEFAULT_KEYSPACE = "kvctl"
TABLE = "records"
SYSTEM_KEYSPACES = frozenset(
    {
        "system",
        "system_auth",
        "system_distributed",
        "system_schema",
        "system_traces",
        "system_views",
        "system_virtual_schema",
    }
)
OTHER_KEYSPACE_HINT = "choose another keyspace with cassandra://HOST/KEYSPACE"


def resolve_keyspace(metadata: Metadata, name: str) -> str:
    """Return the keyspace that `name` in a URL refers to.

    An exact match wins. Otherwise the name is case-insensitive, like an unquoted name in CQL. Raise
    `InvalidRequestError` for a system keyspace.
    """
    keyspace = name if name in metadata.keyspaces else name.lower() or DEFAULT_KEYSPACE
    if keyspace in SYSTEM_KEYSPACES:
        raise InvalidRequestError(
            f"keyspace {keyspace!r} is reserved for Cassandra's own tables",
            hint=OTHER_KEYSPACE_HINT,
        )
    return keyspace


def table_name(keyspace: str) -> str:
    """Return the qualified name of the records table, quoted for CQL where necessary."""
    return f"{protect_name(keyspace)}.{TABLE}"


def missing_definition(metadata: Metadata, keyspace: str) -> list[str]:
    """Return the statements that create the keyspace and table if they are missing.

    Raise `InvalidRequestError` if the table exists with an incompatible schema.
    """
    statements = []
    existing = metadata.keyspaces.get(keyspace)
    if existing is None:
        factors = sorted(default_factors(metadata).items())
        options = "".join(f", {protect_value(name)}: {factor}" for name, factor in factors)
        statements.append(
            f"CREATE KEYSPACE IF NOT EXISTS {protect_name(keyspace)} "
            f"WITH replication = {{'class': 'NetworkTopologyStrategy'{options}}}"
        )
    table = existing and existing.tables.get(TABLE)
    if table is None:
        statements.append(
            f"CREATE TABLE IF NOT EXISTS {table_name(keyspace)} (key blob PRIMARY KEY, value blob)"
        )
    elif problem := _incompatibility(table):
        raise InvalidRequestError(
            f"table {table_name(keyspace)} already exists with an incompatible schema: {problem}",
            hint=OTHER_KEYSPACE_HINT,
        )
    return statements


def replication_factor(metadata: Metadata, keyspace: str) -> int:
    """Return the number of replicas of a key across all data centers.

    Raise `InvalidRequestError` if the keyspace's replication strategy does not define one.
    """
    existing = metadata.keyspaces.get(keyspace)
    if existing is None:
        return sum(default_factors(metadata).values())
    factor = total_replicas(existing.replication_strategy)
    if not factor:
        raise InvalidRequestError(
            f"keyspace {keyspace!r} has no replication factor", hint=OTHER_KEYSPACE_HINT
        )
    return factor


def total_replicas(strategy: object) -> int:
    """Return a strategy's replication factor across all data centers, or 0 if it has none."""
    by_data_center = getattr(strategy, "dc_replication_factors", {})
    return int(sum(by_data_center.values()) or getattr(strategy, "replication_factor", 0))


def default_factors(metadata: Metadata) -> dict[str, int]:
    """Return the replication factor of a new keyspace in each data center."""
    return dict(default_dc_replicas([host.datacenter for host in metadata.all_hosts()]))


def _incompatibility(table: TableMetadata) -> str:
    """Return the reason why `table` cannot hold records, or "" if it can."""
    for name in ("key", "value"):
        if name not in table.columns:
            return f"column {name!r} is missing"
        if table.columns[name].cql_type != "blob":
            return f"column {name!r} has type {table.columns[name].cql_type}, not blob"
    if [column.name for column in table.primary_key] != ["key"]:
        return "the primary key must be the 'key' column alone"
    return ""
