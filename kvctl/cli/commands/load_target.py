"""Records on their way into another store: Redis, etcd or Cassandra.

Such a store keeps one value for each key. So siblings are refused, with the command that settles
them, unless the user names a rule that decides. In the end everything is read back.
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
    """A client of the store at this URL; "": of the cluster. A context manager.

    Raises `InvalidRequestError` if there is a level, and a number of replicas, too.
    """
    if not target:
        return run.connect(at, r=r, w=w)
    at.refuse_with(r, w)
    return connect_to(target, Asked(r, w, at.level, at.dc, run.options.timeout))


def define(run: Invocation, client: Client, *, dry_run: bool) -> None:
    """Make what the store lacks to hold records. It is printed before that; or only that."""
    target = cast("StoreClient", client).target
    statements = [f"{one};" for one in target.missing_definition()]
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
    """Loads records into another store, and compares."""

    silent = (IndeterminateError, UnavailableError)  # also a connection that is refused
    silent_hint = "check that the target store is running and has free space"

    def __init__(self, on_refusal: OnRefusal, *, in_flight: int, merge: str | None) -> None:
        """`merge`: a shell command that makes one value of siblings."""
        super().__init__(on_refusal, in_flight=in_flight)
        self._merge = merge
        self._sent = Comparison()

    def flush(self, batch: Batch) -> None:
        """Do nothing: an external store's batch sends each write from a background thread."""

    def finish(self, client: Client) -> None:
        """Read everything back. That also tells what became of writes without an answer."""
        self._sent.compare(client, self.in_flight)
        self.differing = self._sent.differ + self._sent.unread
        if not self.differing:
            self.loaded, self.indeterminate = self.loaded + self.indeterminate, 0

    def counts(self) -> dict[str, int]:
        return {**super().counts(), "differing": self.differing}

    def summary(self) -> str:
        sent = self._sent
        if not (sent.equal or self.differing):
            return super().summary()  # nothing was read back
        told = [super().summary(), f"verified {counted(sent.equal, 'key')} in the target store"]
        if sent.differ:
            named = ", ".join(map(one_line, map(bytes_of, sent.differing)))
            told.append(
                f"{sent.differ:,} did not match: {named}{', ...' * (sent.differ > NAMED_MAX)}"
            )
        if sent.unread:
            told.append(f"{sent.unread:,} could not be read back")
        return "; ".join(told)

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
        """The value in place of siblings."""
        if self._merge is None:
            raise InvalidRequestError(
                f"the record has {len(record.versions)} siblings, but the target store holds only "
                "one value per key",
                hint=f"run `{kvctl_command('resolve', record.key)}` first, or pass --merge",
            )
        values = ((value is None, *encode_value(value)) for value in record.versions)
        documents = ({"value": text, "enc": enc, "deleted": gone} for gone, text, enc in values)
        return merged(record.key, documents, self._merge)
