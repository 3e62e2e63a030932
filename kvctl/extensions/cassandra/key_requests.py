"""Gets, puts and deletes, in three steps that the blocking and asyncio clients share.

1. The constructor validates the request, and then connects and creates the table as needed. It
   blocks only until `RecordTable.is_ready`, and it reads and writes no record.
2. `send` starts the request without blocking.
3. `result` interprets the rows. It blocks only to fetch the trace of a get with `explain`.
"""

import os
from abc import ABC, abstractmethod
from concurrent.futures import Future
from threading import Lock
from typing import Any

from cassandra.cluster import ResultSet
from cassandra.timestamps import MonotonicTimestampGenerator

from kvctl.client.operations import GET, PUT, AnyOptions, Operation, has_condition
from kvctl.extensions.cassandra import conditions
from kvctl.extensions.cassandra.query_trace import read_trace
from kvctl.extensions.cassandra.record_statements import (
    RecordTable,
    absolute_expiry,
    check_options,
    key_bytes,
    value_bytes,
)
from kvctl.extensions.cassandra.results import CassandraGetResult, CassandraPutResult, Cell
from kvctl.extensions.targets.cassandra.attempts import Kind
from kvctl.extensions.targets.cassandra.statements import choose_write

_next_timestamp_us = MonotonicTimestampGenerator(warn_on_drift=False)
"""The clock of all clients in this process, so that a later write always wins."""


def _replace_clock_lock() -> None:
    """Replace the lock in a forked child, where the thread that held it does not exist."""
    _next_timestamp_us.lock = Lock()


os.register_at_fork(after_in_child=_replace_clock_lock)


class KeyRequest(ABC):
    """A valid request for one key."""

    def __init__(self, table: RecordTable, key: bytes, quorum: str, options: AnyOptions) -> None:
        """`quorum` names the option that applies, which is `r` or `w`."""
        self._table = table
        self._key = key
        self._settings = table.settings(quorum, options)

    @abstractmethod
    def send(self) -> Future[ResultSet]:
        """Start the request, and return a future for its rows or its `StoreError`."""

    @abstractmethod
    def result(self, rows: ResultSet) -> Any:
        """Return the result for the caller. Raises `ConditionFailedError`."""

    def _coordinator(self, rows: ResultSet) -> str:
        return self._table.connection.name_of(rows.response_future.coordinator_host)


class Get(KeyRequest):
    """A read. With `explain`, the result's `explanation` is the server's query trace."""

    def __init__(self, table: RecordTable, key: bytes, options: AnyOptions) -> None:
        super().__init__(table, key, "r", options)
        self._kind = Kind.TRACED_READ if options.get("explain") else Kind.READ
        self._statements = table.open()

    def send(self) -> Future[ResultSet]:
        if self._statements is None:
            no_table: Future[ResultSet] = Future()
            no_table.set_result(None)
            return no_table
        statement = self._statements.read.bind((self._key,))
        return self._table.send(statement, self._kind, self._settings)

    def result(self, rows: ResultSet) -> CassandraGetResult:
        if self._statements is None:
            return CassandraGetResult(self._key, None, found=False)
        row = rows.one()
        cell = None if row is None or row[0] is None else Cell.from_row(*row)
        explanation = None
        if self._kind is Kind.TRACED_READ:
            connection, level = self._table.connection, self._settings.consistency
            explanation = read_trace(connection, rows.response_future, self._key, level)
        return CassandraGetResult(
            self._key,
            cell,
            found=cell is not None,
            coordinator=self._coordinator(rows),
            explanation=explanation,
        )


class Write(KeyRequest):
    """A write of a value, or of a tombstone for None. The highest timestamp wins."""

    def __init__(
        self, table: RecordTable, key: bytes, value: bytes | None, options: AnyOptions
    ) -> None:
        super().__init__(table, key, "w", options)
        self._value = value
        self._expires_ms = absolute_expiry(options)
        self._timestamp_us: int | None = None
        self._statements = table.create()

    def send(self) -> Future[ResultSet]:
        self._timestamp_us = timestamp_us = _next_timestamp_us()
        prepared, values = choose_write(
            self._statements.writes, self._key, self._value, timestamp_us, self._expires_ms
        )
        return self._table.send(prepared.bind(values), Kind.WRITE, self._settings)

    def result(self, rows: ResultSet) -> CassandraPutResult:
        return CassandraPutResult(
            self._key,
            coordinator=self._coordinator(rows),
            level=self._settings.consistency,
            timestamp_us=self._timestamp_us,
        )


class ConditionalWrite(Write):
    """A write that is a lightweight transaction, for which the server chooses the timestamp."""

    def __init__(
        self, table: RecordTable, key: bytes, value: bytes | None, options: AnyOptions
    ) -> None:
        self._expected = None
        if not options.get("if_absent"):
            self._expected = value_bytes(options["if_value"], "`if_value`")
        super().__init__(table, key, value, options)

    def send(self) -> Future[ResultSet]:
        prepared, values = conditions.choose_conditional_write(
            self._statements.transactions, self._key, self._value, self._expected, self._expires_ms
        )
        statement = prepared.bind(values)
        statement.serial_consistency_level = conditions.serial_level(self._settings.consistency)
        return self._table.send(statement, Kind.TRANSACTION, self._settings)

    def result(self, rows: ResultSet) -> CassandraPutResult:
        conditions.check_applied(rows, self._expected)
        return super().result(rows)


def new_request(
    table: RecordTable, operation: Operation, key: str | bytes, argument: Any, options: AnyOptions
) -> KeyRequest:
    """Return the request for the arguments of `KeyValueClient._run`. Raises `StoreError`."""
    check_options(operation, options)
    key = key_bytes(key)
    if operation is GET:
        return Get(table, key, options)
    value = value_bytes(argument) if operation is PUT else None
    if has_condition(options):
        return ConditionalWrite(table, key, value, options)
    return Write(table, key, value, options)
