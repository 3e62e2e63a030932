"""Reading the records of a node that is down, without locking or modifying its files.

The node may start at any moment, so no lock is taken. Its files are never written or linked either,
because a new ctime would make the disk look stale (`disk.commit_marker`).

The database and its write-ahead log are copied to a scratch directory, where SQLite can replay
them. The copy is deleted as soon as the commit log is in memory. SSTables are immutable, so they
are read in place, and an open one stays readable even if a compaction deletes it.

Unlike `damaged_store`, this module reports corruption instead of skipping it.
"""

import errno
import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from shutil import copyfile
from tempfile import TemporaryDirectory

from kvctl_node.config.node_layout import DATABASE_FILE, TABLES_DIRECTORY
from kvctl_node.config.permissions import hint_if_denied
from kvctl_node.errors import CorruptRecordError, DataFormatError, StorageError
from kvctl_node.ports import Position, Record, ScanPage
from kvctl_node.storage.commit_log import CommitLog
from kvctl_node.storage.disk.commit_marker import MARKER_FILE, read_marked_sequence
from kvctl_node.storage.memtable import Memtable
from kvctl_node.storage.metadata import Metadata
from kvctl_node.storage.migrations.runner import needs_migration, read_format_version
from kvctl_node.storage.scan import scan_page, scan_store
from kvctl_node.storage.sqlite_database import WAL_SUFFIX, Database, translate_open_error
from kvctl_node.storage.sstable.reader import FILE_PATTERN
from kvctl_node.storage.sstable.table_set import TableSet

OPEN_ATTEMPTS = 5
_WAL_FILE = DATABASE_FILE + WAL_SUFFIX
_DATA_NAMES = (DATABASE_FILE, _WAL_FILE, MARKER_FILE, TABLES_DIRECTORY)
_NO_SPACE = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
_SQLITE_NO_SPACE = (sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR_WRITE)

FileStamps = dict[str, tuple[int, int, int]]
"""The inode, size and ctime of each data file, by name."""


class ScratchSpaceError(StorageError):
    """The temporary directory cannot hold a copy of the database. The node's files may be fine."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason, hint="free some space there, or set TMPDIR to another directory")


def file_stamps(directory: Path) -> FileStamps:
    """Return a value that changes whenever the data in a node's directory does."""
    paths = [directory / name for name in (DATABASE_FILE, _WAL_FILE, MARKER_FILE)]
    stamps = {}
    with suppress(OSError):  # Opening the store reports why a file is inaccessible.
        paths += (directory / TABLES_DIRECTORY).glob(FILE_PATTERN)
    for path in paths:
        with suppress(OSError):
            status = path.stat()
            stamps[path.name] = (status.st_ino, status.st_size, status.st_ctime_ns)
    return stamps


class OfflineStore:
    """An `InspectableStore` with a data directory's contents at one moment. Use `open`."""

    def __init__(self, tables: TableSet, log: Memtable, metadata: Metadata) -> None:
        self._tables = tables
        self._log = log
        self.metadata = metadata.get

    @classmethod
    def open(cls, directory: Path) -> OfflineStore:
        """Read a directory, and retry if its files change meanwhile. Raises `StorageError`."""
        for _ in range(OPEN_ATTEMPTS):
            stamps = file_stamps(directory)
            try:
                store = cls._load(directory)
            except StorageError:
                if file_stamps(directory) == stamps:
                    raise
            else:
                if file_stamps(directory) == stamps:
                    return store
                store.close()
        raise StorageError(f"the files in {directory} keep changing")

    @classmethod
    def _load(cls, directory: Path) -> OfflineStore:
        try:
            with (
                _scratch_directory() as scratch,
                closing(_open_copy(directory, scratch)) as database,
                ExitStack() as on_error,
            ):
                tables = TableSet(directory / TABLES_DIRECTORY, database)
                on_error.callback(tables.close)
                store = cls(tables, _replay(directory, database, tables), Metadata(database))
                on_error.pop_all()
                return store
        except (sqlite3.Error, UnicodeDecodeError, TypeError) as error:
            raise translate_open_error(error, directory / DATABASE_FILE) from error
        except OSError as error:
            path = Path(error.filename or directory)
            raise StorageError(f"{path}: {error.strerror}", hint_if_denied(error, path)) from error

    def peek(self, partition: int, key: bytes) -> tuple[Record | None, str | None]:
        if key in self._log.entries:
            return self._log.entries[key], "commit log"
        return self._tables.peek(partition, key)

    def scan(
        self,
        start: Position,
        stop_partition: int,
        *,
        limit: int,
        bytes_max: int,
        prefix: bytes = b"",
        skip_corrupt: bool = False,
    ) -> ScanPage:
        read = partial(
            scan_page,
            start=start,
            stop_partition=stop_partition,
            prefix=prefix,
            limit=limit,
            bytes_max=bytes_max,
        )
        return scan_store([self._log], self._tables, read, skip_corrupt=skip_corrupt)

    def close(self) -> None:
        self._tables.close()


@contextmanager
def _scratch_directory() -> Iterator[Path]:
    """Yield a temporary directory, and raise `ScratchSpaceError` if writing to it fails.

    The node's files are only read, so an error that only a write can cause comes from here.
    """
    try:
        scratch = TemporaryDirectory(prefix="kvctl-inspect-")
    except OSError as error:
        where = f" in {Path(error.filename).parent}" if error.filename else ""
        raise ScratchSpaceError(
            f"cannot create a temporary directory{where}: {error.strerror}"
        ) from error
    with scratch as name:
        no_room = f"the temporary directory {Path(name).parent} has no room for the database"
        try:
            yield Path(name)
        except OSError as error:
            if error.errno not in _NO_SPACE:
                raise
            raise ScratchSpaceError(no_room) from error
        except sqlite3.Error as error:
            if getattr(error, "sqlite_errorcode", None) not in _SQLITE_NO_SPACE:
                raise
            raise ScratchSpaceError(no_room) from error


def _open_copy(directory: Path, scratch: Path) -> Database:
    """Copy the database and its write-ahead log to `scratch`, and open them there.

    A wiped or new directory gets an empty database. In any other, a missing one is an error.
    """
    if any(path.name in _DATA_NAMES for path in directory.iterdir()):
        copyfile(directory / DATABASE_FILE, scratch / DATABASE_FILE)
    with suppress(FileNotFoundError):  # A clean stop leaves no write-ahead log.
        copyfile(directory / _WAL_FILE, scratch / _WAL_FILE)
    if needs_migration(version := read_format_version(scratch)):
        raise DataFormatError(f"the data has format {version}, which `kvctl up` must upgrade first")
    try:
        return Database(scratch / DATABASE_FILE, "os")
    except StorageError as error:
        raise StorageError(error.message.replace(str(scratch), str(directory))) from error


def _replay(directory: Path, database: Database, tables: TableSet) -> Memtable:
    """Return the net effect of the unflushed commit log, which must be complete."""
    segment, sequence = tables.flushed_position
    log, memtable = CommitLog(database, sequence), Memtable(segment + 1)
    for _, _, entries in log.replay():
        for entry in entries:
            memtable.put(*entry)
    committed = 0
    with suppress(FileNotFoundError):
        committed = read_marked_sequence(directory) or 0
    if database.has_lost_wal_tail or log.last_sequence < committed:
        raise CorruptRecordError("the commit log lacks writes that the node had committed")
    return memtable
