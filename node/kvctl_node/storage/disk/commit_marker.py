"""The commit marker, which detects at startup that a disk is stale or has lost commits.

A node that starts on an older disk than the one it stopped with lacks writes that it acknowledged.
It would serve stale reads and reuse dots. The database cannot detect this: SQLite silently replays
its write-ahead log up to the first bad frame, and a recent backup looks like a disk after a crash.
The last commit is therefore also recorded in a small separate file, which is overwritten after
every commit has been synced, and before any of that turn's writes is acknowledged:

    disk.mark, 32 bytes:   magic (8)  sequence (8)  wall-clock ns (8)  unsynced (4)  CRC-32 (4)

`sequence` is the number of the last batch in the commit log. At startup, `stale_reason` checks for
three conditions:

* **The log ends before `sequence`.** The log's tail is corrupt or missing, or the database is an
  older copy. `kill -9` cannot cause this, because the marker is written after the commit.
* **The marker's inode differs** from the one recorded in the database. The directory was copied, or
  a tool restored files by renaming new ones into place.
* **The marker changed after the node last wrote it.** Only the kernel can set a file's ctime, so a
  marker that was overwritten in place has a ctime later than the timestamp it contains. If a
  restore tool skips the marker because it looks unchanged, the marker stays ahead of the older log.

Renaming or moving the directory within its file system has no effect. A false alarm, such as
`chmod -R` on the directory while the node is down, costs a rebuild from the other replicas.

**A power failure can meet the first and the last condition**, because the marker is synced only
with the rare commits that request it (`StorageEngine.sync`). Its content may then be older than its
ctime, or newer than the log. `fits_power_failure` tells this apart from a restore:

* The log must reach the last synced commit, which is `sequence` minus `unsynced`.
* `disk.seal`, a file that the node touches only when it stops cleanly, must be older than the
  marker's content. A tool that copies every file changes the seal's ctime. If a tool skips the
  seal, the seal is still newer than any backup that was taken before the last clean stop.
* The marker's mtime must equal its ctime, as after any write. A tool that skips unchanged files
  restores the mtime of the others.

Three cases are not detected. One is a rollback of the entire file system, for example to a
snapshot. Another is a backup of the current generation that is written back in place, without its
seal and its mtimes, if the node did not stop cleanly and the host has rebooted. The third is a
power failure that removes the same commits from both the log and the marker, but the unclean reboot
already triggers a rebuild (`kvctl_node.membership.identity`).

While the node runs, the marker also detects that the directory has been deleted. Commits to deleted
files are lost when the process exits, so after each commit, and before anything is acknowledged,
the node checks that the open marker file is still linked.
"""

import os
import struct
import time
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from kvctl_node.errors import DataDirectoryError, DirectoryGoneError, StorageError
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.storage.disk.durable_file import sync_file, write_file

MARKER_FILE = "disk.mark"
SEAL_FILE = "disk.seal"
MARKER_INODE_KEY = "disk_mark"
"""Metadata key under which the database records the marker's inode."""

_MAGIC = b"kvctl-mk"
_BODY = struct.Struct("<8sQQI")
_CHECKSUM = struct.Struct("<I")
_BYTES = _BODY.size + _CHECKSUM.size
_UNSYNCED_MAX = (1 << 32) - 1
_TOLERANCE_NS = 250_000_000
"""How much later a file's ctime may be than the clock reading taken just before the write."""
_NEVER_WRITTEN_NS = 1 << 63
"""Later than any clock reading, so the first write is handled as if the clock had been set back."""


class _Content(NamedTuple):
    sequence: int
    written_ns: int
    unsynced: int


