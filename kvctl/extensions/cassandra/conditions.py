"""Conditional writes, which Cassandra runs as lightweight transactions.

The condition is always on the `value` column, so a key is absent exactly if a get finds nothing.
A put is a single-row batch, because an `INSERT` cannot compare a value, and an `UPDATE` alone would
leave the row marker of an earlier put, and with it the key, alive after the new value has expired.

The server chooses the timestamp. `kvctl.extensions.targets.cassandra.attempts` has the rules for
when another coordinator may be tried.
"""

from typing import Any, NamedTuple

from cassandra import ConsistencyLevel

from kvctl.extensions.targets.cassandra.ttl import ttl_until
from kvctl_node.errors import ConditionFailedError


class ConditionalWrites[Statement](NamedTuple):
    """The two transactions, as CQL or as prepared statements."""

    put: Statement
    delete: Statement


def conditional_queries(table: str) -> ConditionalWrites[str]:
    """Return the CQL of the transactions. `choose_conditional_write` supplies the parameters."""
    put = (
        f"BEGIN BATCH UPDATE {table} USING TTL ? SET value = ? WHERE key = ? IF value = ?; "
        f"INSERT INTO {table} (key) VALUES (?) USING TTL ?; APPLY BATCH"
    )
    return ConditionalWrites(put, f"DELETE FROM {table} WHERE key = ? IF value = ?")


def choose_conditional_write[Statement](
    writes: ConditionalWrites[Statement],
    key: bytes,
    value: bytes | None,
    expected: bytes | None,
    expires_ms: int | None,
) -> tuple[Statement, tuple[object, ...]]:
    """Return a transaction and its parameters. A value of None, or a past expiry, deletes."""
    ttl_s = 0 if expires_ms is None else ttl_until(expires_ms)
    if value is None or ttl_s is None:
        return writes.delete, (key, expected)
    return writes.put, (ttl_s, value, key, expected, key, ttl_s)


def serial_level(consistency: str) -> int:
    """Return the level of the Paxos phase, given the level of the commit."""
    level = "LOCAL_SERIAL" if consistency == "LOCAL_QUORUM" else "SERIAL"
    return int(ConsistencyLevel.name_to_value[level])


def check_applied(rows: Any, expected: bytes | None) -> None:
    """Raise `ConditionFailedError` unless the result of a transaction says that it was applied."""
    row = dict(zip(rows.column_names, rows.one(), strict=True))
    if row["[applied]"]:
        return
    current = row.get("value")
    if current is None:
        reason = "the key does not exist"
    else:
        reason = "the key already exists" if expected is None else "the key has a different value"
    error = ConditionFailedError(f"condition failed: {reason}")
    error.value = current
    raise error
