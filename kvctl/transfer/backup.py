"""All records of a cluster in a directory, and back.

    DIR/records.jsonl.gz     a line for each key: every version, and which write it is
    DIR/backup.json          what is in there, and a checksum of it; written last

Without its `backup.json` a backup is not complete, and is refused. `gzip -dc DIR/records.jsonl.gz |
kvctl load` reads the records, too.

Siblings come back as siblings, and with their clocks, so that dumps of both clusters are equal
(`kvctl_node.causality.restore` says under which names). What a key has in the cluster is
read before it is restored: if it is the same already, nothing is written.
"""

from __future__ import annotations

import gzip
import hashlib
import os
import secrets
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import IO, cast

import msgspec

from kvctl.client import Batch, Client, Pending
from kvctl.schemas.data import BackupDocument
from kvctl.text.json_stream import Text
from kvctl.transfer.entries import Entry, LoadedRecord
from kvctl.transfer.jsonl import kept_of, line_too_long, parse_kept, read_lines
from kvctl.transfer.loader import Fate, Loader, OnRefusal, delete_found
from kvctl.transfer.ring_order import together
from kvctl_node.causality.restore import KeptObject
from kvctl_node.config import QuorumConfig
from kvctl_node.config.parsing import UNREADABLE
from kvctl_node.errors import InvalidRequestError, StoreError

RECORDS = "records.jsonl.gz"
SUMMARY = "backup.json"
FORMAT = 1
_COMPRESSION = 4
"""Twice as quick as the usual 9, and hardly larger."""
_DIGEST_BYTES = 12
"""Of a key, to know whether the backup has it: two of a thousand million keys share one in 10¹⁰
backups."""
LOOKED_UP = 1024
"""Keys that are read at once, before they are restored."""


class Summary(msgspec.Struct, kw_only=True):
    """What `backup.json` holds."""

    format: int = FORMAT
    cluster: str
    made_at_s: int
    keys: int
    siblings: int
    """Keys with several versions."""
    sha256: str
    """Of the file of records."""


def r_for_all_writes(quorum: QuorumConfig) -> int:
    """So many answers of a read meet every write that was acknowledged."""
    return max(quorum.r, quorum.n - quorum.w + 1)


def refuse_backup_in(directory: Path) -> None:
    """Raises `InvalidRequestError` if there is one."""
    if (directory / SUMMARY).exists():
        raise InvalidRequestError(
            f"{directory} already contains a backup",
            hint="choose another directory, or delete the existing backup",
        )


def write_backup(
    client: Client,
    cluster: str,
    directory: Path,
    *,
    r: int | None,
    on_key: Callable[[], None] = lambda: None,
) -> BackupDocument:
    """Raises `InvalidRequestError` if there is one already, `OSError`, and what a scan raises."""
    began_s = time.monotonic()
    refuse_backup_in(directory)
    directory.mkdir(parents=True, exist_ok=True)
    draft = directory / f"{RECORDS}.{secrets.token_hex(4)}"  # another backup may be under way
    try:
        keys, siblings = _write_records(draft, client, r, on_key)
        refuse_backup_in(directory)
        summary = Summary(
            cluster=cluster,
            made_at_s=int(time.time()),
            keys=keys,
            siblings=siblings,
            sha256=_checksum(draft),
        )
        with (directory / SUMMARY).open("xb") as file:
            draft.replace(directory / RECORDS)
            file.write(msgspec.json.format(msgspec.json.encode(summary)) + b"\n")
            _sync(file)
    finally:
        draft.unlink(missing_ok=True)
    for left in directory.glob(f"{RECORDS}.{'[0-9a-f]' * 8}"):  # by backups that were killed
        left.unlink(missing_ok=True)
    size = (directory / RECORDS).stat().st_size
    seconds = round(time.monotonic() - began_s, 3)
    return BackupDocument(str(directory), keys, siblings, size, seconds)


