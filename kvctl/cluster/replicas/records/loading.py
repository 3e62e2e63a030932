"""Records on their way into a store, and what becomes of them."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, ClassVar

from kvctl.cluster.replicas.records.record_lines import LINE_BYTES_MAX, LoadedRecord, parse_record
from kvctl.errors import ClusterUnreachableError
from kvctl.output.text.counts import counted
from kvctl.output.text.durations import format_duration
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError

if TYPE_CHECKING:
    from kvctl.client import Batch, Client, GetResult, Pending
    from kvctl.cluster.replicas.records.read_ahead import Line

DOUBTS_MORE = 10
"""So many writes in doubt, more than can be under way at once, end a load: the nodes are silent."""
REFUSALS_NAMED_MAX = 20
"""Further refusals are only counted: a million wrong lines usually have one cause."""

OnRefusal = Callable[[int, str, StoreError], None]
"""Told the number of a line, its key if that is known, and why it was not stored."""


class Fate:
    """The progress of one record, whose versions are stored in order until one fails."""

    def __init__(self, versions: int) -> None:
        self.versions = versions
        self.stored = 0
        self.failed = False


class Loader:
    """Submits records to a batch and counts what became of them."""

    silent: ClassVar[tuple[type[StoreError], ...]] = (IndeterminateError,)
    """Errors of which a long row means that the store is gone."""
    silent_hint = "check `kvctl status` and `kvctl faults` for the cause"

    def __init__(self, on_refusal: OnRefusal, *, in_flight: int, w: int | None = None) -> None:
        self.in_flight = in_flight
        """Requests under way at once."""
        self.loaded = 0
        """Records of which every version was acknowledged."""
        self.refused = 0
        self.indeterminate = 0
        self.differing = 0
        """Keys that the store has otherwise than they were sent, if that was looked at."""
        self.unreachable: ClusterUnreachableError | None = None
        """Why going on is of no use."""
        self.ignored: set[str] = set()
        """Unknown fields of records."""
        self.seconds = 0.0
        """How long it took to send the records."""
        self._on_refusal = on_refusal
        self._w = w
        self._doubts = 0
        """Writes in a row that ended with one of `silent`."""
        self._named = 0
        self._silences: set[str] = set()
        """Messages about writes without an answer, each printed once."""

    def load(self, client: Client, lines: Iterable[Line], on_line: Callable[[int], None]) -> None:
        """Store the records; `on_line` is told the size of each.

        Raises `ClusterUnreachableError` if no node answered any more, or `IndeterminateError` if
        records may have been stored then.
        """
        began_s = time.monotonic()
        try:
            with client.batch(self.in_flight, ordered=True) as batch:
                for number, line in lines:
                    self.load_line(batch, number, line)
                    on_line(len(line or b""))
                    if self.unreachable is not None:
                        break  # going on is no use; what is under way gets its answer, or none
        finally:
            self.seconds = time.monotonic() - began_s
        if self.unreachable is not None:
            raise self._cut_short(self.unreachable)
        self.finish(client)

    def load_line(self, batch: Batch, number: int, line: bytes | None) -> None:
        """Submit one line (None: it was too long); blocks while too much is in flight."""
        try:
            if line is None:
                raise InvalidRequestError(f"the line is longer than {LINE_BYTES_MAX} bytes")
            record = parse_record(line, self.ignored)
        except InvalidRequestError as error:
            self.refuse(number, getattr(error, "key", ""), error)
            return
        self.submit(batch, number, record)

    def finish(self, client: Client) -> None:
        """Called when all are sent and answered."""

    def submit(self, batch: Batch, number: int, record: LoadedRecord) -> None:
        """Send its versions."""
        key, versions = record
        fate = Fate(len(versions))
        on_done = partial(self.on_done, number, key, fate)
        try:
            if len(versions) > 1:  # the first supersedes what is there, so all have to be good
                for value in versions:
                    batch.check(key, value)
                batch.check_siblings(versions)
            for place, value in enumerate(versions):
                if fate.failed:
                    return  # while the others waited for room
                joins = place > 0
                if value is None:
                    batch.delete(key, blind=joins, joins=joins, w=self._w, on_done=on_done)
                else:
                    batch.put(key, value, blind=joins, joins=joins, w=self._w, on_done=on_done)
        except InvalidRequestError as error:  # over a limit: nothing was sent
            fate.failed = True
            self.refuse(number, key, error)

    def on_done(self, number: int, key: str, fate: Fate, pending: Pending) -> None:
        """A version has its answer, or none."""
        error = pending.error
        self._doubts = self._doubts + 1 if isinstance(error, self.silent) else 0
        if self._doubts > self.in_flight + DOUBTS_MORE and self.unreachable is None:
            self.unreachable = ClusterUnreachableError(
                "the store has stopped acknowledging writes", hint=self.silent_hint
            )
        if error is None:
            fate.stored += 1
            self.loaded += fate.stored == fate.versions
        elif not fate.failed:
            fate.failed = True
            if fate.stored and not isinstance(error, ClusterUnreachableError):
                error = IndeterminateError(
                    f"stored only {fate.stored} of the record's {fate.versions} siblings: "
                    f"{error.message}",
                    hint=_joined("load the record again to store all of its siblings", error.hint),
                )
            self.refuse(number, key, error)

    def refuse(self, number: int, key: str, error: StoreError) -> None:
        """Count and name a record that was not stored, or may not have been."""
        if isinstance(error, IndeterminateError):
            self.indeterminate += 1
            if error.message in self._silences:
                return
            self._silences.add(error.message)
        else:
            self.refused += 1
        if isinstance(error, ClusterUnreachableError):
            self.unreachable = self.unreachable or error  # said once, at the end
            return
        if self._named < REFUSALS_NAMED_MAX:
            self._named += 1
            self._on_refusal(number, key, error)

    def _cut_short(self, unreachable: ClusterUnreachableError) -> StoreError:
        """The error at the end, when no node answered any more."""
        if not self.indeterminate:
            return unreachable
        return IndeterminateError(
            f"{unreachable.message.rstrip('.')}; "
            f"{counted(self.indeterminate, 'record')} may or may not have been stored",
            hint=_joined("repeat the load when the nodes are reachable", unreachable.hint),
        )

    def counts(self) -> dict[str, int]:
        return {"loaded": self.loaded, "refused": self.refused, "indeterminate": self.indeterminate}

    def summary(self) -> str:
        """The same as a sentence."""
        records = "1 record" if self.loaded == 1 else f"{self.loaded} records"
        parts = [f"{records} loaded in {format_duration(max(self.seconds, 0.001))}"]
        if self.refused:
            parts.append(f"{self.refused} rejected")
        if self.indeterminate:
            parts.append(f"{self.indeterminate} may or may not have been stored (load them again)")
        unnamed = self.refused + self.indeterminate - self._named
        summary = ", ".join(parts)
        if unnamed > 0 and self._named == REFUSALS_NAMED_MAX:
            return f"{summary}; {counted(unnamed, 'error')} not shown"
        return summary


def _joined(hint: str, other: str) -> str:
    """Append a second hint, which may be empty."""
    return f"{hint}; {other}" if other else hint


def delete_found(client: Client, found: Iterable[GetResult], *, w: int | None = None) -> int:
    """Delete the versions that a scan found; of how many keys. Raises the first failure.

    A scan asks all nodes. A delete by key asks a read quorum, which may not have them yet.
    """
    contexts = {one.key: one.context for one in found}
    with client.batch() as batch:
        deletes = [batch.delete(key, context=context, w=w) for key, context in contexts.items()]
    for one in deletes:
        one.answered()
    return len(deletes)
