"""Bulk loading: reading records until the input ends, the user interrupts or the store fails.

Loader ─▶ RecordQueue ─▶ RecordWriter ─▶ LoadTally
reads     orders         sends and       counts
                         repeats
"""

import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from kvctl.errors import ClusterUnreachableError
from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord
from kvctl.transfer.writes.backpressure import Backpressure
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.outage import OutageDetector, StalledError
from kvctl.transfer.writes.record_queue import RecordQueue
from kvctl.transfer.writes.record_writer import RecordWriter
from kvctl.transfer.writes.store_clock import StoreClock
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError, StoreError

if TYPE_CHECKING:
    from kvctl.client.batch_protocols import BatchClient


class _StopReadingError(Exception):
    """Raised to unwind a reader that is waiting for input when the load has to stop."""


class Loader:
    """One load. Subclasses can override the hooks `submit`, `flush` and `finish`."""

    def __init__(
        self,
        tally: LoadTally,
        *,
        in_flight: int,
        w: Quorum | None = None,
        backpressure: Backpressure | None = None,
        outage: OutageDetector | None = None,
    ) -> None:
        self.tally = tally
        self.in_flight = in_flight
        """The maximum number of requests in flight."""
        self.backpressure = backpressure
        self._w = w
        self._outage = outage or OutageDetector(in_flight)
        self._queue: RecordQueue | None = None
        """The current queue, or None if no records are being sent."""
        self._is_interrupted = False

    def load(
        self, client: BatchClient, entries: Iterable[InputEntry], on_entry: Callable[[int], None]
    ) -> None:
        """Store the records, and call `on_entry` with the size of each.

        If the nodes stop responding, raise `ClusterUnreachableError`, or `IndeterminateError` if
        some records may already have been stored. Raise `KeyboardInterrupt` after a call to
        `interrupt`, and `InvalidRequestError` if the input becomes unreadable. The tally is
        accurate in every case.
        """
        began_s, tally, outage = time.monotonic(), self.tally, self._outage
        taken, unreadable, clock = 0, None, StoreClock(client)
        is_linearizable = getattr(client, "is_linearizable", lambda key: False)
        try:
            with (
                suppress(StalledError),
                client.batch(self.in_flight, ordered=True, raise_errors=False) as batch,
                suppress(_StopReadingError),
            ):
                writer = RecordWriter(
                    batch, tally, outage, self.backpressure, lambda: self._is_interrupted
                )
                queue = self._queue = RecordQueue(writer, self.in_flight, self._w, is_linearizable)
                try:
                    for line, size, record in entries:
                        if self._is_interrupted:
                            break
                        taken += 1
                        if not isinstance(record, LoadedRecord):
                            tally.count_failed(line, getattr(record, "key", ""), record)
                        elif record.expires_ms:
                            self._submit_unexpired(queue, line, record, clock)
                        else:
                            self.submit(queue, line, record)
                        if writer.failures:
                            writer.resolve_failures()
                        on_entry(size)
                        if outage.error is not None:
                            break
                except InvalidRequestError as error:
                    unreadable = error  # Raise it after the writes in flight have finished.
                queue.drain()
        finally:
            self._queue = None
            tally.close(taken, time.monotonic() - began_s)
        if self._is_interrupted:
            raise KeyboardInterrupt
        outage.raise_if_detected(tally.indeterminate)
        if unreadable is not None:
            raise unreadable
        self.finish()

    def _submit_unexpired(
        self, queue: RecordQueue, number: int, record: LoadedRecord, clock: StoreClock
    ) -> None:
        """Submit the versions that have not expired, or stop the load if the time is unknown."""
        try:
            live = record.without_expired(clock.now_ms())
        except StoreError as error:
            message = f"cannot read the cluster time: {error.message}"
            self._outage.error = ClusterUnreachableError(message, hint=error.advice)
            self.tally.count_failed(number, record.key, self._outage.error)
            return
        if live is None:
            self.tally.expired += 1
        else:
            self.submit(queue, number, live)

    def interrupt(self) -> bool:
        """Ask `load` to stop once the writes in flight have finished. Safe in a signal handler.

        Return False if `load` is not sending records or has already been asked.
        """
        if self._queue is None or self._is_interrupted:
            return False
        self._is_interrupted = True
        return True

    def on_idle(self) -> None:
        """Finish the queued writes. The reader calls this while it waits for input."""
        if self._queue is not None:
            self.flush(self._queue)
        if self._is_interrupted or self._outage.error is not None:
            raise _StopReadingError

    def submit(self, queue: RecordQueue, number: int, record: LoadedRecord) -> None:
        """Start to store the record on line `number`."""
        queue.add(number, record)

    def flush(self, queue: RecordQueue) -> None:
        """Store the records that have been read so far."""
        queue.drain()
        queue.writer.batch.wait()

    def finish(self) -> None:
        """Run after every write has completed."""
