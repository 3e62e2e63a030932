"""Bulk loading of records into a store, with a count of each outcome.

With a `Backpressure`, a record that fails is not counted at once. The loader finishes the writes in
flight, and repeats the whole record if a flush backlog explains the failure. Only one record per
key is then unfinished at a time, so that a repetition never replaces a later record.
"""

from __future__ import annotations

import re
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, ClassVar

from kvctl.client import Batch
from kvctl.errors import ClusterUnreachableError
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize
from kvctl.text.problem_summary import ProblemSummary
from kvctl.transfer.backpressure import BACKPRESSURE_ERRORS, Backpressure
from kvctl.transfer.reader_types import InputEntry, LoadedRecord, quote_text
from kvctl.transfer.repeated_keys import RepeatedKeys
from kvctl.transfer.token_sort import BYTES_MAX
from kvctl.transfer.typed_records import check_fits_linearizable, unsupported_type, with_new_dots
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError

if TYPE_CHECKING:
    from kvctl.client import GetResult
    from kvctl.client.batch_protocols import BatchClient, BatchRequest, WriteBatch
    from kvctl.client.request import PendingGet

FAILURE_MARGIN = 10
"""How far consecutive unanswered writes may exceed the in-flight limit before a load aborts."""
REPORTED_REJECTIONS_MAX = 20
"""The maximum number of `on_rejection` calls. `Loader.problems` still counts every failure."""
ROOM_POLL_S = 0.001
"""How often a sibling checks for room. It is sent only if the one before it has not failed."""
_NOT_SENT = "the load was interrupted before the record was sent"
_DETAILS = re.compile(r"""(?<!\w)['"].*['"]|0x[0-9a-f]+|\d+""")
"""The parts of a message that vary between failures with the same cause."""

OnRejection = Callable[[int, str, StoreError], None]
"""A callback that receives a failed record's line number, its key if known, and the error."""


class _StopReadingError(Exception):
    """Raised to unwind a reader that is waiting for input when the load has to stop."""


class _StalledError(Exception):
    """Raised to leave a batch without waiting for the writes that it has queued."""


class RecordProgress:
    """The progress of one record, whose versions are stored in order until one fails."""

    def __init__(
        self, number: int, record: LoadedRecord, versions: int, *, converts: bool = False
    ) -> None:
        self.number = number
        """The record's line number."""
        self.record = record
        self.versions = versions
        """The number of writes that store the record."""
        self.converts = converts
        """Whether the record is a counter that becomes an integer in a linearizable key."""
        self.stored = 0
        self.failed = False
        self.is_repeated = False

    def restart(self) -> None:
        """Prepare to store the whole record again."""
        self.stored, self.failed, self.is_repeated = 0, False, True


