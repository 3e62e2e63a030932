"""What a node notes beside its records: small values, and which keys have siblings.

Node metadata are a few durable values (identity, generation, actor epoch).

All of it is kept in memory; changes are notes of the turn (`Database.notes`). Each value carries a
checksum, since a node that misreads its actor epoch could reuse a dot and lose a write.
"""

from __future__ import annotations

from zlib import crc32

from kvctl_node.errors import CorruptRecordError
from kvctl_node.storage.database import Database, table_sql


class Metadata:
    """Name → value."""

    def __init__(self, database: Database) -> None:
        """Reads everything. Raises `CorruptRecordError`, `sqlite3.Error`."""
        self._notes = database.notes
        self._values: dict[str, bytes] = {}
        for name, value, checksum in database.execute("SELECT name, value, checksum FROM metadata"):
            if not isinstance(value, bytes) or checksum_of(name, value) != checksum:
                raise CorruptRecordError(f"checksum mismatch in metadata value {name}")
            self._values[name] = value

    def get(self, name: str) -> bytes | None:
        """The value of a name, None if it was never set."""
        return self._values.get(name)

    def set(self, name: str, value: bytes) -> None:
        """Change a value, durably with the turn."""
        if self._values.get(name) != value:
            self._values[name] = value
            row = (name, value, checksum_of(name, value))
            self._notes.append(("INSERT OR REPLACE INTO metadata VALUES (?, ?, ?)", row))


class ConflictedKeys:
    """Keys whose copy has more than one sibling: counted at the start without reading any record.

    Only a change of a key's state is written; other puts cost nothing.
    """

    def __init__(self, database: Database) -> None:
        """Reads the list, and begins one where there is none. Raises `sqlite3.Error`."""
        database.execute(
            table_sql(
                "CREATE TABLE IF NOT EXISTS conflicts (key BLOB PRIMARY KEY) WITHOUT ROWID, STRICT"
            )
        )
        self._notes = database.notes
        self.keys: set[bytes] = {key for (key,) in database.execute("SELECT key FROM conflicts")}

    def note(self, key: bytes, *, conflicted: bool) -> None:
        """The copy of a key got siblings, or lost them."""
        if conflicted:
            self.keys.add(key)
            self._notes.append(("INSERT OR IGNORE INTO conflicts VALUES (?)", (key,)))
        else:
            self.keys.discard(key)
            self._notes.append(("DELETE FROM conflicts WHERE key = ?", (key,)))


def checksum_of(name: str, value: bytes) -> int:
    """The checksum of a value of the metadata."""
    return crc32(value, crc32(name.encode()))
