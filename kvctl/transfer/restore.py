"""Restoring the records of a backup into a cluster.

Siblings are restored as siblings with their vector clocks, so that dumps of both clusters are equal
(`kvctl_node.causality.backup_restore` explains the actor names). Each key is read before it is
restored, and is not written if it already matches the backup. Versions keep their expiry times, and
a key whose values have all expired is treated as absent from the backup. The cluster time of the
key's read decides that, or any node's if the read has failed.
"""

import gzip
import hashlib
import io
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from pathlib import Path

from kvctl.client import Batch, Client, GetResult, Pending
from kvctl.client.batch import restore_with_token
from kvctl.client.batch_protocols import OnWrite, WriteBatch
from kvctl.client.request import PendingGet
from kvctl.client.results import binary_context, plain_value
from kvctl.client.scans import pages_of
from kvctl.text.json_stream import Fragment
from kvctl.text.plural import pluralize
from kvctl.transfer.backup import RECORDS_FILE
from kvctl.transfer.formats.jsonl import (
    line_too_long,
    parse_backup_line,
    read_lines,
    to_backup_object,
)
from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord, pack_expiry, pack_types
from kvctl.transfer.writes.backpressure import Backpressure, bulk_in_flight
from kvctl.transfer.writes.bulk_delete import delete_scanned
from kvctl.transfer.writes.load_tally import LoadTally, OnRejection
from kvctl.transfer.writes.loader import Loader
from kvctl.transfer.writes.record_queue import RecordQueue
from kvctl.transfer.writes.record_writes import RecordWrite, ValueWrite
from kvctl.transfer.writes.store_clock import StoreClock
from kvctl.transfer.writes.token_sort import BYTES_MAX
from kvctl.transfer.writes.typed_records import check_fits_linearizable
from kvctl_node.causality.backup_restore import BackupObject
from kvctl_node.errors import InvalidRequestError, StoreError

PREFETCH_KEYS = 1024
"""The number of keys by which the reads from the cluster run ahead of the writes."""


def _digest(key: bytes) -> bytes:
    """Return the bytes that stand for a key in the set of a backup's keys.

    A collision would keep a key that the backup lacks, so the hash must resist crafted keys.
    """
    return hashlib.blake2b(key, digest_size=16).digest()


def _to_record(key: str, saved: BackupObject) -> LoadedRecord:
    values = tuple(value for _, _, value in saved.siblings)
    return LoadedRecord(key, values, saved.expires_ms, saved.types)


def _without_expired(key: str, saved: BackupObject, now_ms: float) -> BackupObject | None:
    """Drop the expired siblings, and return None if no value remains.

    The vector clock still covers the dropped siblings.
    """
    if not saved.expires_ms:
        return saved
    if not (kept := _to_record(key, saved).unexpired(now_ms)):
        return None
    return BackupObject(
        saved.version,
        tuple(saved.siblings[index] for index in kept),
        pack_expiry(saved.expires_ms[index] for index in kept),
        saved.types and pack_types(saved.types[index] for index in kept),
    )


def _is_restored(current: GetResult, saved: BackupObject) -> bool:
    """Return whether a key already matches its backup."""
    value = plain_value(current)
    if value is not None and value != saved.siblings[0][2]:
        return False  # This common case needs no comparison of clocks.
    held = to_backup_object(current)
    if held is None or not current.revision:
        return held == saved
    # A linearizable key keeps neither the backup's clock nor the type of a counter.
    return (current.value, held.expires_ms) == (saved.siblings[0][2], saved.expires_ms)


class _KeyRead:
    """The read that precedes the restore of a key.

    The response is discarded as soon as it arrives, because the cluster's values can be far larger
    than those in the backup.
    """

    def __init__(self, reads: Batch, key: str, saved: BackupObject) -> None:
        self._key = key
        self.saved = saved
        """The versions in the backup. A successful read removes those that have expired."""
        self.has_expired = False
        """Whether all values in the backup have expired."""
        self.error: StoreError | None = None
        self.is_restored = False
        """Whether the key already matches its backup."""
        self.token = b""
        """The causal context of the versions to replace."""
        self._read: Pending | None = reads.get(key, on_done=self._on_done)
        self.started_at = self._read.started_at

    def wait(self) -> None:
        """Wait until the attributes have the read's outcome."""
        if self._read is not None:
            self._read.wait()
        if self._read is not None:  # The read is done, but its callback has not run.
            self._on_done(self._read)

    def drop_expired(self, now_ms: float) -> None:
        live = _without_expired(self._key, self.saved, now_ms)
        self.saved, self.has_expired = live or self.saved, live is None

    def _on_done(self, read: Pending) -> None:
        self._read = None
        try:
            current = read.result()
        except StoreError as error:
            self.error = error
            return
        self.drop_expired(current.read_ms or 0)
        self.is_restored = _is_restored(current, self.saved)
        if not self.is_restored:
            self.token = binary_context(current)


