"""Backup of all records to a directory, which `restore` reads.

    DIR/records.jsonl.gz     one line per key, with every sibling, its dot and the vector clock
    DIR/backup.json          the manifest, with counts and a checksum; written last

A backup without `backup.json` is incomplete and is rejected. The records can also be imported with
`kvctl load DIR/records.jsonl.gz`. Both files have mode 0600, and a new directory has mode 0700.

A counter or a set is saved as its type and combined value, and a linearizable key as a plain value
without its revision. The target cluster's prefixes determine which keys become linearizable.
"""

import gzip
import hashlib
import secrets
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import msgspec

from kvctl.client import Client, GetResult
from kvctl.client.results import plain_value
from kvctl.client.scans import pages_of
from kvctl.schemas.data import BackupDocument
from kvctl.transfer.formats.jsonl import backup_line
from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.errors import InvalidRequestError
from kvctl_node.storage.disk import durable_file

RECORDS_FILE = "records.jsonl.gz"
MANIFEST_FILE = "backup.json"
FORMAT = 4
"""The format that is written. Each earlier one is a subset of it, so one reader handles all."""
_MANIFEST_BYTES_MAX = 1024 * 1024
"""The limit on `backup.json`, which normally has about 200 bytes."""
_COMPRESSION = 4
"""The gzip level. It is faster than the default of 9, and the output is barely larger."""


class BackupManifest(msgspec.Struct, kw_only=True):
    """The content of `backup.json`."""

    format: int = FORMAT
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
    durable_file.make_directory(directory)
    draft = directory / f"{RECORDS_FILE}.{secrets.token_hex(4)}"  # Backups may run concurrently.
    try:
        results = client.scan(r=r, complete=complete)
        keys, siblings = _write_records(draft, results, on_key)
        require_no_backup(directory)
        durable_file.sync_file(draft)
        manifest = BackupManifest(
            cluster=cluster,
            made_at_s=int(time.time()),
            keys=keys,
            siblings=siblings,
            sha256=_checksum(draft),
        )
        with durable_file.create_private(directory / MANIFEST_FILE) as file:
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
) -> tuple[int, int]:
    """Write all records to `path`, and return the number of keys and of keys with siblings."""
    keys = siblings = 0
    with (
        durable_file.create_private(path) as file,
        gzip.GzipFile(RECORDS_FILE, "wb", _COMPRESSION, file, mtime=0) as compressed,
    ):
        for page in pages_of(results, every_replica=True):
            lines: list[bytes] = []
            for result in page:
                if plain_value(result) is None:
                    versions = result.siblings
                    if not versions:
                        continue
                    if len(versions) > 1:
                        siblings += 1
                lines += (backup_line(result), b"\n")
                keys += 1
                on_key()
            compressed.write(b"".join(lines))
    return keys, siblings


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
