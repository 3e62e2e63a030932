"""The node's database file, `data.sqlite`: commit log, manifest and metadata in one place.

It is one SQLite database, so that a single transaction makes a turn durable, and a single
transaction replaces SSTables in the manifest. It is opened by one connection, on the loop's thread,
with `locking_mode=EXCLUSIVE`:

* no other process can write or checkpoint it. SQLite up to 3.51.2 can corrupt a database when two
  connections race to reset the write-ahead log; with one connection there is no race;
* the index of the write-ahead log lives in ordinary memory and no file lock is taken per
  transaction, which makes a small commit twice as quick (measured: 6 instead of 13 µs).

That lock is a POSIX lock, which a process loses when it closes *any* descriptor of the file. So
nothing else in the process may open `data.sqlite` while it is held. Without the lock, a program
that looks into the database takes itself for its last user, and removes the write-ahead log.

Write-ahead log: automatic checkpoints are off, since one would land inside some turn's commit.
Housekeeping runs them between turns, after the background thread has synced the log, which halves
the stall (measured for 4 MiB: 8 ms becomes 4).

`durability = "os"` is synchronous=NORMAL: a commit is in the operating system's hands and survives
the end of the process; `"fsync"` is FULL: it is on the medium and survives a power loss.
"""

from __future__ import annotations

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
from kvctl_node.storage.disk.wal_tail import has_unreplayed_commits
from kvctl_node.storage.migrations import FORMAT_VERSION

PAGE_BYTES = 4096
WAL_SUFFIX = "-wal"
WAL_BYTES_KEPT = 16 * 1024 * 1024
TRANSACTION_OVERHEAD_BYTES = 2 * PAGE_BYTES
"""About what a transaction adds to the write-ahead log beside its own data."""
_WRITE_VERSION_AT, _WRITE_VERSION = 18, 2
"""Where the header says how the file is written. SQLite only reads a file of a later version."""

STRICT_SINCE = (3, 37)
"""The SQLite that began to know strict tables, in which its own check finds values of a wrong type.
An earlier one gets the same tables without that."""

HINTS_TABLE = """CREATE TABLE hints (
    target     TEXT NOT NULL,
    number     INTEGER NOT NULL,
    partition  INTEGER NOT NULL,
    key        BLOB NOT NULL,
    size_bytes INTEGER NOT NULL,
    since_ms   INTEGER NOT NULL,
    PRIMARY KEY (target, number)
) WITHOUT ROWID, STRICT"""
_SCHEMA = f"""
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
    """The one connection to `data.sqlite`."""

    def __init__(
        self, path: Path, durability: str, formats: Collection[int] = (FORMAT_VERSION,)
    ) -> None:
        """Open or create it. `formats`: the data formats that it may have.

        Raises `DataFormatError`, `CorruptRecordError`, and what `opening_error` puts into words.
        """
        self.path = path
        self.wal_path = path.with_name(path.name + WAL_SUFFIX)
        self.connection = sqlite3.connect(path, isolation_level=None, timeout=1.0)
        self.execute = self.connection.execute
        self.cursor = self.connection.cursor()
        """For the statement of every commit: making a cursor takes a tenth of a small one."""
        self.unchecked_bytes = 0
        """Estimate of what was written to the write-ahead log since the last checkpoint."""
        self.notes: list[tuple[str, Sequence[bytes | str | int]]] = []
        """Statements that belong to the turn, each with its values; the next commit runs them."""
        with ExitStack() as unfinished:
            unfinished.callback(self.connection.close)
            write_version = _write_version(path)  # before the first statement takes the lock
            self._configure(durability)
            _, frames, _ = self.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()
            self.lost_its_tail = frames >= 0 and has_unreplayed_commits(self.wal_path, frames)
            """Whether the write-ahead log was damaged, and replayed only up to there."""
            self.format: int = self.execute("PRAGMA user_version").fetchone()[0]
            self._check(formats, write_version)
            unfinished.pop_all()

    def _configure(self, durability: str) -> None:
        for pragma in (
            f"page_size = {PAGE_BYTES}",
            "locking_mode = EXCLUSIVE",
            "journal_mode = WAL",
            f"synchronous = {'FULL' if durability == 'fsync' else 'NORMAL'}",
            f"fullfsync = {int(durability == 'fsync')}",
            "wal_autocheckpoint = 0",
            f"journal_size_limit = {WAL_BYTES_KEPT}",
            "cache_size = -4096",
            "mmap_size = 0",
            "temp_store = MEMORY",
            # Where SQLite is built to overwrite what is deleted, that would double the log's cost.
            "secure_delete = OFF",
        ):
            self.execute(f"PRAGMA {pragma}")

    def _check(self, formats: Collection[int], write_version: int) -> None:
        is_new = not (
            self.format or self.execute("SELECT count(*) FROM sqlite_master").fetchone()[0]
        )
        if self.format not in formats and not is_new:
            raise DataFormatError(
                f"{self.path} has data format {self.format}, but this version of kvctl reads "
                f"format {FORMAT_VERSION}; the file is corrupt or was written by another version",
                hint="use the version of kvctl that wrote the file",
            )
        verdict = self.execute("PRAGMA quick_check(1)").fetchone()[0]
        if verdict != "ok":
            raise CorruptRecordError(f"{self.path} is corrupt: {verdict.splitlines()[-1]}")
        if write_version > _WRITE_VERSION:
            raise CorruptRecordError(f"{self.path} is corrupt: its header marks it as read-only")
        if is_new:
            schema = table_sql(_SCHEMA)
            self.connection.executescript(
                f"BEGIN IMMEDIATE; {schema} PRAGMA user_version = {FORMAT_VERSION}; COMMIT;"
            )

    def wrote(self, data_bytes: int) -> None:
        """Account for a transaction that wrote about this much."""
        self.unchecked_bytes += data_bytes + TRANSACTION_OVERHEAD_BYTES

    def write_notes(self) -> None:
        """Run the turn's notes, in their order. They are kept until it is committed."""
        for sql, notes in groupby(self.notes, key=itemgetter(0)):
            self.connection.executemany(sql, [values for _, values in notes])

    @contextmanager
    def transaction(self, data_bytes: int = 0) -> Iterator[None]:
        """All of the block, or none of it. Raises whatever the block does."""
        with self.connection:
            self.execute("BEGIN IMMEDIATE")
            yield
        self.wrote(data_bytes)

    def checkpoint(self) -> None:
        """Copy the write-ahead log into the database file. Raises `sqlite3.Error`."""
        self.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
        self.unchecked_bytes = 0

    def close(self) -> None:
        """Checkpoint and close; an open transaction is rolled back."""
        try:
            self.cursor.close()
            self.connection.close()
        except sqlite3.Error as error:
            raise storage_error(error, f"closing {self.path}") from error


