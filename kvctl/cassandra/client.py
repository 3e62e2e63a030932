"""The client that `kvctl.connect` returns for a Cassandra cluster."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any, Self

from kvctl.cassandra.batch import CassandraBatch
from kvctl.cassandra.connection import Connection
from kvctl.cassandra.query_trace import read_trace
from kvctl.cassandra.record_statements import (
    RecordTable,
    absolute_expiry,
    key_bytes,
    reject_options,
    value_bytes,
)
from kvctl.cassandra.results import CassandraGetResult, CassandraPutResult, Cell, unsupported
from kvctl.client import Pending, ScanGaps
from kvctl.client.batch import default_in_flight
from kvctl.client.request_builder import as_bytes, check_timeout
from kvctl.engine.capabilities import Capability
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError


class CassandraClient:
    """A blocking client with the key-value methods of `kvctl.Client`, which documents them.

    The first write creates the keyspace and table if they are missing, and reads create nothing.
    Arguments for features that Cassandra lacks, such as `context`, raise `UnsupportedError`.
    """

    def __init__(
        self,
        connection: Connection,
        cluster: str,
        *,
        timeout_s: float,
        level: str | None,
        note: Callable[[str], None],
    ) -> None:
        """Take ownership of `connection`. `note` receives messages about the schema."""
        self.cluster = cluster
        self._connection = connection
        self._table = RecordTable(connection, check_timeout(timeout_s), level, note)

    def get(
        self,
        key: str | bytes,
        *,
        r: Quorum | None = None,
        mode: str | None = None,
        repair: str = "async",
        via: str | None = None,
        timeout_s: float | None = None,
        explain: bool = False,
        level: str | None = None,
    ) -> CassandraGetResult:
        """Read a key. With `explain`, the result's `explanation` is the server's query trace."""
        reject_options(mode=mode)
        if repair != "async":
            raise unsupported(Capability.READ_REPAIR_MODES)
        key, table = key_bytes(key), self._table
        consistency = table.consistency("r", r, level)
        if not table.exists():
            return CassandraGetResult(key, None, found=False)
        future = table.read(key, consistency, via=via, timeout_s=timeout_s, trace=explain)
        rows = table.wait(future, writes=False)
        cell = next((Cell.from_row(*row) for row in rows if row[0] is not None), None)
        return CassandraGetResult(
            key,
            cell,
            found=cell is not None,
            coordinator=self._connection.name_of(future.coordinator_host),
            explanation=read_trace(self._connection, future, key, consistency) if explain else None,
        )

    def put(
        self,
        key: str | bytes,
        value: bytes | str,
        *,
        w: Quorum | None = None,
        mode: str | None = None,
        context: str | None = None,
        blind: bool = False,
        via: str | None = None,
        timeout_s: float | None = None,
        level: str | None = None,
        ttl_s: float | None = None,
        expires_ms: int | None = None,
    ) -> CassandraPutResult:
        """Write a value, which replaces any value that has a lower timestamp.

        An expiry is rounded up to a second.
        """
        expires_ms = absolute_expiry(ttl_s, expires_ms)
        reject_options(mode=mode, context=context, blind=blind)
        return self._write(key_bytes(key), value_bytes(value), w, level, via, timeout_s, expires_ms)

    def delete(
        self,
        key: str | bytes,
        *,
        context: str | None = None,
        blind: bool = False,
        w: Quorum | None = None,
        mode: str | None = None,
        via: str | None = None,
        timeout_s: float | None = None,
        level: str | None = None,
    ) -> CassandraPutResult:
        """Write a tombstone."""
        reject_options(mode=mode, context=context, blind=blind)
        return self._write(key_bytes(key), None, w, level, via, timeout_s)

    def _write(
        self,
        key: bytes,
        value: bytes | None,
        w: Quorum | None,
        level: str | None,
        via: str | None,
        timeout_s: float | None,
        expires_ms: int | None = None,
    ) -> CassandraPutResult:
        consistency = self._table.consistency("w", w, level)
        future, timestamp_us = self._table.write(
            key, value, consistency, via=via, timeout_s=timeout_s, expires_ms=expires_ms
        )
        self._table.wait(future, writes=True)
        coordinator = self._connection.name_of(future.coordinator_host)
        return CassandraPutResult(
            key, coordinator=coordinator, level=consistency, timestamp_us=timestamp_us
        )

    def scan(
        self,
        prefix: str | bytes = "",
        *,
        keys_only: bool = False,
        conflicts_only: bool = False,
        limit: int | None = None,
        r: Quorum | None = None,
        via: str | None = None,
        gaps: ScanGaps | None = None,
    ) -> Iterator[CassandraGetResult]:
        """Iterate over the keys that start with `prefix`. This reads the entire table."""
        if conflicts_only:
            raise unsupported(Capability.SIBLINGS)
        if gaps is not None:
            raise unsupported(Capability.PARTIAL_SCANS)
        if limit is not None and limit < 0:
            raise InvalidRequestError(f"`limit` must be a non-negative integer, not {limit}")
        start, consistency = as_bytes(prefix, "prefix"), self._table.consistency("r", r)
        if not self._table.exists():
            return iter(())
        results = (
            CassandraGetResult(key, Cell.from_row(*cell) if cell else None, found=True)
            for key, *cell in self._table.rows(consistency, keys_only=keys_only, via=via)
            if key.startswith(start) and (keys_only or cell[0] is not None)
        )
        return islice(results, limit and min(limit, sys.maxsize))

    def batch(
        self,
        in_flight: int | None = None,
        *,
        ordered: bool = False,
        on_done: Callable[[Pending], None] | None = None,
    ) -> CassandraBatch:
        """Create a batch of writes. Their timestamps always keep the writes to a key in order."""
        if in_flight is not None and in_flight < 1:
            raise InvalidRequestError(f"`in_flight` must be a positive integer, not {in_flight}")
        return CassandraBatch(self._table, in_flight or self.usual_in_flight, on_done)

    @property
    def usual_in_flight(self) -> int:
        return default_in_flight(len(self._connection.hosts()))

    def check_replicas(self, *, r: Quorum | None = None, w: Quorum | None = None) -> None:
        """Raise `InvalidRequestError` if no consistency level corresponds to `r` or `w`."""
        for option, quorum in (("r", r), ("w", w)):
            if quorum is not None:
                self._table.consistency(option, quorum)

    @property
    def closed(self) -> bool:
        return self._table.closed

    def close(self) -> None:
        self._table.closed = True
        self._connection.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: Any) -> None:
        self.close()
