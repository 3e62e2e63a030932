"""Following each record's write until its outcome can be counted.

With a `Backpressure`, a record that fails is not counted at once. The writer finishes the writes in
flight, and repeats the whole record if overload explains the failure. Its caller must not
start a record while another one for the key is `unfinished`, or a retry could replace it.

A retry replaces only the attempts that a read can find. If the read may have missed one, the record
is still written again, but is counted as indeterminate.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from kvctl.client import Batch, Pending
from kvctl.errors import ClusterUnreachableError
from kvctl.transfer.writes.backpressure import BACKPRESSURE_ERRORS, Backpressure, backlog_error
from kvctl.transfer.writes.load_tally import LoadTally
from kvctl.transfer.writes.outage import OutageDetector, StalledError
from kvctl.transfer.writes.record_writes import RecordWrite
from kvctl.transfer.writes.unknown_attempt import AttemptFinder, UnknownAttempt
from kvctl_node.advice import Advice
from kvctl_node.errors import IndeterminateError, StoreError

if TYPE_CHECKING:
    from kvctl.client.batch_protocols import BatchRequest, WriteBatch
    from kvctl.client.request import PendingGet

_TOO_FEW_REPLICAS = "the record is stored on fewer replicas than the write quorum"
_UNSEEN = (
    "the record was stored, but a node that was not read may hold an earlier attempt, which "
    "would become a sibling"
)
_UNSEEN_HINT = Advice("when all nodes are up, run {}, then repeat this command", ("repair",))


class RecordWriter:
    """The writes of one batch, each of which ends as a count in the tally."""

    def __init__(
        self,
        batch: WriteBatch,
        tally: LoadTally,
        outage: OutageDetector,
        backpressure: Backpressure | None,
        is_interrupted: Callable[[], bool],
    ) -> None:
        self.batch = batch
        self.outage = outage
        self.is_interrupted = is_interrupted
        self.unfinished: dict[str, RecordWrite] = {}
        """The writes that have been started and may have to be repeated."""
        self.failures: dict[str, StoreError] = {}
        """The errors of the unfinished writes that have failed. See `resolve_failures`."""
        self._tally = tally
        self._backpressure = backpressure
        if backpressure is not None:
            backpressure.pace(batch)

    def start(self, write: RecordWrite) -> None:
        """Submit a record's first attempt. HOT PATH."""
        if self._backpressure is not None:
            self.unfinished[write.key] = write
        try:
            write.send(self.batch, partial(self._on_done, write))
        except StoreError as error:
            self._fail(write, error)

    def resolve_failures(self) -> None:
        """Finish the writes in flight, then repeat or reject the records that have failed."""
        if self._backpressure is None:
            return
        remaining = self._backpressure.repeat(
            self._await_failures(), self._repeat, should_stop=self.is_interrupted
        )
        for key, error in remaining.items():
            self.reject(self.unfinished.pop(key).number, key, error)
        if remaining:
            self.outage.check()

    def reject(self, number: int, key: str, error: StoreError) -> None:
        """Count a record that has failed and will not be repeated."""
        if isinstance(error, ClusterUnreachableError):
            self.outage.error = self.outage.error or error
        self._tally.count_failed(number, key, error)

    def _await_failures(self) -> dict[str, StoreError]:
        self.batch.wait()
        failures, self.failures = self.failures, {}
        return failures

    def _repeat(self, keys: Sequence[str]) -> dict[str, StoreError]:
        """Store unfinished records again, and return the errors of those that failed."""
        assert self._backpressure is not None
        finder = self._backpressure.attempt_finder()

        def needs_read_quorum(key: str) -> bool:
            return self.unfinished[key].reads_first or not finder.is_sloppy

        for key, read in finder.read_replicas(keys, needs_read_quorum).items():
            write = self.unfinished[key]
            write.restart()
            try:
                if read.error is None or write.unknown_attempts or needs_read_quorum(key):
                    self._send_again(write, read, finder)
                else:  # Fallback nodes accept a put, even if no primary replica can be read.
                    write.send(self.batch, partial(self._on_done, write))
            except StoreError as error:
                self._fail(write, error)
        return self._await_failures()

    def _send_again(self, write: RecordWrite, read: PendingGet, finder: AttemptFinder) -> None:
        assert isinstance(self.batch, Batch)
        current = read.result()
        for attempt in write.unknown_attempts:
            attempt.on_read(current)
        write.may_leave_sibling = not read.is_linearizable and any(
            finder.may_have_missed(current, attempt) for attempt in write.unknown_attempts
        )
        if write.can_keep(current) and (options := finder.confirming_read(current)):
            self.batch.get(write.key, on_done=partial(self._on_confirming_read, write), **options)
        else:
            write.send_again(self.batch, read, partial(self._on_done, write))

    def _on_confirming_read(self, write: RecordWrite, read: Pending) -> None:
        if read.error is None and write.can_keep(read.result()):
            self._succeed(write)
        else:
            self._fail(write, read.error or IndeterminateError(_TOO_FEW_REPLICAS))

    def _on_done(self, write: RecordWrite, request: BatchRequest) -> None:
        """Handle the outcome of one of a record's requests. HOT PATH."""
        error, outage = request.error, self.outage
        if error is None:
            outage.consecutive_failures = 0
            write.acknowledged += 1
            if (error := backlog_error(request)) is not None:
                assert isinstance(request, Pending)
                write.unknown_attempts += (UnknownAttempt(request),)
                self._fail(write, error)
            elif write.acknowledged == write.requests and not write.failed:
                self._succeed(write)
            return
        if isinstance(error, IndeterminateError) and isinstance(request, Pending):
            write.unknown_attempts += (UnknownAttempt(request),)
        outage.on_failure(error)
        is_stalled = outage.is_stalled(request)
        if self._backpressure is None:
            outage.check(is_stalled=is_stalled)
        if write.acknowledged and not isinstance(error, ClusterUnreachableError):
            error = IndeterminateError(
                f"stored only {write.acknowledged} of the record's {write.requests} siblings: "
                f"{error.message}",
                hint=Advice.join(
                    "load the record again to store all of its siblings", error.advice
                ),
            )
        self._fail(write, error)
        if is_stalled:
            raise StalledError

    def _succeed(self, write: RecordWrite) -> None:
        self.unfinished.pop(write.key, None)
        if write.may_leave_sibling:
            self.reject(write.number, write.key, IndeterminateError(_UNSEEN, hint=_UNSEEN_HINT))
        else:
            self._tally.count_loaded(write.key, is_converted=write.converts)

    def _fail(self, write: RecordWrite, error: StoreError) -> None:
        """Reject a record, or leave it to `resolve_failures` if it may have to be repeated."""
        if write.failed:
            return  # Only the first error of an attempt counts.
        write.failed = True
        may_repeat = write.is_repeated or isinstance(error, BACKPRESSURE_ERRORS)
        if may_repeat and self._backpressure is not None:
            self.failures[write.key] = error
        else:
            self.unfinished.pop(write.key, None)
            self.reject(write.number, write.key, error)
