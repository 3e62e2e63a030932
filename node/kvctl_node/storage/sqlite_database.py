"""The node's database file, `data.sqlite`, which holds the commit log, manifest and metadata.

They share one SQLite database so that a single transaction can make a turn durable, or replace
SSTables in the manifest. The database has one connection, on the event loop thread, with
`locking_mode=EXCLUSIVE`. This has two benefits:

* No other process can write or checkpoint the database. SQLite up to 3.51.2 can corrupt a database
  when two connections race to reset the write-ahead log (WAL).
* The WAL index lives in heap memory and no file lock is taken per transaction, which makes a small
  commit faster.

The lock is a POSIX lock, which a process loses when it closes *any* descriptor of the file. Nothing
else in the process may therefore open `data.sqlite` while the lock is held. Without the lock,
another program that opens the database would consider itself the last user and delete the WAL.

Automatic checkpoints are disabled because they would run during a commit. `maintenance` runs them
between turns, after a background thread has synced the WAL, which shortens the stall.

A turn commits with synchronous=NORMAL, which hands the commit to the operating system, so that it
survives a process crash. With `durability = "fsync"`, the engine then calls `sync_wal`, after which
the commit also survives a power failure. Every other transaction is then synced before the next one
begins, so only the last one in the WAL can be unsynced. A power failure could otherwise leave a
complete commit after a torn one, which looks like corruption (`disk.wal_tail`).
"""

import sqlite3
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import Any

from kvctl_node.errors import (
    CorruptRecordError,
    DataDirectoryError,
    DataFormatError,
    StorageError,
    StorageFullError,
)
from kvctl_node.storage.disk.durable_file import sync_data
from kvctl_node.storage.disk.wal_tail import PAGE_BYTES, has_unreplayed_commits
from kvctl_node.storage.migrations import FORMAT_VERSION, READABLE_FORMATS

WAL_SUFFIX = "-wal"
WAL_BYTES_KEPT = 16 * 1024 * 1024
TRANSACTION_OVERHEAD_BYTES = 2 * PAGE_BYTES
"""Approximate number of bytes that a transaction adds to the WAL in addition to its data."""
VACUUM_BYTES_MAX = 4 * 1024 * 1024
"""The most live data that `Database.shrink` copies, because the copy stalls the event loop."""
_WRITE_VERSION_OFFSET, _WRITE_VERSION = 18, 2
"""Offset and value of the header's write version. SQLite treats a higher version as read-only."""

STRICT_SINCE = (3, 37)
"""First SQLite version with STRICT tables, whose integrity check detects values of the wrong type.
Earlier versions get the same tables without STRICT.
"""

HINTS_TABLE = """CREATE TABLE hints (
    target     TEXT NOT NULL,
    number     INTEGER NOT NULL,
    partition  INTEGER NOT NULL,
    key        BLOB NOT NULL,
    size_bytes INTEGER NOT NULL,
    since_ms   INTEGER NOT NULL,
    PRIMARY KEY (target, number)
) WITHOUT ROWID, STRICT"""
SCHEMA = f"""
{HINTS_TABLE};
CREATE TABLE metadata (
    name     TEXT PRIMARY KEY,
    value    BLOB NOT NULL,
    checksum INTEGER NOT NULL
) WITHOUT ROWID, STRICT;
CREATE TABLE log (
    sequence INTEGER PRIMARY KEY,
    segment  INTEGER NOT NULL,
    checksum INTEGER NOT NULL,
    batch    BLOB NOT NULL
) STRICT;
CREATE TABLE manifest (
    table_id       INTEGER PRIMARY KEY,
    first_segment  INTEGER NOT NULL,
    last_segment   INTEGER NOT NULL,
    last_sequence  INTEGER NOT NULL,
    row_count      INTEGER NOT NULL,
    file_bytes     INTEGER NOT NULL,
    file_checksum  INTEGER NOT NULL,
    low_partition  INTEGER,
    low_key        BLOB,
    high_partition INTEGER,
    high_key       BLOB,
    bloom_bytes    INTEGER NOT NULL,
    bloom_checksum INTEGER NOT NULL,
    checksum       INTEGER NOT NULL
) STRICT;
CREATE TABLE bloom (
    table_id INTEGER NOT NULL,
    chunk    INTEGER NOT NULL,
    bits     BLOB NOT NULL,
    PRIMARY KEY (table_id, chunk)
) STRICT;
"""


