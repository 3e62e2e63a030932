"""Per-target queues of the keys whose hints are waiting for delivery.

The hints themselves are stored in the records, and a queue is only an index. Each hint's row is
written once, at the end of its target's rows, so consecutive hints share a database page.
"""

from collections.abc import Sequence

from kvctl_node.ports import HintedKey, HintQueue
from kvctl_node.storage.sqlite_database import Database


class SqliteHintQueues:
    """The SQLite implementation of `HintQueues`, which documents the methods."""

    def __init__(self, database: Database) -> None:
        """Load the highest hint number in use. Raises `sqlite3.Error`."""
        self._execute = database.execute
        self._statements = database.pending_statements
        self._last_number: int = self._execute(
            "SELECT ifnull(max(number), 0) FROM hints"
        ).fetchone()[0]
        self._added: dict[tuple[str, int], bytes] = {}
        """The key of each hint added in this turn, by (target, number)."""
        self._removed: set[tuple[str, int]] = set()
        """(target, number) of each hint removed in this turn."""

    def add(
        self, target: str, partition: int, key: bytes, *, size_bytes: int, since_ms: int
    ) -> int:
        self._last_number += 1
        row = (target, self._last_number, partition, key, size_bytes, since_ms)
        self._statements.append(("INSERT INTO hints VALUES (?, ?, ?, ?, ?, ?)", row))
        self._added[target, self._last_number] = key
        return self._last_number

    def remove(self, target: str, number: int) -> None:
        hint_id = (target, number)
        self._removed.add(hint_id)
        self._statements.append(("DELETE FROM hints WHERE target = ? AND number = ?", hint_id))

    def contains(self, target: str, number: int, key: bytes) -> bool:
        hint_id = (target, number)
        if hint_id in self._removed:
            return False
        if hint_id in self._added:
            return self._added[hint_id] == key
        query = "SELECT 1 FROM hints WHERE target = ? AND number = ? AND key = ?"
        return bool(self._execute(query, (*hint_id, key)).fetchall())

    def page(self, target: str, after: int, limit: int) -> Sequence[HintedKey]:
        rows = self._execute(
            "SELECT number, partition, key, size_bytes FROM hints WHERE target = ? AND number > ?"
            " ORDER BY number LIMIT ?",
            (target, after, limit + len(self._removed)),
        ).fetchall()
        return [HintedKey(*row) for row in rows if (target, row[0]) not in self._removed][:limit]

    def queues(self) -> Sequence[HintQueue]:
        rows = self._execute(
            "SELECT target, count(*), sum(size_bytes), min(since_ms) FROM hints"
            " GROUP BY target ORDER BY target"
        )
        return [HintQueue(*row) for row in rows]

    def on_committed(self) -> None:
        """Reset the per-turn state after the turn's changes have been committed."""
        self._added.clear()
        self._removed.clear()