def _write_records(
    path: Path, client: Client, r: int | None, on_key: Callable[[], None]
) -> tuple[int, int]:
    """Write all keys; returns how many they are, and how many have siblings."""
    keys = siblings = 0
    with path.open("wb") as file:
        with gzip.GzipFile(RECORDS, "wb", _COMPRESSION, file, mtime=0) as packed:
            for result in client.scan(r=r):
                versions = [version.to_json() for version in result.siblings]
                if versions:
                    record = {"key": result.text, "siblings": versions}
                    packed.write(msgspec.json.encode(record) + b"\n")
                    siblings += len(versions) > 1
                    keys += 1
                    on_key()
        _sync(file)
    return keys, siblings


def _sync(file: IO[bytes]) -> None:
    file.flush()
    os.fsync(file.fileno())


def _checksum(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def read_summary(directory: Path) -> Summary:
    """Raises `InvalidRequestError` unless the backup is there, and whole."""
    try:
        summary = msgspec.json.decode((directory / SUMMARY).read_bytes(), type=Summary)
        digest = _checksum(directory / RECORDS)
    except FileNotFoundError as error:
        raise InvalidRequestError(f"{directory} does not contain a complete backup") from error
    except UNREADABLE as error:
        raise InvalidRequestError(f"{directory / SUMMARY} is corrupt") from error
    if summary.format > FORMAT:
        raise InvalidRequestError(f"{directory} was written by a newer version of kvctl")
    if digest != summary.sha256:
        raise InvalidRequestError(f"{directory / RECORDS} is corrupt: checksum mismatch")
    return summary


def _digest(key: bytes) -> bytes:
    return hashlib.blake2b(key, digest_size=_DIGEST_BYTES).digest()


class Restorer(Loader):
    """Loads the lines of a backup, each in the place of what its key has in the cluster."""

    def __init__(self, client: Client, on_refusal: OnRefusal) -> None:
        super().__init__(on_refusal, in_flight=client.usual_in_flight)
        self._keys: set[bytes] = set()
        """Digests of all keys of the backup."""
        self._client = client
        self._next: deque[tuple[KeptObject, Pending]] = deque()
        """For each upcoming record, its versions in the backup and its read from the cluster."""

    def restore(
        self, directory: Path, *, replace: bool, on_line: Callable[[int], None] = lambda size: None
    ) -> int:
        """Bring back a backup that `read_summary` has found whole; how many keys were deleted.

        With `replace` those are the keys that it lacks, but none unless all of it was stored.
        Without, raises `InvalidRequestError` if the cluster is not empty. Raises as `load` does.
        """
        client = self._client
        if not replace and next(client.scan(keys_only=True, limit=1), None) is not None:
            raise InvalidRequestError(
                "the cluster is not empty",
                hint="use --replace to overwrite existing keys and delete those not in the backup",
            )
        with gzip.open(directory / RECORDS) as unpacked:
            self.load(client, self._look_up(read_lines(cast("IO[bytes]", unpacked))), on_line)
        if not replace or self.refused or self.indeterminate:
            return 0
        lacking = (one for one in client.scan() if _digest(one.key) not in self._keys)
        return delete_found(client, lacking)

    def _look_up(self, lines: Iterable[Text]) -> Iterator[Entry]:
        """Yield an entry for each line, after reading the keys from the cluster in batches."""
        for group in together(lines, LOOKED_UP, lambda line: len(line[1] or b"")):
            entries = []
            with self._client.batch() as batch:
                for number, line in group:
                    if line is None:
                        entries.append(Entry(number, 0, line_too_long()))
                        continue
                    key, kept = parse_kept(line)
                    self._keys.add(_digest(key.encode()))
                    self._next.append((kept, batch.get(key)))
                    values = tuple(value for _, _, value in kept.siblings)
                    entries.append(Entry(number, len(line), LoadedRecord(key, values)))
            yield from entries

    def submit(self, batch: Batch, number: int, record: LoadedRecord) -> None:
        key, (kept, pending) = record.key, self._next.popleft()
        try:
            present = pending.result()
            if kept_of(present) == kept:
                self.loaded += 1
                return
            on_done = partial(self.on_done, number, key, Fate(1))
            batch.restore(key, kept, context=present.context, on_done=on_done)
        except StoreError as error:
            self.refuse(number, key, error)
