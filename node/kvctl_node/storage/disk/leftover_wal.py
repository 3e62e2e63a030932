"""Detection of a write-ahead log (WAL) that a restore has left behind.

A clean stop deletes the WAL, so a saved directory has none. If that directory is copied over one
whose node has crashed, the crashed node's WAL remains. SQLite does not record which database a WAL
belongs to. It would replay this one, and thereby undo the restore or corrupt the database.

Discarding a WAL that does belong to the database would lose commits, so all of this must hold:

* The commit marker is a copy, and the database file was written or touched after the WAL.
* Without the WAL, the database ends in a clean stop, at exactly the marker's commit.

The second condition cannot hold in a directory that was copied or touched as a whole, because the
node commits and advances the marker as soon as it starts.
"""

import sqlite3
from contextlib import closing
from pathlib import Path

from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.storage.disk.commit_marker import CommitMarker
from kvctl_node.storage.disk.sqlite_uri import sqlite_uri
from kvctl_node.storage.lost_found import LostFound

_LAST_COMMIT = """SELECT max(sequence), (SELECT value FROM metadata WHERE name = 'clean_stop')
    FROM (SELECT max(sequence) AS sequence FROM log UNION SELECT last_sequence FROM manifest)"""


def set_aside_leftover_wal(directory: Path, marker: CommitMarker, lost_found: LostFound) -> None:
    """Move a leftover WAL to `lost+found`, before the database is opened. Raises `OSError`."""
    if wal := _find_leftover_wal(directory, marker):
        reason = f"{wal.name} was left over from before {DATABASE_FILE} was restored"
        lost_found.move([wal], directory.name, reason, may_be_last_copy=False)


def _find_leftover_wal(directory: Path, marker: CommitMarker) -> Path | None:
    """Return the directory's WAL if it belongs to a database that has since been replaced."""
    database, wal = directory / DATABASE_FILE, directory / f"{DATABASE_FILE}-wal"
    try:
        wal_status, replaced_ns = wal.stat(), database.stat().st_ctime_ns
    except FileNotFoundError:
        return None
    looks_restored = marker.was_touched and replaced_ns >= wal_status.st_mtime_ns
    if not wal_status.st_size or not looks_restored:
        return None
    uri = sqlite_uri(database, "immutable=1")  # This mode ignores the WAL.
    try:
        with closing(sqlite3.connect(uri, uri=True)) as connection:
            last_commit = connection.execute(_LAST_COMMIT).fetchone()
    except sqlite3.Error, UnicodeDecodeError:
        return None  # The file may be incomplete without its WAL. Opening it reports any damage.
    return wal if last_commit == (marker.initial_sequence, b"1") else None