def _write_version(path: Path) -> int:
    """What the header says; 0 in a new file. Raises `OSError`."""
    with path.open("rb") as file:
        file.seek(_WRITE_VERSION_AT)
        return int.from_bytes(file.read(1))


def table_sql(sql: str) -> str:
    """Statements that make strict tables, as the SQLite at hand understands them."""
    if sqlite3.sqlite_version_info >= STRICT_SINCE:
        return sql
    return sql.replace(", STRICT", "").replace(" STRICT", "")


def opening_error(
    error: sqlite3.Error | UnicodeDecodeError | TypeError, path: Path
) -> StorageError:
    """`storage_error` for what goes wrong while a database or a data directory is opened.

    The statements there are fixed: where SQLite does not understand one, what it speaks of is gone.
    An error without a code is Python's own, about a value that is no text or of a wrong type. The
    second happens only where tables are not strict.
    """
    is_early = sqlite3.sqlite_version_info < STRICT_SINCE
    if is_early and str(error).endswith(('near ",": syntax error', 'near "STRICT": syntax error')):
        needed = ".".join(map(str, STRICT_SINCE))
        return DataDirectoryError(
            f"{path} was written with SQLite {needed} or later, but this Python has SQLite "
            f"{sqlite3.sqlite_version}",
            hint=f"use a Python build with SQLite {needed} or later; the data was not modified",
        )
    if isinstance(error, TypeError):
        return CorruptRecordError(
            f"corruption detected while opening {path}: a value has the wrong type"
        )
    if getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR) == sqlite3.SQLITE_ERROR:
        return CorruptRecordError(f"corruption detected while opening {path}: {error}")
    return storage_error(error, f"opening {path}")


def storage_error(error: sqlite3.Error | UnicodeDecodeError | OSError, doing: str) -> StorageError:
    """The `StorageError` that says what an SQLite error means for the node."""
    code: Any = getattr(error, "sqlite_errorcode", None)
    primary = code & 0xFF if isinstance(code, int) else None
    if primary == sqlite3.SQLITE_FULL:
        return StorageFullError(
            f"ran out of disk space while {doing}",
            hint="free some disk space, then restart the node; no acknowledged writes were lost",
        )
    if primary in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB) or isinstance(
        error, UnicodeDecodeError
    ):
        return CorruptRecordError(f"corruption detected while {doing}: {error}")
    if primary in (sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_BUSY):
        return DataDirectoryError(
            f"cannot access the data directory while {doing}: {error}",
            hint="check the directory's permissions, and make sure no other program has its "
            "files open",
        )
    return StorageError(f"SQLite failed while {doing}: {error}")