class _RestoreWrite(RecordWrite):
    """A single request that restores all versions of a key."""

    def __init__(self, number: int, key: str, read: _KeyRead, *, converts: bool) -> None:
        self.number = number
        self.key = key
        self.converts = converts
        self._read = read

    def send(self, batch: WriteBatch, on_done: OnWrite) -> None:
        assert isinstance(batch, Batch)  # `Restorer` loads through a `Client`.
        read = self._read
        if read.error is not None:
            raise read.error
        restore_with_token(batch, self.key, read.saved, read.token, on_done)

    def send_again(self, batch: Batch, read: PendingGet, on_done: OnWrite) -> None:
        saved = self._read.saved
        if read.is_linearizable:
            # A restore is conditional there, and the earlier attempt may still take effect first.
            ValueWrite(self.number, _to_record(self.key, saved), None).send(batch, on_done)
        else:
            batch.restore(self.key, saved, context=read.result().context, on_done=on_done)

    def can_keep(self, current: GetResult) -> bool:
        """Keep a complete attempt, because a second one would add to its vector clock."""
        return not current.revision and _is_restored(current, self._read.saved)


class _RestoreTally(LoadTally):
    """A tally that includes the keys that were deleted because the backup lacks them."""

    deleted = 0

    def count_deleted(self, keys: int) -> None:
        self.deleted += keys

    def counts(self) -> dict[str, int]:
        return {**super().counts(), "deleted": self.deleted}

    def summary(self) -> str:
        deleted = f", {pluralize(self.deleted, 'key')} deleted" if self.deleted else ""
        return super().summary() + deleted


class Restorer(Loader):
    """A loader that replaces each key in the cluster with its versions from a backup."""

    tally: _RestoreTally

    def __init__(
        self, client: Client, on_rejection: OnRejection, backpressure: Backpressure | None = None
    ) -> None:
        tally = _RestoreTally(on_rejection)
        in_flight = bulk_in_flight(client, backpressure)
        super().__init__(tally, in_flight=in_flight, backpressure=backpressure)
        self._keys: set[bytes] = set()
        """The digests of the backup's unexpired keys, if all other keys will be deleted."""
        self._replaces = False
        self._client = client
        self._clock = StoreClock(client)
        self._prefetched: deque[_KeyRead] = deque()
        """The read of each upcoming record."""

    def restore(
        self, directory: Path, *, replace: bool, on_line: Callable[[int], None] = lambda size: None
    ) -> int:
        """Restore a backup that `read_manifest` has verified. Return the number of deleted keys.

        With `replace`, keys are deleted if they are absent from the backup or have expired in it,
        but only if every other record was stored. Without `replace`, raise `InvalidRequestError` if
        the cluster is not empty. Errors from `load` propagate.
        """
        client, self._replaces = self._client, replace
        if not replace and next(client.scan(keys_only=True, limit=1), None) is not None:
            raise InvalidRequestError(
                "the cluster is not empty",
                hint="restore into a separate cluster, or use --replace to overwrite existing "
                "keys, even newer ones, and delete those not in the backup",
            )
        with (
            # `GzipFile.readline` is a Python method, whereas the buffer's runs in C.
            io.BufferedReader(gzip.open(directory / RECORDS_FILE)) as records,
            client.batch(self.in_flight, raise_errors=False) as reads,
        ):
            lines = read_lines(records)
            self.load(client, self._prefetch(lines, reads), on_line)
        if not replace or self.tally.rejected or self.tally.indeterminate:
            return 0
        keys = chain.from_iterable(pages_of(client.scan(keys_only=True)))
        extra = (result for result in keys if _digest(result.key) not in self._keys)
        return delete_scanned(
            client, extra, backpressure=self.backpressure, on_deleted=self.tally.count_deleted
        )

    def _prefetch(self, lines: Iterable[Fragment], reads: Batch) -> Iterator[InputEntry]:
        """Yield an entry for each line, well after the read of its key has been submitted."""
        ahead: deque[InputEntry] = deque()
        ahead_bytes = 0
        for number, line in lines:
            entry = self._start_read(number, line, reads)
            ahead.append(entry)
            ahead_bytes += entry.size
            while len(ahead) > PREFETCH_KEYS or ahead_bytes > BYTES_MAX:
                oldest = ahead.popleft()
                ahead_bytes -= oldest.size
                yield oldest
        reads.wait()
        yield from ahead

    def _start_read(self, number: int, line: bytes | None, reads: Batch) -> InputEntry:
        """Parse a line, and submit the read of its key."""
        if line is None:
            return InputEntry(number, 0, line_too_long())
        key, saved = parse_backup_line(line)
        self._prefetched.append(_KeyRead(reads, key, saved))
        values = tuple([value for _, _, value in saved.siblings])
        # The record has no expiry times, so that `submit` is called for every line.
        return InputEntry(number, len(line), LoadedRecord(key, values))

    def submit(self, queue: RecordQueue, number: int, record: LoadedRecord) -> None:
        """Pass a record directly to the writer, because a backup has only one for each key."""
        key, read = record.key, self._prefetched.popleft()
        read.wait()
        if read.error is not None and read.saved.expires_ms:  # The write may still be repeated.
            try:
                read.drop_expired(self._clock.now_ms())
            except StoreError as error:
                self.tally.count_failed(number, key, error)
                return
        if read.has_expired:
            self.tally.expired += 1
            return
        if self._replaces:
            self._keys.add(_digest(key.encode()))
        is_linearizable = self._client.is_linearizable(key)
        if is_linearizable:
            try:
                check_fits_linearizable(_to_record(key, read.saved))
            except InvalidRequestError as error:
                self.tally.count_failed(number, key, error)
                return
        if read.is_restored:
            self.tally.loaded += 1
            return
        if read.error is not None and self.backpressure is not None:
            self.backpressure.look_back_to(read.started_at)  # A backlog fails reads that use Paxos.
        converts = is_linearizable and bool(read.saved.types)
        queue.writer.start(_RestoreWrite(number, key, read, converts=converts))
