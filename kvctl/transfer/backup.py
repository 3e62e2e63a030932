"""Backup of all records to a directory, and restore from one.

    DIR/records.jsonl.gz     one line per key, with every sibling, its dot and the vector clock
    DIR/backup.json          the manifest, with counts and a checksum; written last

A backup without `backup.json` is incomplete and is rejected. The records can also be imported with
`kvctl load DIR/records.jsonl.gz`.

Siblings are restored as siblings with their vector clocks, so that dumps of both clusters are equal
(`kvctl_node.causality.backup_restore` explains the actor names). Each key is read before it is
restored, and is not written if it already matches the backup. Versions keep their expiry times, and
a key whose values have all expired is treated as absent from the backup.

A counter or a set is saved as its type and combined value, and a linearizable key as a plain value
without its revision. The target cluster's prefixes determine which keys become linearizable.
"""

from __future__ import annotations

import gzip
import hashlib
import secrets
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO, cast

import msgspec

from kvctl.client import Batch, Client, GetResult, Pending, Version
from kvctl.client.batch_protocols import WriteBatch
from kvctl.client.results import plain_value
from kvctl.client.scans import pages_of
from kvctl.schemas.data import BackupDocument
from kvctl.text.json_stream import Fragment
from kvctl.transfer.backpressure import Backpressure
from kvctl.transfer.bulk_delete import delete_scanned
from kvctl.transfer.jsonl import (
    backup_line,
    line_too_long,
    parse_backup_line,
    read_lines,
    to_backup_object,
)
from kvctl.transfer.loader import Loader, OnRejection, RecordProgress
from kvctl.transfer.reader_types import InputEntry, LoadedRecord, pack_expiry, pack_types
from kvctl.transfer.token_sort import BYTES_MAX
from kvctl.transfer.typed_records import check_fits_linearizable
from kvctl_node.causality.backup_restore import BackupObject
from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.storage.disk import durable_file

RECORDS_FILE = "records.jsonl.gz"
MANIFEST_FILE = "backup.json"
FORMAT = 4
"""The format of a backup with a counter or a set whose parts expire at different times.

A backup has the lowest format that covers its content, so that a release rejects it only if it
would ignore a data type or an expiry.
"""
FORMAT_WITH_TYPES = 3
FORMAT_WITH_EXPIRY = 2
FORMAT_WITHOUT_EXPIRY = 1
_MANIFEST_BYTES_MAX = 1024 * 1024
"""The limit on `backup.json`, which normally has about 200 bytes."""
_COMPRESSION = 4
"""The gzip level. It is faster than the default of 9, and the output is barely larger."""
_DIGEST_BYTES = 12
"""The size of the key digests that track which keys a backup contains.

With a billion keys, a collision occurs in about one of 10¹⁰ backups.
"""
PREFETCH_KEYS = 1024
"""The number of keys by which the reads from the cluster run ahead of the writes."""


class BackupManifest(msgspec.Struct, kw_only=True):
    """The content of `backup.json`."""

    format: int = FORMAT_WITHOUT_EXPIRY
    cluster: str
    made_at_s: int
    keys: int
    siblings: int
    """The number of keys that have more than one sibling."""
    sha256: str
    """The checksum of the records file."""


def overlapping_read_quorum(quorum: QuorumConfig) -> int:
    """Return a read quorum, at least R, that overlaps every write quorum."""
    return max(quorum.r, quorum.n - quorum.w + 1)


def require_no_backup(directory: Path) -> None:
    """Raise `InvalidRequestError` if `directory` already contains a backup."""
    if (directory / MANIFEST_FILE).exists():
        raise InvalidRequestError(
            f"{directory} already contains a backup",
            hint="choose another directory, or delete the existing backup",
        )


