"""A count of the keys that an import stores more than once, in bounded memory.

Keys are compared by their 64-bit hashes. Once there are too many to hold in memory, they move to a
temporary SQLite database, which takes about 15 bytes per key and is deleted when it is closed.
"""

import sqlite3
from collections.abc import Hashable, Iterable, Iterator

from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord

HASHES_MAX = 100_000
"""The maximum number of hashes in memory."""


class RepeatedKeys:
    """A counter of repeated keys. Call `add` for each key, then `finish`."""

    def __init__(self) -> None:
        self.error = ""
        """Why the keys could not be counted, such as a full disk."""
        self._added = 0
        self._hashes: set[int] = set()
        self._db: sqlite3.Connection | None = None
        self._spilled = 0
        """The number of distinct hashes in the database."""

    def add(self, key: Hashable) -> None:
        self._added += 1
        self._hashes.add(hash(key))
        if len(self._hashes) >= HASHES_MAX:
            self._spill()

    def finish(self) -> int | None:
        """Return how many keys repeated an earlier one, or None after an `error`."""
        if self._db is not None:
            self._spill()
            self._db.close()
        return None if self.error else self._added - self._spilled - len(self._hashes)

    def _spill(self) -> None:
        try:
            if self._db is None:
                self._db = sqlite3.connect("")
                self._db.execute("CREATE TABLE seen (hash INTEGER PRIMARY KEY)")
            if not self.error:
                rows = zip(sorted(self._hashes))  # Sorted inserts visit each page only once.
                insert = self._db.executemany("INSERT OR IGNORE INTO seen VALUES (?)", rows)
                self._spilled += insert.rowcount
        except sqlite3.Error as error:
            self.error = str(error)  # The import matters more than the count.
        self._hashes.clear()


class KeyCollisions:
    """A count of the distinct records that are lost because another one has the same key."""

    def __init__(self) -> None:
        self._keys = RepeatedKeys()
        self._records = RepeatedKeys()

    @property
    def error(self) -> str:
        """Why the records could not be counted."""
        return self._keys.error or self._records.error

    def watch(self, entries: Iterable[InputEntry]) -> Iterator[InputEntry]:
        """Yield the entries, and count their records."""
        for entry in entries:
            if isinstance(entry.record, LoadedRecord):
                self._keys.add(entry.record.key)
                self._records.add(entry.record)
            yield entry

    def finish(self) -> int | None:
        """Return the count, in which exact duplicates are one record, or None after an `error`."""
        keys, records = self._keys.finish(), self._records.finish()
        return None if keys is None or records is None else keys - records
