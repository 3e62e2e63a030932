"""Pipelined writes to Cassandra."""

from collections.abc import Sequence
from queue import SimpleQueue
from typing import Unpack

from kvctl.client.batch import IN_FLIGHT_BYTES_MAX
from kvctl.client.batch_failures import BatchFailures, RequestOutcome
from kvctl.client.batch_protocols import OnWrite, WriteBatch
from kvctl.client.operations import DELETE, PUT, AnyOptions, PutOptions, WriteOptions, has_condition
from kvctl.engine.capabilities import Capability, UnsupportedError
from kvctl.extensions.cassandra.key_requests import Write
from kvctl.extensions.cassandra.record_statements import (
    RecordTable,
    check_options,
    key_bytes,
    value_bytes,
)
from kvctl.extensions.cassandra.results import unsupported
from kvctl_node.errors import InvalidRequestError, StoreError


class PendingWrite(RequestOutcome):
    """A write in a batch. Its `error` is meaningful once it is `done`."""

    def __init__(self, key: bytes, size: int, on_done: OnWrite | None) -> None:
        super().__init__(key)
        self.size = size
        self.on_done = on_done
        self.done = False


class CassandraBatch(WriteBatch):
    """Up to `in_flight` concurrent writes. This is not a CQL `BATCH`, and it is not atomic.

    Callbacks run in the submitting thread. Leaving the `with` block waits for all writes.
    """

    def __init__(
        self, table: RecordTable, in_flight: int, on_done: OnWrite | None, *, raise_errors: bool
    ) -> None:
        self.outstanding = 0
        self._failures = BatchFailures(raise_errors=raise_errors)
        self._table = table
        self._in_flight = in_flight
        self._on_done = on_done
        self._outstanding_bytes = 0
        self._responses: SimpleQueue[tuple[PendingWrite, BaseException | None]] = SimpleQueue()

    def put(
        self,
        key: str | bytes,
        value: bytes | str,
        *,
        joins: bool = False,
        on_done: OnWrite | None = None,
        **options: Unpack[PutOptions],
    ) -> PendingWrite:
        check_options(PUT, options)
        return self._submit(key_bytes(key), value_bytes(value), options, joins, on_done)

    def delete(
        self,
        key: str | bytes,
        *,
        joins: bool = False,
        on_done: OnWrite | None = None,
        **options: Unpack[WriteOptions],
    ) -> PendingWrite:
        check_options(DELETE, options)
        return self._submit(key_bytes(key), None, options, joins, on_done)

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

    def _submit(
        self,
        key: bytes,
        value: bytes | None,
        options: AnyOptions,
        joins: bool,
        on_done: OnWrite | None,
    ) -> PendingWrite:
        if joins:
            raise unsupported(Capability.SIBLINGS)
        if has_condition(options):
            raise UnsupportedError(
                "Cassandra does not support conditional writes in a batch",
                hint="call `put` or `delete` on the client instead",
            )
        pending = PendingWrite(key, len(key) + len(value or b""), on_done or self._on_done)
        while self.outstanding >= self._in_flight or (
            self.outstanding and self._outstanding_bytes + pending.size > IN_FLIGHT_BYTES_MAX
        ):
            self._finish_one()
        future = Write(self._table, key, value, options).send()
        self.outstanding += 1
        self._outstanding_bytes += pending.size
        future.add_done_callback(lambda done: self._responses.put((pending, done.exception())))
        return pending

    def _finish_one(self) -> None:
        self._table.connection.owner.check()
        pending, error = self._responses.get()
        assert error is None or isinstance(error, StoreError)
        pending.done, pending.failure = True, error
        self.outstanding -= 1
        self._outstanding_bytes -= pending.size
        if error is not None:
            self._failures.add(pending, has_callback=pending.on_done is not None)
        if pending.on_done is not None:
            pending.on_done(pending)
