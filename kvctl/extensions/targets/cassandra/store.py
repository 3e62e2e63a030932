"""Reads and writes of one Cassandra client.

Cassandra resolves conflicts by last-write-wins on client timestamps, so `over` is ignored and a
read-modify-write can lose a concurrent update. Only lightweight transactions would reject such a
write, and this driver does not use them. Each client is modeled as running on the host of one
server, and takes its timestamps from that host's clock.

Rows are ordered by the hash of the key, so listing a prefix requires a full table scan.
"""

from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future
from typing import Any, NamedTuple

from cassandra import ConsistencyLevel
from cassandra.cluster import ResultSet, Session
from cassandra.pool import Host
from cassandra.query import PreparedStatement
from cassandra.timestamps import MonotonicTimestampGenerator

from kvctl.extensions.targets.base import ReadResult, Store, StoreRecord, StoreRequest, encode_key
from kvctl.extensions.targets.cassandra.attempts import Kind, Request
from kvctl.extensions.targets.cassandra.failures import DRIVER_ERRORS
from kvctl.extensions.targets.cassandra.paging import scan
from kvctl.extensions.targets.cassandra.statements import (
    Writes,
    choose_write,
    prepare,
    setup_error,
    write_queries,
)
from kvctl.extensions.targets.cassandra.ttl import TTL_COLUMNS, expiry_from_ttl
from kvctl_node.errors import InvalidRequestError, StoreError


class Statements(NamedTuple):
    """The prepared statements that all clients share."""

    read: PreparedStatement
    writes: Writes[PreparedStatement]
    records: PreparedStatement
    keys: PreparedStatement


def prepare_statements(session: Session, table: str, read: str, write: str) -> Statements:
    """Prepare the statements for a table at the given consistency levels. Raise `StoreError`."""
    try:
        return Statements(
            read=prepare(session, f"SELECT value FROM {table} WHERE key = ?", read),
            writes=Writes(*(prepare(session, query, write) for query in write_queries(table))),
            records=prepare(session, f"SELECT key, value, {TTL_COLUMNS} FROM {table}", read),
            keys=prepare(session, f"SELECT key FROM {table}", read),
        )
    except DRIVER_ERRORS as error:
        raise setup_error(session, error) from error


class HostClock:
    """The clock of one server's host, with simulated skew."""

    def __init__(self) -> None:
        self.skew_us = 0
        """The clock's offset from the true time. A negative value means that it is behind."""
        self.skewed_writes = 0
        """The number of writes that received a skewed timestamp."""
        self._tick_us = MonotonicTimestampGenerator(warn_on_drift=False)

    def now_us(self) -> int:
        """Return microseconds since the Unix epoch, strictly increasing unless the skew changes."""
        self.skewed_writes += self.skew_us != 0
        return int(self._tick_us()) + self.skew_us


class CassandraStore(Store):
    """One client, which uses the shared session and the clock of one host."""

    def __init__(
        self,
        session: Session,
        statements: Statements,
        hosts: Mapping[str, Host],
        clock: HostClock,
    ) -> None:
        self._session = session
        self._statements = statements
        self._hosts = hosts
        self._clock = clock

    def read(self, key: str, *, node: str | None = None) -> ReadResult:
        return self._execute(StoreRequest(key, is_read=True), node)

    def write(self, key: str, value: bytes | None, *, over: ReadResult | None = None) -> None:
        self._execute(StoreRequest(key, value))

    def write_expiring(self, key: str, value: bytes, expires_ms: int) -> None:
        self._execute(StoreRequest(key, value, expires_ms=expires_ms))

    def submit(
        self, request: StoreRequest, on_response: Callable[[ReadResult | StoreError], None]
    ) -> None:
        try:
            future = self._send(request)
        except InvalidRequestError as error:
            on_response(error)
            return

        def respond(finished: Future[ResultSet]) -> None:
            error = finished.exception()
            if isinstance(error, StoreError):
                on_response(error)
            else:
                on_response(_to_read_result(finished.result()))

        future.add_done_callback(respond)

    def records(self, prefix: str) -> Iterator[StoreRecord]:
        for key, value, *ttl in self._rows(self._statements.records, prefix):
            yield StoreRecord(key, () if value is None else (value,), expiry_from_ttl(*ttl))

    def keys(self, prefix: str) -> Iterator[bytes]:
        return (row[0] for row in self._rows(self._statements.keys, prefix))

    def close(self) -> None:
        """Do nothing, because the target owns the shared session."""

    def _execute(self, request: StoreRequest, node: str | None = None) -> ReadResult:
        rows = self._send(request, node).result()
        self.coordinator = str(rows.response_future.coordinator_host.endpoint)
        return _to_read_result(rows)

    def _send(self, request: StoreRequest, node: str | None = None) -> Future[ResultSet]:
        key = encode_key(request.key)
        if request.is_read:
            read, host = self._statements.read.bind((key,)), node and self._hosts[node]
            if node is not None:
                # A final read must not report a write as lost while any replica has it.
                read.consistency_level = ConsistencyLevel.ALL
            return Request(self._session, read, Kind.READ, host=host).send()
        statement, parameters = choose_write(
            self._statements.writes, key, request.value, self._clock.now_us(), request.expires_ms
        )
        return Request(self._session, statement.bind(parameters), Kind.WRITE).send()

    def _rows(self, statement: PreparedStatement, prefix: str) -> Iterator[tuple[Any, ...]]:
        prefix_bytes = encode_key(prefix)
        return (row for row in scan(self._session, statement) if row[0].startswith(prefix_bytes))


def _to_read_result(rows: ResultSet) -> ReadResult:
    """Convert the rows of a response to a `ReadResult`.

    The response to a write has no rows. A null value can only have been written by another program.
    """
    return ReadResult(tuple(value for (value,) in rows.current_rows if value is not None))
