"""Loading of records into an external store: Redis, etcd or Cassandra.

These stores hold one value per key, so a record with siblings is rejected unless the user supplies
a merge command. The error suggests how to resolve the siblings. After the load, all records are
read back and verified.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from kvctl.cli.commands.conflicts import merged
from kvctl.cli.commands.load_verify import NAMED_MAX, Comparison
from kvctl.client.results import encode_value
from kvctl.schemas.data import DefinitionDocument
from kvctl.stores.base import bytes_of
from kvctl.stores.client_adapter import connect_to
from kvctl.stores.target import Asked
from kvctl.terminal.output import Table, one_line
from kvctl.text.command_hints import kvctl_command
from kvctl.text.plural import counted
from kvctl.transfer.entries import LoadedRecord
from kvctl.transfer.loader import Loader, OnRefusal
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError

if TYPE_CHECKING:
    from kvctl.cli.context import Invocation
    from kvctl.cli.options import At
    from kvctl.client import Batch, Client
    from kvctl.stores.client_adapter import StoreClient


def connect(
    run: Invocation, target: str, at: At, *, r: int | None = None, w: int | None = None
) -> Client:
    """Return a client for the store at the `target` URL, or for the cluster if it is empty.

    The client is a context manager. Raises `InvalidRequestError` if a consistency level is combined
    with `r` or `w`.
    """
    if not target:
        return run.connect(at, r=r, w=w)
    at.refuse_with(r, w)
    return connect_to(target, Asked(r, w, at.level, at.dc, run.options.timeout))


def define(run: Invocation, client: Client, *, dry_run: bool) -> None:
    """Print and run the statements that create any missing schema. A dry run only prints them."""
    target = cast("StoreClient", client).target
    statements = [f"{statement};" for statement in target.missing_definition()]
    if not dry_run:
        for statement in statements:
            run.out.note(statement)
        target.define()
        return
    rows = [(statement,) for statement in statements]
    run.out.result(DefinitionDocument(definition=statements), Table(("DEFINITION",), rows))
    if not statements:
        run.out.note("the target store needs no schema changes")


class Mover(Loader):
    """A loader that writes records to an external store and then verifies them."""

    silent = (IndeterminateError, UnavailableError)  # This includes refused connections.
    silent_hint = "check that the target store is running and has free space"

    def __init__(self, on_refusal: OnRefusal, *, in_flight: int, merge: str | None) -> None:
        """Create a loader. `merge` is a shell command that merges siblings into one value."""
        super().__init__(on_refusal, in_flight=in_flight)
        self._merge = merge
        self._sent = Comparison()

    def flush(self, batch: Batch) -> None:
        """Do nothing: an external store's batch sends each write from a background thread."""

    def finish(self, client: Client) -> None:
        """Read all records back, which also determines the outcome of indeterminate writes."""
        self._sent.compare(client, self.in_flight)
        self.differing = self._sent.differ + self._sent.unread
        if not self.differing:
            self.loaded, self.indeterminate = self.loaded + self.indeterminate, 0

    def counts(self) -> dict[str, int]:
        return {**super().counts(), "differing": self.differing}

    def summary(self) -> str:
        verifier = self._sent
        if not (verifier.equal or self.differing):
            return super().summary()  # Nothing was read back.
        parts = [
            super().summary(),
            f"verified {counted(verifier.equal, 'key')} in the target store",
        ]
        if verifier.differ:
            keys = ", ".join(map(one_line, map(bytes_of, verifier.differing)))
            parts.append(
                f"{verifier.differ:,} did not match: {keys}"
                f"{', ...' * (verifier.differ > NAMED_MAX)}"
            )
        if verifier.unread:
            parts.append(f"{verifier.unread:,} could not be read back")
        return "; ".join(parts)

    def submit(self, batch: Batch, number: int, record: LoadedRecord) -> None:
        try:
            value = record.versions[0] if len(record.versions) == 1 else self._decided(record)
        except StoreError as error:
            self.refuse(number, record.key, error)
            return
        self._sent.note(bytes_of(record.key), value)
        super().submit(batch, number, LoadedRecord(record.key, (value,)))

    def refuse(self, number: int, key: str, error: StoreError) -> None:
        if key and not isinstance(error, IndeterminateError):
            self._sent.forget(bytes_of(key))
        super().refuse(number, key, error)

    def _decided(self, record: LoadedRecord) -> bytes:
        """Return a record's merged value. Raises `InvalidRequestError` without `--merge`."""
        if self._merge is None:
            raise InvalidRequestError(
                f"the record has {len(record.versions)} siblings, but the target store holds only "
                "one value per key",
                hint=f"run `{kvctl_command('resolve', record.key)}` first, or pass --merge",
            )
        values = ((value is None, *encode_value(value)) for value in record.versions)
        documents = (
            {"value": text, "enc": enc, "deleted": deleted} for deleted, text, enc in values
        )
        return merged(record.key, documents, self._merge)
