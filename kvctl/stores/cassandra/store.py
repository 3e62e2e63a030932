"""Reads and writes of one client.

The last writer wins, by the time that each write has from its client. So a write never learns what
it replaces: `over` is ignored, and a change of what another client wrote meanwhile is lost. Only
lightweight transactions would refuse it, which this does not use. Each client works on the machine
of one server, so the clock of that machine is its clock.

Keys lie in the order of their hashes. So a prefix is looked for among all of them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from threading import Lock
from typing import Any, NamedTuple

from cassandra import ConsistencyLevel
from cassandra.cluster import Session
from cassandra.pool import Host
from cassandra.query import PreparedStatement
from cassandra.timestamps import MonotonicTimestampGenerator

from kvctl.stores.base import Reading, Record, Request, Store, bytes_of
from kvctl.stores.cassandra.connection import DRIVER_ERRORS, answer_of, failure_of
from kvctl.stores.cassandra.paging import scan
from kvctl_node.errors import StoreError


class Statements(NamedTuple):
    """What clients ask, prepared once."""

    read: PreparedStatement
    write: PreparedStatement
    delete: PreparedStatement
    records: PreparedStatement
    keys: PreparedStatement


def prepared(session: Session, table: str, read: str, write: str) -> Statements:
    """Prepare the statements for a table at the given consistency levels. Raise `StoreError`."""

    def prepare(question: str, level: str) -> PreparedStatement:
        try:
            statement = session.prepare(question)
        except DRIVER_ERRORS as error:
            raise failure_of(error, None, writes=False) from error
        statement.is_idempotent = True
        statement.consistency_level = ConsistencyLevel.name_to_value[level]
        return statement

    return Statements(
        read=prepare(f"SELECT value FROM {table} WHERE key = ?", read),
        write=prepare(f"INSERT INTO {table} (key, value) VALUES (?, ?) USING TIMESTAMP ?", write),
        delete=prepare(f"DELETE FROM {table} USING TIMESTAMP ? WHERE key = ?", write),
        records=prepare(f"SELECT key, value, ttl(value) FROM {table}", read),
        keys=prepare(f"SELECT key FROM {table}", read),
    )


class MachineClock:
    """The clock of one server's machine."""

    def __init__(self) -> None:
        self.ahead_us = 0
        """How far it is wrong; negative: it is behind."""
        self.wrong_times = 0
        """How many writes have got their time from it while it was wrong."""
        self._tick_us = MonotonicTimestampGenerator(warn_on_drift=False)

    def now_us(self) -> int:
        """Microseconds since 1970, later each time, unless it jumps back."""
        self.wrong_times += self.ahead_us != 0
        return int(self._tick_us()) + self.ahead_us


class CassandraStore(Store):
    """One client."""

    def __init__(
        self,
        session: Session,
        statements: Statements,
        hosts: Mapping[str, Host],
        clock: MachineClock,
    ) -> None:
        self._session = session
        self._statements = statements
        self._hosts = hosts
        self._clock = clock

    def read(self, key: str, *, node: str | None = None) -> Reading:
        return self._ask(Request(key, reads=True), node)

    def write(self, key: str, value: bytes | None, *, over: Reading | None = None) -> None:
        self._ask(Request(key, value))

    def begin(self, request: Request, on_answer: Callable[[Reading | StoreError], None]) -> None:
        future = self._send(request)
        answered = Lock()

        def answer_once(answer: Reading | StoreError) -> None:
            # The driver runs a callback for the response to each speculative execution.
            if answered.acquire(blocking=False):
                on_answer(answer)

        future.add_callbacks(
            lambda rows: answer_once(_reading(rows)),
            lambda error: answer_once(failure_of(error, future, writes=not request.reads)),
        )

    def records(self, prefix: str) -> Iterator[Record]:
        for key, value, lives_s in self._rows(self._statements.records, prefix):
            yield Record(key, () if value is None else (value,), lives_s is not None)

    def keys(self, prefix: str) -> Iterator[bytes]:
        return (row[0] for row in self._rows(self._statements.keys, prefix))

    def close(self) -> None:
        """Does nothing: the session belongs to all."""

    def _ask(self, request: Request, node: str | None = None) -> Reading:
        future = self._send(request, node)
        rows = answer_of(future, writes=not request.reads)
        self.asked = str(future.coordinator_host.endpoint)
        return _reading(rows)

    def _send(self, request: Request, node: str | None = None) -> Any:
        """The driver's future."""
        key = bytes_of(request.key)
        if request.reads:
            host = node and self._hosts[node]
            return self._session.execute_async(self._statements.read, (key,), host=host)
        time_us = self._clock.now_us()
        if request.value is None:
            return self._session.execute_async(self._statements.delete, (time_us, key))
        written = (key, request.value, time_us)
        return self._session.execute_async(self._statements.write, written)

    def _rows(self, statement: PreparedStatement, prefix: str) -> Iterator[tuple[Any, ...]]:
        wanted = bytes_of(prefix)
        return (row for row in scan(self._session, statement) if row[0].startswith(wanted))


def _reading(rows: Iterable[tuple[bytes | None]] | None) -> Reading:
    """Of a write there are no rows. A row without a value is one of another program."""
    return Reading(tuple(value for (value,) in rows or () if value is not None))
