"""The requests that store each kind of record, at the first attempt and when it is repeated."""

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING

from kvctl.client import Batch, GetResult
from kvctl.transfer.formats.reader_types import LoadedRecord, with_new_dots
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import IndeterminateError, StoreError

if TYPE_CHECKING:
    from kvctl.client.batch_protocols import OnWrite, WriteBatch
    from kvctl.client.request import PendingGet
    from kvctl.transfer.writes.unknown_attempt import UnknownAttempt

ROOM_POLL_S = 0.001
"""How often a sibling checks for room. It is sent only if the one before it has not failed."""


class RecordWrite(ABC):
    """The write of one record, whose requests are applied in order until one fails."""

    number: int
    """The record's line number."""
    key: str
    requests = 1
    """The number of requests that store the record."""
    converts = False
    """Whether the record is a counter that becomes an integer in a linearizable key."""
    reads_first = True
    """Whether the first attempt follows a get, and so needs a read quorum even in sloppy mode."""
    acknowledged = 0
    """The number of requests of the current attempt that have succeeded."""
    failed = False
    """Whether the current attempt has failed."""
    is_repeated = False
    unknown_attempts: tuple[UnknownAttempt, ...] = ()
    """The requests whose outcome is unknown."""
    may_leave_sibling = False
    """Whether the current attempt may not replace one of those requests."""

    @abstractmethod
    def send(self, batch: WriteBatch, on_done: OnWrite) -> None:
        """Submit the first attempt. Raise `StoreError` if a request cannot be submitted."""

    @abstractmethod
    def send_again(self, batch: Batch, read: PendingGet, on_done: OnWrite) -> None:
        """Submit an attempt that replaces what `read` found. Raise `StoreError` as `send` does."""

    def can_keep(self, current: GetResult) -> bool:
        """Return whether to keep what an earlier attempt has stored, instead of replacing it."""
        return False

    def restart(self) -> None:
        """Prepare to store the whole record again."""
        self.acknowledged, self.failed, self.is_repeated = 0, False, True


class ValueWrite(RecordWrite):
    """A put or a delete for each version of a record."""

    reads_first = False

    def __init__(self, number: int, record: LoadedRecord, w: Quorum | None) -> None:
        self.number = number
        self.key, versions, _, types = record
        self.requests = len(versions)
        self.converts = bool(types)
        self._record = record
        self._w = w

    def send(self, batch: WriteBatch, on_done: OnWrite, context: str | None = None) -> None:
        """Submit the versions. The first replaces `context`, or else the stored value."""
        key, versions, w = self.key, self._record.versions, self._w
        if len(versions) > 1:  # The first write replaces the stored value, so validate all.
            for value in versions:
                batch.check(key, value)
            batch.check_siblings(versions)
        joins = False
        try:
            for value, expires_ms in self._record.with_expiry():
                while joins and isinstance(batch, Batch) and batch.room <= 0:
                    batch.wait(ROOM_POLL_S)
                if self.failed:
                    return  # An earlier version failed while this one waited for room.
                if value is None:
                    batch.delete(
                        key, context=context, blind=joins, joins=joins, w=w, on_done=on_done
                    )
                else:
                    batch.put(
                        key,
                        value,
                        context=context,
                        blind=joins,
                        joins=joins,
                        w=w,
                        on_done=on_done,
                        expires_ms=expires_ms,
                    )
                joins, context = True, None
        except StoreError as error:  # For example, the cluster does not support expiry yet.
            if not joins:
                raise
            raise IndeterminateError(
                f"may have stored only some of the record's siblings: {error.message}",
                hint=error.advice,
            ) from error

    def send_again(self, batch: Batch, read: PendingGet, on_done: OnWrite) -> None:
        context = read.result().context
        # A context would make the write of a linearizable key conditional.
        self.send(batch, on_done, None if read.is_linearizable else context)


class TypedWrite(RecordWrite):
    """A restore request that replaces what `read` found with a counter or a set."""

    def __init__(
        self, number: int, record: LoadedRecord, w: Quorum | None, read: PendingGet
    ) -> None:
        self.number = number
        self.key = record.key
        self._record = record
        self._w = w
        self._read = read

    def send(self, batch: WriteBatch, on_done: OnWrite) -> None:
        assert isinstance(batch, Batch)
        self.send_again(batch, self._read, on_done)

    def send_again(self, batch: Batch, read: PendingGet, on_done: OnWrite) -> None:
        kept, context = with_new_dots(self._record), read.result().context
        batch.restore(self.key, kept, context=context, w=self._w, on_done=on_done)
