"""Durable node state other than records: metadata values and the set of keys with siblings.

Metadata consists of a few small values, such as the node's identity, generation and actor epoch.

Everything is cached in memory, and changes are committed with the turn
(`Database.pending_statements`). Each metadata value has a checksum, because a node that misreads
its actor epoch could reuse a dot and lose a write.
"""

from zlib import crc32

from kvctl_node.errors import CorruptRecordError
from kvctl_node.storage.sqlite_database import Database, adapt_table_sql


class Metadata:
    """A durable map from names to small values."""

    def __init__(self, database: Database) -> None:
        """Load all values. Raises `CorruptRecordError` or `sqlite3.Error`."""
        self._statements = database.pending_statements
        self._values: dict[str, bytes] = {}
        self.is_changed = False
        """Whether this turn has changed a value. The commit resets it."""
        for name, value, checksum in database.execute("SELECT name, value, checksum FROM metadata"):
            if not isinstance(value, bytes) or metadata_checksum(name, value) != checksum:
                raise CorruptRecordError(f"checksum mismatch in metadata value {name}")
            self._values[name] = value

    def get(self, name: str) -> bytes | None:
        """Return the value of `name`, or None if it was never set."""
        return self._values.get(name)

    def set(self, name: str, value: bytes) -> None:
        """Set a value. The change becomes durable with the turn's commit."""
        if self._values.get(name) != value:
            self._values[name] = value
            self.is_changed = True
            row = (name, value, metadata_checksum(name, value))
            self._statements.append(("INSERT OR REPLACE INTO metadata VALUES (?, ?, ?)", row))


class ConflictedKeys:
    """The keys that have siblings, persisted so that startup can count them without a scan.

    Only changes in a key's conflict state are written, so other puts cost nothing.
    """

    def __init__(self, database: Database) -> None:
        """Load the keys, creating the table if it does not exist. Raises `sqlite3.Error`."""
        database.execute(
            adapt_table_sql(
                "CREATE TABLE IF NOT EXISTS conflicts (key BLOB PRIMARY KEY) WITHOUT ROWID, STRICT"
            )
        )
        self._statements = database.pending_statements
        self.keys: set[bytes] = {key for (key,) in database.execute("SELECT key FROM conflicts")}

    def update(self, key: bytes, *, conflicted: bool) -> None:
        """Record that a key has gained siblings or that its conflict was resolved."""
        if conflicted:
            self.keys.add(key)
            self._statements.append(("INSERT OR IGNORE INTO conflicts VALUES (?)", (key,)))
        else:
            self.keys.discard(key)
            self._statements.append(("DELETE FROM conflicts WHERE key = ?", (key,)))


def metadata_checksum(name: str, value: bytes) -> int:
    """Return the checksum of a metadata entry."""
    return crc32(value, crc32(name.encode()))
