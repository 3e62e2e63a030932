"""Ordering a load's records, so that the last record for each key wins.

A record is held back while an earlier one for its key may still be repeated. A counter or a set
first waits for a read of its key, together with others. Both kinds of waiting are bounded by the
in-flight limit and by `BYTES_MAX`.
"""

from collections import deque
from collections.abc import Callable

from kvctl.client import Batch
from kvctl.transfer.formats.reader_types import LoadedRecord
from kvctl.transfer.writes.record_writer import RecordWriter
from kvctl.transfer.writes.record_writes import TypedWrite, ValueWrite
from kvctl.transfer.writes.token_sort import BYTES_MAX
from kvctl.transfer.writes.typed_records import check_fits_linearizable, unsupported_type
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import InvalidRequestError, UnavailableError

_NOT_SENT = "the load was interrupted before the record was sent"


class RecordQueue:
    """The records that have been read but not yet passed to the writer."""

    def __init__(
        self,
        writer: RecordWriter,
        in_flight: int,
        w: Quorum | None,
        is_linearizable: Callable[[str], bool],
    ) -> None:
        self.writer = writer
        self._in_flight = in_flight
        self._w = w
        self._is_linearizable = is_linearizable
        self._typed: dict[str, TypedWrite] = {}
        """The counters and sets whose keys are being read."""
        self._typed_bytes = 0
        self._held: dict[str, deque[tuple[int, LoadedRecord]]] = {}
        """The records that follow an unfinished record of their key, with their line numbers."""
        self._held_records = self._held_bytes = 0

    def add(self, number: int, record: LoadedRecord) -> None:
        """Start to store the record on line `number`, or hold it back. HOT PATH."""
        key = record.key
        if key in self._typed:
            self._start_typed()
        if key not in self.writer.unfinished and key not in self._held:
            self._start(number, record)
            return
        self._held.setdefault(key, deque()).append((number, record))
        self._held_records += 1
        self._held_bytes += _value_bytes(record)
        if self._held_records >= self._in_flight or self._held_bytes > BYTES_MAX:
            self.drain()

    def drain(self) -> None:
        """Submit every record that is waiting, and finish those that may have to be repeated."""
        writer, outage = self.writer, self.writer.outage
        while self._typed or writer.unfinished or self._held:
            self._start_typed()
            writer.resolve_failures()
            is_ending = writer.is_interrupted() or outage.error is not None
            for key, records in list(self._held.items()):
                number, record = records.popleft()
                if is_ending and outage.consecutive_failures:  # Each would time out in turn.
                    writer.reject(number, key, outage.error or UnavailableError(_NOT_SENT))
                else:
                    self._start(number, record)
                if not records:
                    del self._held[key]
        self._held_records = self._held_bytes = 0

    def _start(self, number: int, record: LoadedRecord) -> None:
        _, versions, _, types = record
        if not ((types or len(versions) > 1) and self._divert(number, record)):
            self.writer.start(ValueWrite(number, record, self._w))

    def _divert(self, number: int, record: LoadedRecord) -> bool:
        """Reject a record, or start to load it as a counter or a set. Return False if neither."""
        batch = self.writer.batch
        try:
            if self._is_linearizable(record.key):
                check_fits_linearizable(record)
                return False
            if not record.types:
                return False
            if not isinstance(batch, Batch):
                raise unsupported_type(record)
            read = batch.get(record.key)
        except InvalidRequestError as error:
            self.writer.reject(number, record.key, error)
            return True
        self._typed[record.key] = TypedWrite(number, record, self._w, read)
        self._typed_bytes += _value_bytes(record)
        if len(self._typed) >= self._in_flight or self._typed_bytes > BYTES_MAX:
            self._start_typed()
        return True

    def _start_typed(self) -> None:
        """Wait for the reads of the counters and sets, and submit the writes that replace them."""
        if not self._typed:
            return
        self.writer.batch.wait()
        waiting, self._typed, self._typed_bytes = self._typed, {}, 0
        for write in waiting.values():
            self.writer.start(write)


def _value_bytes(record: LoadedRecord) -> int:
    return sum(len(value or b"") for value in record.versions)