def write_backup(
    client: Client,
    cluster: str,
    directory: Path,
    *,
    r: Quorum | None,
    complete: bool = True,
    on_key: Callable[[], None] = lambda: None,
) -> BackupDocument:
    """Write a backup of every key to `directory`, calling `on_key` after each key.

    With `complete`, the backup fails instead of omitting an acknowledged write.

    Raise `InvalidRequestError` if the directory already contains a backup, and `OSError` if writing
    fails. Errors from the scan propagate.
    """
    began_s = time.monotonic()
    require_no_backup(directory)
    durable_file.make_directory(directory, mode=0o777)
    draft = directory / f"{RECORDS_FILE}.{secrets.token_hex(4)}"  # Backups may run concurrently.
    try:
        results = client.scan(r=r, complete=complete)
        keys, siblings, format_number = _write_records(draft, results, on_key)
        require_no_backup(directory)
        durable_file.sync_file(draft)
        manifest = BackupManifest(
            format=format_number,
            cluster=cluster,
            made_at_s=int(time.time()),
            keys=keys,
            siblings=siblings,
            sha256=_checksum(draft),
        )
        with (directory / MANIFEST_FILE).open("xb") as file:
            draft.replace(directory / RECORDS_FILE)
            file.write(msgspec.json.format(msgspec.json.encode(manifest)) + b"\n")
        durable_file.sync_file(directory / MANIFEST_FILE)
        durable_file.sync_directory(directory)
    finally:
        draft.unlink(missing_ok=True)
    for leftover in directory.glob(
        f"{RECORDS_FILE}.{'[0-9a-f]' * 8}"
    ):  # Clean up after killed backups.
        leftover.unlink(missing_ok=True)
    size = (directory / RECORDS_FILE).stat().st_size
    seconds = round(time.monotonic() - began_s, 3)
    return BackupDocument(str(directory), keys, siblings, size, seconds)


def _write_records(
    path: Path, results: Iterable[GetResult], on_key: Callable[[], None]
) -> tuple[int, int, int]:
    """Write all records to `path`.

    Return the number of keys, the number of keys with siblings, and the backup's format.
    """
    keys = siblings = 0
    format_number = FORMAT_WITHOUT_EXPIRY
    with (
        path.open("wb") as file,
        gzip.GzipFile(RECORDS_FILE, "wb", _COMPRESSION, file, mtime=0) as compressed,
    ):
        for page in pages_of(results):
            lines: list[bytes] = []
            for result in page:
                # One plain value affects neither the sibling count nor the format.
                if plain_value(result) is None:
                    versions = result.siblings
                    if not versions:
                        continue
                    if len(versions) > 1:
                        siblings += 1
                    format_number = max(format_number, _format_for(versions))
                lines += (backup_line(result), b"\n")
                keys += 1
                on_key()
            compressed.write(b"".join(lines))
    return keys, siblings, format_number


def _format_for(versions: Sequence[Version]) -> int:
    """Return the lowest backup format that can represent a key."""
    if any(version.type != "value" for version in versions):
        has_groups = any("by_expiry" in version.to_json() for version in versions)
        return FORMAT if has_groups else FORMAT_WITH_TYPES
    has_expiry = any(version.expires_ms for version in versions)
    return FORMAT_WITH_EXPIRY if has_expiry else FORMAT_WITHOUT_EXPIRY