class CommitMarker:
    """The open marker file of a data directory. Call `open` while holding the directory lock."""

    def __init__(self, path: Path, descriptor: int) -> None:
        status = os.fstat(descriptor)
        self._path = path
        self._descriptor = descriptor
        self.inode = str(status.st_ino).encode()
        self._changed_ns = status.st_ctime_ns
        self._modified_ns = status.st_mtime_ns
        self._sealed_ns = path.with_name(SEAL_FILE).stat().st_ctime_ns
        self._synced_sequence = 0
        self._clock_ahead_ns = 0
        """How far the file system's clock is ahead of ours, as it can be on a network mount."""
        self._written_ns = _NEVER_WRITTEN_NS
        """Our wall-clock time at the last write."""
        self._initial_content = _parse(os.pread(descriptor, _BYTES, 0))

    @classmethod
    def open(cls, directory: Path) -> CommitMarker:
        """Open the marker, or create an empty one. Raises `DataDirectoryError`."""
        path = directory / MARKER_FILE
        try:
            for new, content in ((directory / SEAL_FILE, _MAGIC), (path, bytes(_BYTES))):
                if not new.exists():
                    write_file(new, content)
            descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
            try:
                return cls(path, descriptor)
            except OSError:
                os.close(descriptor)
                raise
        except OSError as error:
            raise DataDirectoryError(f"cannot access {path}: {error.strerror}") from error

    def stale_reason(
        self, recorded_inode: bytes | None, last_sequence: int, *, has_lost_wal_tail: bool = False
    ) -> RebuildReason | None:
        """Return the reason why the disk may be stale, or None if it is current.

        `recorded_inode` is the marker inode stored in the database, or None if there is none yet.
        `last_sequence` is the last batch in the database. `has_lost_wal_tail` reports corruption in
        the write-ahead log (`wal_tail`).
        """
        if recorded_inode is None:
            # The database is new. If a marker exists, an earlier database has been lost.
            return RebuildReason.LOG_TRUNCATED if self._initial_content is not None else None
        if not recorded_inode.isdigit():
            # A migration stored the reason in place of the inode.
            return RebuildReason.decode(recorded_inode)
        if self._initial_content is None:
            return RebuildReason.MARKER_MISSING
        if has_lost_wal_tail or last_sequence < self._initial_content.sequence:
            return RebuildReason.LOG_TRUNCATED
        if recorded_inode != self.inode or self.was_touched:
            return RebuildReason.OLD_COPY
        return None

    @property
    def was_touched(self) -> bool:
        """Whether the file has changed since a node wrote the content that it had at startup."""
        content = self._initial_content
        return content is not None and self._changed_ns > content.written_ns + _TOLERANCE_NS

    @property
    def initial_sequence(self) -> int | None:
        """The last commit that the marker recorded at startup, or None if it was not valid."""
        return None if self._initial_content is None else self._initial_content.sequence

    def fits_power_failure(self, recorded_inode: bytes | None, last_sequence: int) -> bool:
        """Return whether the files are the originals and have lost only unsynced writes."""
        content = self._initial_content
        return (
            content is not None
            and recorded_inode == self.inode
            and last_sequence >= content.sequence - content.unsynced
            and self._sealed_ns <= content.written_ns + _TOLERANCE_NS
            and self._modified_ns == self._changed_ns
        )

    @property
    def last_used_ms(self) -> int:
        """The wall-clock time of the previous process's last commit, or the present if unknown."""
        content = self._initial_content
        return (time.time_ns() if content is None else content.written_ns) // 1_000_000

    def write_synced(self, sequence: int) -> None:
        """Durably record that every batch up to `sequence` is synced. Raises as `write` does."""
        self._synced_sequence = sequence
        self.write(sequence)
        try:
            sync_file(self._path)
        except OSError as error:
            self.check_in_place()
            raise StorageError(f"cannot write {self._path}: {error.strerror}") from error

    def write(self, sequence: int) -> None:
        """Record that every batch up to `sequence` is committed. HOT PATH.

        Raises `DirectoryGoneError` if the file was deleted, or `StorageError` if the write fails.
        """
        if os.fstat(self._descriptor).st_nlink == 0:
            raise self._directory_gone_error("removed")
        now_ns = time.time_ns()
        is_later, self._written_ns = now_ns >= self._written_ns, now_ns
        unsynced = min(sequence - self._synced_sequence, _UNSYNCED_MAX)
        body = _BODY.pack(_MAGIC, sequence, now_ns + self._clock_ahead_ns, unsynced)
        try:
            os.pwrite(self._descriptor, body + _CHECKSUM.pack(crc32(body)), 0)
        except OSError as error:
            raise StorageError(f"cannot write {self._path}: {error.strerror}") from error
        if not is_later:
            self._measure_clock_offset()
            self.write(sequence)  # Repeat the write with the corrected time.

    def seal(self) -> None:
        """Record a clean stop, after the last commit has been synced. Raises `StorageError`."""
        path = self._path.with_name(SEAL_FILE)
        try:
            path.touch(0o600)
            sync_file(path)
        except OSError as error:
            raise StorageError(f"cannot write {path}: {error.strerror}") from error

    def _measure_clock_offset(self) -> None:
        """Measure the file system's clock offset from the ctime of the marker just written.

        Runs after the first write, and whenever our clock has been set back.
        """
        ahead_ns = os.fstat(self._descriptor).st_ctime_ns - time.time_ns()
        self._clock_ahead_ns = ahead_ns if abs(ahead_ns) > _TOLERANCE_NS // 2 else 0

    def check_in_place(self) -> None:
        """Raise `DirectoryGoneError` if the marker was removed, moved or replaced."""
        try:
            status = self._path.stat()
        except (FileNotFoundError, NotADirectoryError) as error:
            is_removed = os.fstat(self._descriptor).st_nlink == 0
            raise self._directory_gone_error("removed" if is_removed else "moved") from error
        except OSError:
            return  # Inconclusive; the next check will try again.
        if not os.path.samestat(status, os.fstat(self._descriptor)):
            raise self._directory_gone_error("replaced")

    def _directory_gone_error(self, what_happened: str) -> DirectoryGoneError:
        return DirectoryGoneError(
            f"data directory {self._path.parent} was {what_happened} while the node was running",
            hint="run `kvctl up` to restart the node from the cluster's current directory",
        )

    def close(self) -> None:
        os.close(self._descriptor)


def read_marked_sequence(directory: Path) -> int | None:
    """Return a stopped node's last commit, or None if its marker is invalid. Raises `OSError`."""
    content = _parse((directory / MARKER_FILE).read_bytes())
    return None if content is None else content.sequence


def _parse(data: bytes) -> _Content | None:
    """Return the marker's fields, or None if `data` is not a valid marker."""
    if len(data) != _BYTES:
        return None
    body, checksum = data[: _BODY.size], _CHECKSUM.unpack(data[_BODY.size :])[0]
    magic, *fields = _BODY.unpack(body)
    return _Content(*fields) if magic == _MAGIC and crc32(body) == checksum else None