class Loader:
    """A bulk writer that submits records to a batch and counts their outcomes."""

    outage_errors: ClassVar[tuple[type[StoreError], ...]] = (IndeterminateError,)
    """The errors that indicate an outage if many occur consecutively."""
    outage_hint = "check `kvctl status` and `kvctl faults` for the cause"

    def __init__(
        self,
        on_rejection: OnRejection,
        *,
        in_flight: int,
        w: Quorum | None = None,
        backpressure: Backpressure | None = None,
    ) -> None:
        self.in_flight = in_flight
        """The maximum number of requests in flight."""
        self.loaded = 0
        """The number of records whose versions were all acknowledged."""
        self.rejected = 0
        self.indeterminate = 0
        self.expired = 0
        """The number of records that were skipped because all of their values had expired."""
        self.converted = 0
        """The number of loaded counters that became integers in linearizable keys."""
        self.replaced: int | None = None
        """The number of loaded records that overwrote an earlier record of the same input."""
        self.repeated_keys = RepeatedKeys()
        self.mismatched = 0
        """The number of keys for which verification read back a different value."""
        self.unreachable: ClusterUnreachableError | None = None
        """The error that aborts the load, once the store has become unreachable."""
        self.problems = ProblemSummary()
        self.hints: dict[str, None] = {}
        """The distinct hints for `problems`, in order."""
        self.seconds = 0.0
        """The time spent sending the records."""
        self._on_rejection = on_rejection
        self._w = w
        self._consecutive_failures = 0
        """The number of consecutive writes that failed with one of `outage_errors`."""
        self._reported = 0
        self._batch: WriteBatch | None = None
        """The current batch, or None if no records are being sent."""
        self._is_linearizable: Callable[[str], bool] = lambda key: False
        self._typed: dict[str, tuple[int, LoadedRecord, PendingGet]] = {}
        """The counters and sets whose keys are being read, with their line numbers."""
        self._typed_bytes = 0
        self._backpressure = backpressure
        self._unfinished: dict[str, RecordProgress] = {}
        """The records that have been sent and may have to be repeated."""
        self._failures: dict[str, StoreError] = {}
        """The errors of the unfinished records that have failed."""
        self._held: dict[str, deque[tuple[int, LoadedRecord]]] = {}
        """The records that follow an unfinished record of their key, with their line numbers."""
        self._held_records = self._held_bytes = 0
        self._is_interrupted = False
        self._indeterminate_messages: set[str] = set()
        """The messages already reported for indeterminate writes, so that each appears once."""

    def load(
        self, client: BatchClient, entries: Iterable[InputEntry], on_entry: Callable[[int], None]
    ) -> None:
        """Store the records, and call `on_entry` with the size of each.

        If the nodes stop responding, raise `ClusterUnreachableError`, or `IndeterminateError` if
        some records may already have been stored. Raise `KeyboardInterrupt` after a call to
        `interrupt`, and `InvalidRequestError` if the input becomes unreadable. The counts are
        accurate in every case.
        """
        began_s = time.monotonic()
        taken, unreadable = 0, None
        self._is_linearizable = getattr(client, "is_linearizable", self._is_linearizable)
        try:
            with (
                suppress(_StalledError),
                client.batch(self.in_flight, ordered=True) as batch,
                suppress(_StopReadingError),
            ):
                self._batch = batch
                try:
                    for line, size, record in entries:
                        if self._is_interrupted:
                            break
                        taken += 1
                        if not isinstance(record, LoadedRecord):
                            self.reject(line, getattr(record, "key", ""), record)
                        elif live := record.without_expired():
                            self.submit(batch, line, live)
                        else:
                            self.expired += 1
                        if self._failures:
                            self._resolve_failures(batch)
                        on_entry(size)
                        if self.unreachable is not None:
                            break
                except InvalidRequestError as error:
                    unreadable = error  # Raise it after the writes in flight have finished.
                self._drain(batch)
        finally:
            self._batch = None
            self.replaced = self.repeated_keys.finish()
            self.seconds = time.monotonic() - began_s
            # An exception abandons the writes in flight, so their outcome is unknown.
            self.indeterminate = taken - self.loaded - self.rejected - self.expired
        if self._is_interrupted:
            raise KeyboardInterrupt
        if self.unreachable is not None:
            raise self._abort_error(self.unreachable)
        if unreadable is not None:
            raise unreadable
        self.finish()

    def interrupt(self) -> bool:
        """Ask `load` to stop once the writes in flight have finished. Safe in a signal handler.

        Return False if `load` is not sending records or has already been asked.
        """
        if self._batch is None or self._is_interrupted:
            return False
        self._is_interrupted = True
        return True

    def on_idle(self) -> None:
        """Finish the queued writes. The reader calls this while it waits for input."""
        if self._batch is not None:
            self.flush(self._batch)
        if self._is_interrupted or self.unreachable is not None:
            raise _StopReadingError

    def flush(self, batch: WriteBatch) -> None:
        """Send the writes that `batch` has queued."""
        self._drain(batch)
        batch.wait()

    def _drain(self, batch: WriteBatch) -> None:
        """Submit every record that is waiting, and count those that may have to be repeated."""
        while self._typed or self._unfinished or self._held:
            self._submit_typed(batch)
            self._resolve_failures(batch)
            is_ending = self._is_interrupted or self.unreachable is not None
            for key, records in list(self._held.items()):
                number, record = records.popleft()
                if is_ending and self._consecutive_failures:  # Each would time out in turn.
                    self.reject(number, key, self.unreachable or UnavailableError(_NOT_SENT))
                else:
                    self._send(batch, number, record)
                if not records:
                    del self._held[key]
        self._held_records = self._held_bytes = 0

    def finish(self) -> None:
        """Run after every write has completed. Subclasses can override this hook."""

    def submit(self, batch: WriteBatch, number: int, record: LoadedRecord) -> None:
        """Start to store the record on line `number`."""
        key = record.key
        if key in self._typed:  # The last record for a key must win.
            self._submit_typed(batch)
        if key not in self._unfinished and key not in self._held:
            self._send(batch, number, record)
            return
        self._held.setdefault(key, deque()).append((number, record))
        self._held_records += 1
        self._held_bytes += _value_bytes(record)
        if self._held_records >= self.in_flight or self._held_bytes > BYTES_MAX:
            self._drain(batch)

    def _send(self, batch: WriteBatch, number: int, record: LoadedRecord) -> None:
        _, versions, _, types = record
        if not ((types or len(versions) > 1) and self._divert(batch, number, record)):
            progress = RecordProgress(number, record, len(versions), converts=bool(types))
            self._write_versions(batch, self._track(progress))

    def _track(self, progress: RecordProgress) -> RecordProgress:
        """Keep a record until it is counted, if it may have to be repeated."""
        if self._backpressure is not None:
            self._unfinished[progress.record.key] = progress
        return progress

    def _write_versions(
        self, batch: WriteBatch, progress: RecordProgress, context: str | None = None
    ) -> None:
        """Submit a write for each version. The first replaces `context`, or the stored value."""
        record = progress.record
        key, versions = record.key, record.versions
        on_done = partial(self.on_done, progress)
        joins = False
        try:
            if len(versions) > 1:  # The first write replaces the stored value, so validate all.
                for value in versions:
                    batch.check(key, value)
                batch.check_siblings(versions)
            for value, expires_ms in record.with_expiry():
                while joins and isinstance(batch, Batch) and batch.room <= 0:
                    batch.wait(ROOM_POLL_S)
                if progress.failed:
                    return  # An earlier version failed while this one waited for room.
                if value is None:
                    batch.delete(
                        key, context=context, blind=joins, joins=joins, w=self._w, on_done=on_done
                    )
                else:
                    batch.put(
                        key,
                        value,
                        context=context,
                        blind=joins,
                        joins=joins,
                        w=self._w,
                        on_done=on_done,
                        expires_ms=expires_ms,
                    )
                joins, context = True, None
        except (InvalidRequestError, UnavailableError) as error:
            # The record exceeds a limit, or the cluster does not support expiry yet.
            if not progress.failed:
                message = f"may have stored only some of the record's siblings: {error.message}"
                self._fail(
                    progress, IndeterminateError(message, hint=error.hint) if joins else error
                )

    def _divert(self, batch: WriteBatch, number: int, record: LoadedRecord) -> bool:
        """Reject a record, or start to load it as a counter or a set. Return False if neither."""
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
            self.reject(number, record.key, error)
            return True
        self._typed[record.key] = number, record, read
        self._typed_bytes += _value_bytes(record)
        if len(self._typed) >= self.in_flight or self._typed_bytes > BYTES_MAX:
            self._submit_typed(batch)
        return True

    def _submit_typed(self, batch: WriteBatch) -> None:
        """Wait for the reads of the counters and sets, and submit the writes that replace them."""
        if not self._typed:
            return
        assert isinstance(batch, Batch)
        batch.wait()
        waiting, self._typed, self._typed_bytes = self._typed, {}, 0
        for number, record, read in waiting.values():
            progress = self._track(RecordProgress(number, record, 1))
            try:
                self._write_typed(batch, progress, read.result())
            except StoreError as error:
                self._fail(progress, error)

    def _write_typed(self, batch: Batch, progress: RecordProgress, current: GetResult) -> None:
        record, on_done = progress.record, partial(self.on_done, progress)
        kept = with_new_dots(record)
        batch.restore(record.key, kept, context=current.context, w=self._w, on_done=on_done)

    def _resolve_failures(self, batch: WriteBatch) -> None:
        """Finish the writes in flight, then repeat or reject the records that have failed."""
        if self._backpressure is None:
            return
        batch.wait()
        failures, self._failures = self._failures, {}
        remaining = self._backpressure.repeat(
            failures, partial(self._repeat, batch), should_stop=lambda: self._is_interrupted
        )
        for key, error in remaining.items():
            self.reject(self._unfinished.pop(key).number, key, error)
        if remaining:
            self._check_for_outage()

    def _repeat(self, batch: WriteBatch, keys: Sequence[str]) -> dict[str, StoreError]:
        """Store unfinished records again, and return the errors of those that failed."""
        assert isinstance(batch, Batch) and self._backpressure is not None
        for key, read in self._backpressure.read_replicas(keys).items():
            progress = self._unfinished[key]
            progress.restart()
            try:
                self._write_again(batch, progress, read.result())
            except StoreError as error:
                self._fail(progress, error)
        batch.wait()
        failures, self._failures = self._failures, {}
        return failures

    def _write_again(self, batch: Batch, progress: RecordProgress, current: GetResult) -> None:
        """Submit the writes that replace `current`, which covers earlier attempts, by a record."""
        if self._is_linearizable(progress.record.key):
            self._write_versions(batch, progress)  # A context would make the write conditional.
        elif progress.record.types:
            self._write_typed(batch, progress, current)
        else:
            self._write_versions(batch, progress, current.context)

    def on_done(self, progress: RecordProgress, pending: BatchRequest) -> None:
        """Count the outcome of the write of one version."""
        error = pending.error
        if error is None:
            self._consecutive_failures = 0
            progress.stored += 1
            if progress.stored == progress.versions and not progress.failed:
                self._count_loaded(progress)
            return
        is_outage_error = isinstance(error, self.outage_errors)
        self._consecutive_failures = self._consecutive_failures + 1 if is_outage_error else 0
        is_stalled = self.is_stalled(pending, self._consecutive_failures)
        if self._backpressure is None:
            self._check_for_outage(is_stalled=is_stalled)
        if not progress.failed:
            if progress.stored and not isinstance(error, ClusterUnreachableError):
                error = IndeterminateError(
                    f"stored only {progress.stored} of the record's {progress.versions} siblings: "
                    f"{error.message}",
                    hint=_join_hints(
                        "load the record again to store all of its siblings", error.hint
                    ),
                )
            self._fail(progress, error)
        if is_stalled:
            raise _StalledError

    def _count_loaded(self, progress: RecordProgress) -> None:
        key = progress.record.key
        self.loaded += 1
        self.converted += progress.converts
        self.repeated_keys.add(key)
        self._unfinished.pop(key, None)

    def _fail(self, progress: RecordProgress, error: StoreError) -> None:
        """Reject a record, or leave it to `_resolve_failures` if it may have to be repeated."""
        key, progress.failed = progress.record.key, True
        may_repeat = progress.is_repeated or isinstance(error, BACKPRESSURE_ERRORS)
        if may_repeat and self._backpressure is not None:
            self._failures[key] = error
        else:
            self._unfinished.pop(key, None)
            self.reject(progress.number, key, error)

    def _check_for_outage(self, *, is_stalled: bool = False) -> None:
        is_outage = is_stalled or self._consecutive_failures > self.in_flight + FAILURE_MARGIN
        if is_outage and self.unreachable is None:
            self.unreachable = ClusterUnreachableError(
                "the store has stopped acknowledging writes", hint=self.outage_hint
            )

    def is_stalled(self, failed: BatchRequest, consecutive_failures: int) -> bool:
        """Return whether to abandon the queued writes. Subclasses can override this hook."""
        return False

    def reject(self, number: int, key: str, error: StoreError) -> None:
        """Count and report a record that was not stored, or may not have been."""
        if not isinstance(error, ClusterUnreachableError):
            message = f"{error.message} (at key {quote_text(key)})" if key else error.message
            is_new = self.problems.add(number, message, cause=_DETAILS.sub("", error.message))
            if is_new and error.hint:
                self.hints[error.hint] = None
        if isinstance(error, IndeterminateError):
            self.indeterminate += 1
            if error.message in self._indeterminate_messages:
                return
            self._indeterminate_messages.add(error.message)
        else:
            self.rejected += 1
        if isinstance(error, ClusterUnreachableError):
            self.unreachable = self.unreachable or error  # It is reported once, at the end.
            return
        if self._reported < REPORTED_REJECTIONS_MAX:
            self._reported += 1
            self._on_rejection(number, key, error)

    def _abort_error(self, unreachable: ClusterUnreachableError) -> StoreError:
        """Return the error to raise for a load that ended because the store became unreachable."""
        if not self.indeterminate:
            return unreachable
        return IndeterminateError(
            f"{unreachable.message.rstrip('.')}; "
            f"{pluralize(self.indeterminate, 'record')} may or may not have been stored",
            hint=_join_hints("repeat the load when the nodes are reachable", unreachable.hint),
        )

    def counts(self) -> dict[str, int]:
        return {
            "loaded": self.loaded,
            "refused": self.rejected,
            "indeterminate": self.indeterminate,
            "expired": self.expired,
        }

    def summary(self) -> str:
        """Return the counts and the duration as a status line."""
        records = "1 record" if self.loaded == 1 else f"{self.loaded} records"
        parts = [f"{records} loaded in {format_duration(max(self.seconds, 0.001))}"]
        if self.replaced:
            parts.append(f"{self.replaced} replaced an earlier record with the same key")
        if self.converted:
            counters = pluralize(self.converted, "counter")
            parts.append(f"{counters} converted to the integer value of a linearizable key")
        if self.expired:
            parts.append(f"{self.expired} expired (skipped)")
        if self.rejected:
            parts.append(f"{self.rejected} rejected")
        if self.indeterminate:
            parts.append(f"{self.indeterminate} may or may not have been stored (load them again)")
        return ", ".join(parts)


def _value_bytes(record: LoadedRecord) -> int:
    return sum(len(value or b"") for value in record.versions)


def _join_hints(hint: str, other: str) -> str:
    """Append a second hint, which may be empty."""
    return f"{hint}; {other}" if other else hint