class Database:
    """The only connection to `data.sqlite`."""

    def __init__(
        self, path: Path, durability: str, formats: Collection[int] = READABLE_FORMATS
    ) -> None:
        """Open or create the database. `formats` lists the acceptable data formats.

        Raises `DataFormatError`, `CorruptRecordError`, or an error that `translate_open_error`
        accepts.
        """
        self.path = path
        self.wal_path = path.with_name(path.name + WAL_SUFFIX)
        self.syncs_commits = durability == "fsync"
        self.connection = sqlite3.connect(path, isolation_level=None, timeout=1.0)
        self.execute = self.connection.execute
        self.cursor = self.connection.cursor()
        """Cursor shared by all commits. Creating a cursor would slow down a small commit."""
        self.uncheckpointed_bytes = 0
        """Estimated number of bytes written to the WAL since the last checkpoint."""
        self.pending_statements: list[tuple[str, Sequence[bytes | str | int]]] = []
        """(SQL, parameters) pairs queued in this turn, to be executed by the next commit."""
        with ExitStack() as cleanup:
            cleanup.callback(self.connection.close)
            write_version = _read_write_version(path)  # Must precede the first statement's lock.
            self._configure()
            _, frames, _ = self.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()
            self.has_lost_wal_tail = frames >= 0 and has_unreplayed_commits(self.wal_path, frames)
            """Whether the WAL was corrupt, so that SQLite replayed only part of it."""
            self.format: int = self.execute("PRAGMA user_version").fetchone()[0]
            self._validate_or_create(formats, write_version)
            self.execute("PRAGMA synchronous = NORMAL")
            # Linux reports a failed write-back to every descriptor that was open at the time, so
            # this one also sees an error that a background sync has already received.
            self._wal = self.wal_path.open("rb", buffering=0)
            cleanup.pop_all()

    def _configure(self) -> None:
        for pragma in (
            f"page_size = {PAGE_BYTES}",
            "locking_mode = EXCLUSIVE",
            "journal_mode = WAL",
            f"synchronous = {'FULL' if self.syncs_commits else 'NORMAL'}",
            f"fullfsync = {int(self.syncs_commits)}",
            "wal_autocheckpoint = 0",
            f"journal_size_limit = {WAL_BYTES_KEPT}",
            "cache_size = -4096",
            "mmap_size = 0",
            "temp_store = MEMORY",
            # Some SQLite builds overwrite deleted data by default, which doubles the log's cost.
            "secure_delete = OFF",
        ):
            self.execute(f"PRAGMA {pragma}")

    def _validate_or_create(self, formats: Collection[int], write_version: int) -> None:
        is_new = not (
            self.format or self.execute("SELECT count(*) FROM sqlite_master").fetchone()[0]
        )
        if self.format not in formats and not is_new:
            raise DataFormatError(
                f"{self.path} has data format {self.format}, but this version of kvctl reads "
                f"format {FORMAT_VERSION}; the file is corrupt or was written by another version",
                hint="use the version of kvctl that wrote the file",
            )
        check_result = self.execute("PRAGMA quick_check(1)").fetchone()[0]
        if check_result != "ok":
            raise CorruptRecordError(f"{self.path} is corrupt: {check_result.splitlines()[-1]}")
        if write_version > _WRITE_VERSION:
            raise CorruptRecordError(
                f"{self.path} is corrupt: its header marks the file as read-only, "
                "but kvctl never writes such a header"
            )
        if is_new:
            schema = adapt_table_sql(SCHEMA)
            self.connection.executescript(
                f"BEGIN IMMEDIATE; {schema} PRAGMA user_version = {FORMAT_VERSION}; COMMIT;"
            )
            self.format = FORMAT_VERSION

    def count_write(self, data_bytes: int) -> None:
        """Add a transaction of about `data_bytes` to the estimated size of the WAL."""
        self.uncheckpointed_bytes += data_bytes + TRANSACTION_OVERHEAD_BYTES

    def run_pending_statements(self) -> None:
        """Execute the pending statements in order. The caller clears them after the commit.

        If the database has an older format number, the first call also updates that number, in the
        transaction that stores the node's identity. Updating it in a separate commit at startup
        would erase the evidence of a truncated WAL too early.
        """
        if self.format < FORMAT_VERSION:
            self.execute(f"PRAGMA user_version = {FORMAT_VERSION}")
            self.format = FORMAT_VERSION
        for sql, statements in groupby(self.pending_statements, key=itemgetter(0)):
            self.connection.executemany(sql, [values for _, values in statements])

    @contextmanager
    def transaction(self, data_bytes: int = 0) -> Iterator[None]:
        """Run the `with` block in a transaction that is as durable as a turn's commit."""
        if self.syncs_commits:
            self.execute("PRAGMA synchronous = FULL")
        try:
            with self.unsynced_transaction(data_bytes):
                yield
        finally:
            self.execute("PRAGMA synchronous = NORMAL")

    @contextmanager
    def unsynced_transaction(self, data_bytes: int = 0) -> Iterator[None]:
        """Run the `with` block in a transaction, rolling back if the block raises."""
        with self.connection:
            self.execute("BEGIN IMMEDIATE")
            yield
        self.count_write(data_bytes)

    def sync_wal(self) -> None:
        """Make every commit so far survive a power failure. Raises `OSError`. HOT PATH."""
        sync_data(self._wal.fileno())

    def checkpoint(self) -> None:
        """Copy the WAL into the database file. Raises `sqlite3.Error`."""
        self.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
        self.uncheckpointed_bytes = 0

    def shrink(self) -> None:
        """Return the free pages to the file system, if most pages are free and few are in use.

        Raises `sqlite3.Error`.
        """
        free = self.execute("PRAGMA freelist_count").fetchone()[0]
        used = self.execute("PRAGMA page_count").fetchone()[0] - free
        if used < free and used * PAGE_BYTES <= VACUUM_BYTES_MAX:
            self.execute("VACUUM")
            self.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
            self.uncheckpointed_bytes = 0

    def close(self) -> None:
        """Checkpoint and close the database, rolling back any open transaction."""
        self._wal.close()
        try:
            self.cursor.close()
            self.connection.close()
        except sqlite3.Error as error:
            raise translate_error(error, f"closing {self.path}") from error


