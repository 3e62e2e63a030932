"""The SSTables that make up the store now, newest first, and how a read goes through them.

A get asks the Bloom filters of all tables (`bloom_filter`), and opens those that say "maybe", from
the newest to the oldest; the first table that knows the key answers. With one false maybe in a
thousand, a get costs little more than one look into one table, however many there are. Recent
answers are kept (`answer_cache`).
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from itertools import count
from pathlib import Path

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Record
from kvctl_node.ring.partitioner import KeyHash, hash_of
from kvctl_node.storage.database import Database
from kvctl_node.storage.sstable.block import place_of
from kvctl_node.storage.sstable.manifest import list_table, listed_tables
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.record_codec import ABSENT
from kvctl_node.storage.sstable.row_cache import AnswerCache

TABLES_DIRECTORY = "sstables"


class TableSet:
    """All tables the manifest names, open for reading on the loop's thread."""

    def __init__(self, directory: Path, database: Database) -> None:
        """Unusable tables are in quarantine, not left out.

        Raises `CorruptRecordError`, `sqlite3.Error`, `OSError`.
        """
        self.directory = directory
        self.newest_first = listed_tables(directory, database)
        self.new_ids = count(
            1 + max((table.description.table_id for table in self.newest_first), default=0)
        )
        """Of tables that are made from now on."""
        self.answers = AnswerCache()
        """To be emptied by who changes what the tables say."""
        self.bloom_negatives = 0
        self.bloom_hits = 0
        self.bloom_false_positives = 0
        self.corrupt_records = 0
        """Reads that failed because of damage."""
        self._database = database
        for table in self.newest_first:
            table.open()

    @property
    def released(self) -> tuple[int, int]:
        """The newest segment and the newest batch of the log that are in tables; zeros for none."""
        if not self.newest_first:
            return 0, 0
        newest = self.newest_first[0].description
        return newest.last_segment, newest.last_sequence

    def find(self, partition: int, key: bytes) -> Record | None:
        """The newest record in any table, None if there is none. Raises `CorruptRecordError`."""
        if not self.newest_first:
            return None
        answer = self.answers.get(key)
        return self._search(place_of(partition, key), key) if answer is ABSENT else answer

    def _search(self, place: bytes, key: bytes) -> Record | None:
        key_hash = hash_of(key)
        maybe = [table for table in self.newest_first if table.bloom.may_contain(key_hash)]
        self.bloom_negatives += len(self.newest_first) - len(maybe)
        if not maybe:
            return None  # what the filters alone can say is found out again as quickly
        try:
            for table in maybe:
                found = table.find(place)
                if found is not ABSENT:
                    self.bloom_hits += 1
                    self.answers.put(key, found)
                    return found
                self.bloom_false_positives += 1
        except CorruptRecordError:
            self.corrupt_records += 1
            raise
        self.answers.put(key, None)
        return None

    def may_hold(self, hashes: Sequence[KeyHash]) -> set[int]:
        """Which keys, by the index of their hashes, the filters cannot exclude. HOT PATH."""
        maybe: set[int] = set()
        for table in self.newest_first:
            maybe.update(table.bloom.any_of(hashes))
        self.bloom_negatives += len(self.newest_first) * (len(hashes) - len(maybe))
        return maybe

    def install(self, added: SSTable, replaced: Sequence[SSTable]) -> None:
        """Put a new table in the place of others, in the manifest and here.

        Raises `OSError`, `sqlite3.Error`; it can be tried again then.
        """
        added.damage = ""  # a try before this one may have failed for a passing reason
        added.open()
        try:
            if added.damage:
                raise OSError(f"new SSTable {added.path.name} is corrupt: {added.damage}")
            with self._database.transaction(added.description.bloom_bytes):
                list_table(self._database, added, replaced)
        except (OSError, sqlite3.Error):
            added.close()
            raise
        self.replace(added, replaced)

    def replace(self, added: SSTable, replaced: Sequence[SSTable]) -> None:
        """Read from an open table instead of others."""
        for table in replaced:
            table.close()
        kept = [table for table in self.newest_first if table not in replaced]
        self.newest_first = sorted(
            [added, *kept], key=lambda table: table.description.first_segment, reverse=True
        )

    def damaged(self) -> list[SSTable]:
        """The tables in quarantine, oldest first."""
        return [table for table in reversed(self.newest_first) if table.damage]

    def remove_unlisted(self) -> None:
        """Remove files that a crash left unfinished or unlisted. Not while any are being made."""
        listed = [table.path for table in self.newest_first]
        for path in self.directory.iterdir():
            if path not in listed:
                path.unlink()

    def close(self) -> None:
        """Release all files."""
        for table in self.newest_first:
            table.close()