def _checksum(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def read_manifest(directory: Path) -> BackupManifest:
    """Verify a backup and return its manifest.

    Raise `InvalidRequestError` if the backup is incomplete, corrupt or in a newer format.
    """
    try:
        manifest = _decode_manifest(directory / MANIFEST_FILE)
        digest = _checksum(directory / RECORDS_FILE)
    except FileNotFoundError as error:
        raise InvalidRequestError(
            f"{directory} does not contain a complete backup: "
            f"{Path(error.filename).name} is missing"
        ) from error
    if manifest.format > FORMAT:
        raise InvalidRequestError(f"{directory} was written by a newer version of kvctl")
    if digest != manifest.sha256:
        raise InvalidRequestError(f"{directory / RECORDS_FILE} is corrupt: checksum mismatch")
    return manifest


def _decode_manifest(path: Path) -> BackupManifest:
    with path.open("rb") as file:
        content = file.read(_MANIFEST_BYTES_MAX + 1)
    if len(content) > _MANIFEST_BYTES_MAX:
        raise InvalidRequestError(f"{path} is corrupt: it is too large to be a manifest")
    try:
        return msgspec.json.decode(content, type=BackupManifest)
    except DECODE_ERRORS as error:
        raise InvalidRequestError(f"{path} is corrupt") from error


def _digest(key: bytes) -> bytes:
    return hashlib.blake2b(key, digest_size=_DIGEST_BYTES).digest()


def _to_record(key: str, saved: BackupObject) -> LoadedRecord:
    values = tuple(value for _, _, value in saved.siblings)
    return LoadedRecord(key, values, saved.expires_ms, saved.types)


def _without_expired(key: str, saved: BackupObject) -> BackupObject | None:
    """Drop the expired siblings, and return None if no value remains.

    The vector clock still covers the dropped siblings.
    """
    if not saved.expires_ms:
        return saved
    if not (kept := _to_record(key, saved).unexpired()):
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
        self.saved = saved
        self._context: str | None = None
        self._read: Pending | None = reads.get(key, on_done=self._on_done)
        self.started_at = self._read.started_at

    def _on_done(self, _: Pending) -> None:
        with suppress(StoreError):  # The restorer's own call raises the error again.
            self.context_to_replace()

    def context_to_replace(self) -> str | None:
        """Wait for the key's context, and return None if the key already matches its backup.

        Raise `StoreError` if the read failed.
        """
        if self._read is not None:
            current = self._read.result()
            self._context = None if _is_restored(current, self.saved) else current.context
            self._read = None
        return self._context


class _RestoreProgress(RecordProgress):
    """The progress of one key, whose versions are restored by a single write."""

    def __init__(
        self, number: int, record: LoadedRecord, saved: BackupObject, *, converts: bool
    ) -> None:
        super().__init__(number, record, 1, converts=converts)
        self.saved = saved


class Restorer(Loader):
    """A loader that replaces each key in the cluster with its versions from a backup."""

    def __init__(
        self, client: Client, on_rejection: OnRejection, backpressure: Backpressure | None = None
    ) -> None:
        super().__init__(on_rejection, in_flight=client.usual_in_flight, backpressure=backpressure)
        self._keys: set[bytes] = set()
        """The digests of the backup's unexpired keys, if all other keys will be deleted."""
        self._replaces = False
        self._client = client
        self._prefetched: deque[_KeyRead | None] = deque()
        """The read of each upcoming record, or None for a record that has expired."""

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
        with gzip.open(directory / RECORDS_FILE) as records, client.batch() as reads:
            lines = read_lines(cast("IO[bytes]", records))
            self.load(client, self._prefetch(lines, reads), on_line)
        if not replace or self.rejected or self.indeterminate:
            return 0
        keys = client.scan(keys_only=True)
        extra = (result for result in keys if _digest(result.key) not in self._keys)
        return delete_scanned(client, extra, backpressure=self._backpressure)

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
        key, in_backup = parse_backup_line(line)
        saved = _without_expired(key, in_backup)
        self._prefetched.append(None if saved is None else _KeyRead(reads, key, saved))
        values = tuple([value for _, _, value in in_backup.siblings])
        # The record has no expiry times, so that `submit` is called for every line.
        return InputEntry(number, len(line), LoadedRecord(key, values))

    def submit(self, batch: WriteBatch, number: int, record: LoadedRecord) -> None:
        assert isinstance(batch, Batch)  # `restore` loads through a `Client`.
        key, read = record.key, self._prefetched.popleft()
        if read is None:
            self.expired += 1
            return
        saved = read.saved
        if self._replaces:
            self._keys.add(_digest(key.encode()))
        is_linearizable = self._is_linearizable(key)
        converts = is_linearizable and bool(saved.types)
        progress = _RestoreProgress(number, record, saved, converts=converts)
        try:
            if is_linearizable:
                check_fits_linearizable(_to_record(key, saved))
            context = read.context_to_replace()
            if context is None:
                self.loaded += 1
                return
            self._track(progress)
            batch.restore(key, saved, context=context, on_done=partial(self.on_done, progress))
        except StoreError as error:
            if self._backpressure is not None:  # A backlog also fails reads that use Paxos.
                self._backpressure.look_back_to(read.started_at)
            self._fail(self._track(progress), error)

    def _write_again(self, batch: Batch, progress: RecordProgress, current: GetResult) -> None:
        assert isinstance(progress, _RestoreProgress)
        key, saved = progress.record.key, progress.saved
        if _is_restored(current, saved):  # The read has repaired the replicas that rejected it.
            self._count_loaded(progress)
        elif self._is_linearizable(key):
            # A restore is conditional there, and the earlier attempt may still take effect first.
            progress.record = _to_record(key, saved)
            self._write_versions(batch, progress)
        else:
            on_done = partial(self.on_done, progress)
            batch.restore(key, saved, context=current.context, on_done=on_done)