def _read_write_version(path: Path) -> int:
    """Return the write version from the file header, or 0 for a new file. Raises `OSError`."""
    with path.open("rb") as file:
        file.seek(_WRITE_VERSION_OFFSET)
        return int.from_bytes(file.read(1))


def adapt_table_sql(sql: str) -> str:
    """Remove STRICT from CREATE TABLE statements if this SQLite version does not support it."""
    if sqlite3.sqlite_version_info >= STRICT_SINCE:
        return sql
    return sql.replace(", STRICT", "").replace(" STRICT", "")


def translate_open_error(
    error: sqlite3.Error | UnicodeDecodeError | TypeError, path: Path
) -> StorageError:
    """Convert an error from opening a database or data directory to a `StorageError`.

    The statements that run at startup are fixed, so a generic SQL error means that a table or
    column is missing. An error without an SQLite code comes from Python, and means that a value is
    not valid text or has the wrong type. Wrong types can occur only in tables that are not STRICT.
    """
    is_old_sqlite = sqlite3.sqlite_version_info < STRICT_SINCE
    if is_old_sqlite and str(error).endswith(
        ('near ",": syntax error', 'near "STRICT": syntax error')
    ):
        needed = ".".join(map(str, STRICT_SINCE))
        return DataDirectoryError(
            f"{path} requires SQLite {needed} or later, but the Python interpreter uses SQLite "
            f"{sqlite3.sqlite_version}",
            hint=f"use a Python build with SQLite {needed} or later; the data was not modified",
        )
    if isinstance(error, TypeError):
        return CorruptRecordError(
            f"corruption detected while opening {path}: a value has the wrong type"
        )
    if getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR) == sqlite3.SQLITE_ERROR:
        return CorruptRecordError(f"corruption detected while opening {path}: {error}")
    return translate_error(error, f"opening {path}")


def translate_error(
    error: sqlite3.Error | UnicodeDecodeError | OSError, activity: str
) -> StorageError:
    """Convert an SQLite or I/O error to the matching `StorageError` subclass."""
    code: Any = getattr(error, "sqlite_errorcode", None)
    primary = code & 0xFF if isinstance(code, int) else None
    if primary == sqlite3.SQLITE_FULL:
        return StorageFullError(
            f"ran out of disk space while {activity}",
            hint="free some disk space, then restart the node; no acknowledged writes were lost",
        )
    if code in (sqlite3.SQLITE_IOERR_WRITE, sqlite3.SQLITE_IOERR_FSYNC):
        # SQLite does not tell an exceeded quota or file size limit from a failing disk.
        return StorageError(
            f"cannot write to the disk while {activity}: {error}",
            hint="check the free disk space, your disk quota and `ulimit -f`, then restart the "
            "node; no acknowledged writes were lost",
        )
    if primary in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB) or isinstance(
        error, UnicodeDecodeError
    ):
        return CorruptRecordError(f"corruption detected while {activity}: {error}")
    if primary in (sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_BUSY):
        return DataDirectoryError(
            f"cannot access the data directory while {activity}: {error}",
            hint="check the directory's permissions, and make sure no other program has its "
            "files open",
        )
    return StorageError(f"SQLite failed while {activity}: {error}")
