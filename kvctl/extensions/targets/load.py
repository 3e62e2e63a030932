"""Loading of records into an external store: Redis, etcd or Cassandra.

These stores hold one value per key, so a record with siblings is rejected unless the user supplies
a merge command. The error suggests how to resolve the siblings. A counter or a set is always
rejected. After the load, all records are read back and verified.
"""

from typing import TYPE_CHECKING

from kvctl.cli.commands.load_verify import LISTED_KEYS_MAX, LoadVerifier
from kvctl.cli.merge_command import run_merge_command
from kvctl.client.expiry import latest_expiry
from kvctl.client.results import encode_value
from kvctl.extensions.targets.base import encode_key
from kvctl.extensions.targets.client_adapter import THREADS_MAX, StorePending
from kvctl.schemas.data import DefinitionDocument
from kvctl.terminal.output import Table, escape_line
from kvctl.text.plural import pluralize
from kvctl.transfer.formats.reader_types import LoadedRecord, pack_expiry
from kvctl.transfer.writes.load_tally import LoadTally, OnRejection
from kvctl.transfer.writes.loader import Loader
from kvctl.transfer.writes.outage import OutageDetector
from kvctl.transfer.writes.record_queue import RecordQueue
from kvctl.transfer.writes.typed_records import unsupported_type
from kvctl_node.advice import Advice, Hint, command_arguments
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError

if TYPE_CHECKING:
    from kvctl.cli.context import Invocation
    from kvctl.client.batch_protocols import BatchRequest
    from kvctl.extensions.targets.client_adapter import StoreClient

STALL_S = 20.0
"""How long writes can go unanswered on every connection before a load abandons the queued ones."""


def ensure_schema(run: Invocation, client: StoreClient, *, dry_run: bool) -> None:
    """Print and run the statements that create any missing schema. A dry run only prints them."""
    target = client.target
    statements = [f"{statement};" for statement in target.missing_schema()]
    if not dry_run:
        for statement in statements:
            run.out.note(statement)
        target.create_schema()
        return
    rows = [(statement,) for statement in statements]
    run.out.result(DefinitionDocument(definition=statements), Table(("DEFINITION",), rows))
    if not statements:
        run.out.note("the target store needs no schema changes")


class _ExternalOutageDetector(OutageDetector):
    """An outage detector that also recognizes refused connections and a hung store."""

    symptoms = (IndeterminateError, UnavailableError)
    hint: Hint = "check that the target store is running and has free space"

    def on_failure(self, error: StoreError) -> None:
        super().on_failure(error)
        if error.hint and isinstance(error, self.symptoms):
            self.hint = error.advice  # It names the cause, such as a missing permission.

    def is_stalled(self, failed: BatchRequest) -> bool:
        """Detect a hung store, on which each connection's queued writes would time out in turn."""
        assert isinstance(failed, StorePending)
        waited_s = failed.finished_at - failed.started_at
        return self.consecutive_failures > THREADS_MAX and waited_s >= STALL_S


class _VerifiedTally(LoadTally):
    """A tally that includes the results of reading the records back."""

    def __init__(self, on_rejection: OnRejection, verifier: LoadVerifier) -> None:
        super().__init__(on_rejection)
        self._verifier = verifier

    def count_failed(self, number: int, key: str, error: StoreError) -> None:
        if key and not isinstance(error, IndeterminateError):
            self._verifier.discard(encode_key(key))
        super().count_failed(number, key, error)

    def count_unsent(self, number: int, key: str, error: StoreError) -> None:
        """Count a rejected record, but still verify what an earlier one has written to its key."""
        super().count_failed(number, key, error)

    def counts(self) -> dict[str, int]:
        return {**super().counts(), "differing": self.mismatched}

    def summary(self) -> str:
        verifier = self._verifier
        if not (verifier.matched or verifier.expired or self.mismatched):
            return super().summary()  # Nothing was read back.
        parts = [
            super().summary(),
            f"verified {pluralize(verifier.matched, 'key')} in the target store",
        ]
        if verifier.expired:
            parts.append(f"{verifier.expired:,} expired before verification")
        if verifier.mismatched:
            keys = ", ".join(map(escape_line, map(encode_key, verifier.mismatched_keys)))
            if verifier.mismatched > LISTED_KEYS_MAX:
                keys += ", ..."
            parts.append(f"{verifier.mismatched:,} did not match: {keys}")
        if verifier.unreadable:
            parts.append(f"{verifier.unreadable:,} could not be read back")
        return "; ".join(parts)


class ExternalLoader(Loader):
    """A loader that writes records to an external store and then verifies them."""

    tally: _VerifiedTally

    def __init__(
        self, client: StoreClient, on_rejection: OnRejection, *, in_flight: int, merge: str | None
    ) -> None:
        """Create a loader. `merge` is a shell command that merges siblings into one value."""
        self._client = client
        self._merge = merge
        self._verifier = LoadVerifier()
        tally = _VerifiedTally(on_rejection, self._verifier)
        super().__init__(tally, in_flight=in_flight, outage=_ExternalOutageDetector(in_flight))

    def flush(self, queue: RecordQueue) -> None:
        """Do nothing: an external store's batch sends each write from a background thread."""

    def finish(self) -> None:
        """Read all records back, which also determines the outcome of indeterminate writes."""
        tally, verifier = self.tally, self._verifier
        verifier.verify(self._client, self.in_flight)
        tally.mismatched = verifier.mismatched + verifier.unreadable
        if not tally.mismatched:
            tally.loaded, tally.indeterminate = tally.loaded + tally.indeterminate, 0

    def submit(self, queue: RecordQueue, number: int, record: LoadedRecord) -> None:
        if record.types:
            self.tally.count_unsent(number, record.key, unsupported_type(record))
            return
        try:
            value = (
                record.versions[0] if len(record.versions) == 1 else self._merge_siblings(record)
            )
        except StoreError as error:
            self.tally.count_failed(number, record.key, error)
            return
        # A merged value lives as long as the longest-lived value that it was merged from.
        expires_ms = latest_expiry(
            ms for version, ms in record.with_expiry() if version is not None
        )
        self._verifier.record(encode_key(record.key), value, expires_ms)
        queue.add(number, LoadedRecord(record.key, (value,), pack_expiry([expires_ms])))

    def _merge_siblings(self, record: LoadedRecord) -> bytes:
        """Return a record's merged value. Raises `InvalidRequestError` without `--merge`."""
        if self._merge is None:
            resolve = Advice("run {} first", command_arguments("resolve", [record.key]))
            raise InvalidRequestError(
                f"the record has {len(record.versions)} siblings, but the target store holds only "
                "one value per key",
                hint=Advice.join(resolve, "pass --merge", separator=", or "),
            )
        values = ((value is None, *encode_value(value)) for value in record.versions)
        documents = (
            {"value": text, "enc": enc, "deleted": deleted} for deleted, text, enc in values
        )
        return run_merge_command(record.key, documents, self._merge)
