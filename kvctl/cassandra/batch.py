"""Pipelined writes to Cassandra, with the part of `kvctl.client.Batch` that bulk loads use."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from queue import SimpleQueue
from typing import Any, Self

from kvctl.cassandra.record_statements import (
    RecordTable,
    absolute_expiry,
    key_bytes,
    reject_options,
    value_bytes,
)
from kvctl.client.batch import IN_FLIGHT_BYTES_MAX
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError, StoreError

OnDone = Callable[[Any], None]


class PendingWrite:
    """A write in a batch. Its `error` is meaningful once it is `done`."""

    def __init__(self, key: bytes, size: int, on_done: OnDone | None) -> None:
        self.key = key
        self.size = size
        self.on_done = on_done
        self.done = False
        self.error: StoreError | None = None


class CassandraBatch:
    """Up to `in_flight` concurrent writes. This is not a CQL `BATCH`, and it is not atomic.

    Callbacks run in the submitting thread. Leaving the `with` block waits for all writes.
    """

    def __init__(self, table: RecordTable, in_flight: int, on_done: OnDone | None) -> None:
        self.outstanding = 0
        self.failed = 0
        self._table = table
        self._in_flight = in_flight
        self._on_done = on_done
        self._outstanding_bytes = 0
        self._responses: SimpleQueue[tuple[PendingWrite, StoreError | None]] = SimpleQueue()

    def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        w: Quorum | None = None,
        blind: bool = False,
        joins: bool = False,
        on_done: OnDone | None = None,
        ttl_s: float | None = None,
        expires_ms: int | None = None,
    ) -> PendingWrite:
        """Submit a write, blocking while the batch is full."""
        expires_ms = absolute_expiry(ttl_s, expires_ms)
        reject_options(mode=None, blind=blind or joins)
        return self._submit(key_bytes(key), value_bytes(value), w, on_done, expires_ms)

    def delete(
        self,
        key: str | bytes,
        *,
        w: Quorum | None = None,
        blind: bool = False,
        joins: bool = False,
        on_done: OnDone | None = None,
    ) -> PendingWrite:
        """Submit a delete, blocking while the batch is full."""
        reject_options(mode=None, blind=blind or joins)
        return self._submit(key_bytes(key), None, w, on_done)

    def put_all(
        self,
        pairs: Iterable[tuple[str | bytes, str | bytes]],
        *,
        w: Quorum | None = None,
        ttl_s: float | None = None,
        expires_ms: int | None = None,
    ) -> None:
        for key, value in pairs:
            self.put(key, value, w=w, ttl_s=ttl_s, expires_ms=expires_ms)

    def check(self, key: str | bytes, value: str | bytes | None) -> None:
        """Validate a write without submitting it."""
        key_bytes(key)
        if value is not None:
            value_bytes(value)

    def check_siblings(self, values: Sequence[bytes | None]) -> None:
        """Reject a record with siblings, because last-write-wins would keep only one of them."""
        if len(values) > 1:
            raise InvalidRequestError(
                f"the record has {len(values)} siblings, but Cassandra holds one value per key",
                hint="resolve the siblings in the source cluster, or use --target with --merge",
            )

    def wait(self) -> None:
        """Block until every submitted write has completed. Their errors are not raised."""
        while self.outstanding:
            self._finish_one()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        if error is None:
            self.wait()

    def _submit(
        self,
        key: bytes,
        value: bytes | None,
        w: Quorum | None,
        on_done: OnDone | None,
        expires_ms: int | None = None,
    ) -> PendingWrite:
        pending = PendingWrite(key, len(key) + len(value or b""), on_done or self._on_done)
        while self.outstanding >= self._in_flight or (
            self.outstanding and self._outstanding_bytes + pending.size > IN_FLIGHT_BYTES_MAX
        ):
            self._finish_one()
        table = self._table
        future, _ = table.write(key, value, table.consistency("w", w), expires_ms=expires_ms)
        self.outstanding += 1
        self._outstanding_bytes += pending.size
        future.add_callbacks(
            lambda _: self._responses.put((pending, None)),
            lambda error: self._responses.put(
                (pending, table.translate(error, future, writes=True))
            ),
        )
        return pending

    def _finish_one(self) -> None:
        pending, error = self._responses.get()
        if pending.done:  # The driver reports the response to each speculative execution.
            return
        pending.done, pending.error = True, error
        self.outstanding -= 1
        self._outstanding_bytes -= pending.size
        self.failed += error is not None
        if pending.on_done is not None:
            pending.on_done(pending)
