"""Bulk loading of records into a store, with a count of each outcome."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, ClassVar

from kvctl.client import Batch
from kvctl.errors import ClusterUnreachableError
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize
from kvctl.text.problem_summary import ProblemSummary
from kvctl.transfer.reader_types import InputEntry, LoadedRecord, quote_text
from kvctl.transfer.repeated_keys import RepeatedKeys
from kvctl.transfer.token_sort import BYTES_MAX
from kvctl.transfer.typed_records import check_fits_linearizable, unsupported_type, with_new_dots
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError

if TYPE_CHECKING:
    from kvctl.client import GetResult, KeyValueClient
    from kvctl.client.batch_protocols import BatchClient, BatchRequest, WriteBatch
    from kvctl.client.request import PendingGet

FAILURE_MARGIN = 10
"""How far consecutive unanswered writes may exceed the in-flight limit before a load aborts."""
REPORTED_REJECTIONS_MAX = 20
"""The maximum number of `on_rejection` calls. `Loader.problems` still counts every failure."""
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

    def __init__(self, versions: int, *, converts: bool = False) -> None:
        self.versions = versions
        self.converts = converts
        """Whether the record is a counter that becomes an integer in a linearizable key."""
        self.stored = 0
        self.failed = False


class Loader:
    """A bulk writer that submits records to a batch and counts their outcomes."""

    outage_errors: ClassVar[tuple[type[StoreError], ...]] = (IndeterminateError,)
    """The errors that indicate an outage if many occur consecutively."""
    outage_hint = "check `kvctl status` and `kvctl faults` for the cause"

    def __init__(
        self, on_rejection: OnRejection, *, in_flight: int, w: Quorum | None = None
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
                        on_entry(size)
                        if self.unreachable is not None:
                            break
                except InvalidRequestError as error:
                    unreadable = error  # Raise it after the writes in flight have finished.
                self._submit_typed(batch)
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
        self._submit_typed(batch)
        batch.wait()

    def finish(self) -> None:
        """Run after every write has completed. Subclasses can override this hook."""

    def submit(self, batch: WriteBatch, number: int, record: LoadedRecord) -> None:
        """Submit a write for each version of the record on line `number`."""
        key, versions, _, types = record
        if key in self._typed:  # The last record for a key must win.
            self._submit_typed(batch)
        if (types or len(versions) > 1) and self._divert(batch, number, record):
            return
        progress = RecordProgress(len(versions), converts=bool(types))
        on_done = partial(self.on_done, number, key, progress)
        joins = False
        try:
            if len(versions) > 1:  # The first write replaces the stored value, so validate all.
                for value in versions:
                    batch.check(key, value)
                batch.check_siblings(versions)
            for value, expires_ms in record.with_expiry():
                if progress.failed:
                    return  # An earlier version failed while this one waited for room.
                if value is None:
                    batch.delete(key, blind=joins, joins=joins, w=self._w, on_done=on_done)
                else:
                    batch.put(
                        key,
                        value,
                        blind=joins,
                        joins=joins,
                        w=self._w,
                        on_done=on_done,
                        expires_ms=expires_ms,
                    )
                joins = True
        except (InvalidRequestError, UnavailableError) as error:
            # The record exceeds a limit, or the cluster does not support expiry yet.
            if not progress.failed:
                progress.failed = True
                message = f"may have stored only some of the record's siblings: {error.message}"
                self.reject(
                    number, key, IndeterminateError(message, hint=error.hint) if joins else error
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
        self._typed_bytes += sum(len(value or b"") for value in record.versions)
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
        for key, (number, record, read) in waiting.items():
            on_done = partial(self.on_done, number, key, RecordProgress(1))
            try:
                context = read.result().context
                kept = with_new_dots(record)
                batch.restore(key, kept, context=context, w=self._w, on_done=on_done)
            except StoreError as error:
                self.reject(number, key, error)

    def on_done(
        self, number: int, key: str, progress: RecordProgress, pending: BatchRequest
    ) -> None:
        """Count the outcome of the write of one version."""
        error = pending.error
        self._consecutive_failures = (
            self._consecutive_failures + 1 if isinstance(error, self.outage_errors) else 0
        )
        is_stalled = error is not None and self.is_stalled(pending, self._consecutive_failures)
        is_outage = is_stalled or self._consecutive_failures > self.in_flight + FAILURE_MARGIN
        if is_outage and self.unreachable is None:
            self.unreachable = ClusterUnreachableError(
                "the store has stopped acknowledging writes", hint=self.outage_hint
            )
        if error is None:
            progress.stored += 1
            if progress.stored == progress.versions:
                self.loaded += 1
                self.converted += progress.converts
                self.repeated_keys.add(key)
        elif not progress.failed:
            progress.failed = True
            if progress.stored and not isinstance(error, ClusterUnreachableError):
                error = IndeterminateError(
                    f"stored only {progress.stored} of the record's {progress.versions} siblings: "
                    f"{error.message}",
                    hint=_join_hints(
                        "load the record again to store all of its siblings", error.hint
                    ),
                )
            self.reject(number, key, error)
        if is_stalled:
            raise _StalledError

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


def _join_hints(hint: str, other: str) -> str:
    """Append a second hint, which may be empty."""
    return f"{hint}; {other}" if other else hint


def delete_scanned(
    client: KeyValueClient, results: Iterable[GetResult], *, w: Quorum | None = None
) -> int:
    """Delete the versions that a scan returned, and return the number of keys.

    Each delete uses the scan's causal context, because a scan queries all nodes, whereas a plain
    delete reads from a quorum that may not have those versions yet. A linearizable key needs none,
    and a context would make its delete conditional. Raise the error of the first failed delete.
    """
    contexts = {result.key: None if result.revision else result.context for result in results}
    first_error: StoreError | None = None

    def on_done(delete: BatchRequest) -> None:
        nonlocal first_error
        first_error = first_error or delete.error

    with client.batch() as batch:
        for key, context in contexts.items():
            batch.delete(key, context=context, w=w, on_done=on_done)
    if first_error is not None:
        raise first_error
    return len(contexts)
