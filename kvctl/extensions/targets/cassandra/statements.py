"""The statements that write a record, for both `--target` and the Cassandra engine's client."""

from collections.abc import Callable
from typing import NamedTuple

from cassandra import ConsistencyLevel, OperationTimedOut
from cassandra.cluster import NoHostAvailable, Session
from cassandra.query import PreparedStatement

from kvctl.extensions.targets.cassandra.failures import (
    DRIVER_ERRORS,
    is_auth_outage,
    translate_error,
)
from kvctl.extensions.targets.cassandra.routing import describe_no_coordinator
from kvctl.extensions.targets.cassandra.ttl import ttl_until
from kvctl_node.errors import StoreError, UnavailableError


class Writes[Statement](NamedTuple):
    """The three ways to write a record, as CQL or as prepared statements."""

    insert: Statement
    insert_expiring: Statement
    delete: Statement


def write_queries(table: str) -> Writes[str]:
    """Return the CQL that writes to a table. `choose_write` supplies the parameters."""
    insert = f"INSERT INTO {table} (key, value) VALUES (?, ?) USING TIMESTAMP ?"
    delete = f"DELETE FROM {table} USING TIMESTAMP ? WHERE key = ?"
    return Writes(insert, f"{insert} AND TTL ?", delete)


def choose_write[Statement](
    writes: Writes[Statement],
    key: bytes,
    value: bytes | None,
    timestamp_us: int,
    expires_ms: int | None,
) -> tuple[Statement, tuple[object, ...]]:
    """Return the statement for a write, and its parameters.

    A value of None, or an expiry in the past, deletes the key. Raise `InvalidRequestError` if the
    TTL exceeds Cassandra's limit.
    """
    if value is not None:
        if expires_ms is None:
            return writes.insert, (key, value, timestamp_us)
        if (ttl_s := ttl_until(expires_ms)) is not None:
            return writes.insert_expiring, (key, value, timestamp_us, ttl_s)
    return writes.delete, (timestamp_us, key)


def prepare(session: Session, query: str, level: str) -> PreparedStatement:
    """Prepare a statement at a consistency level. Raise one of `DRIVER_ERRORS` on failure."""
    statement = prepare_on_any_node(session, query)
    statement.consistency_level = ConsistencyLevel.name_to_value[level]
    return statement


def prepare_on_any_node(session: Session, query: str) -> PreparedStatement:
    """Prepare a statement, skipping the nodes that hang or cannot check permissions."""
    for _ in range(len(session.cluster.metadata.all_hosts()) - 1):
        try:
            return session.prepare(query)  # The driver sends each attempt to the next node.
        except DRIVER_ERRORS as error:
            if not (isinstance(error, OperationTimedOut) or is_auth_outage(error)):
                raise
    return session.prepare(query)


def setup_error(
    session: Session, error: Exception, unreachable: Callable[[str], StoreError] = UnavailableError
) -> StoreError:
    """Translate the driver error from reading the schema or preparing a statement."""
    if isinstance(error, NoHostAvailable):
        return unreachable(describe_no_coordinator(session))
    return translate_error(error, None, writes=False)
