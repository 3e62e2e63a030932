"""What the SSTables answered lately, by key: records found, and keys proven absent.

A put that supersedes what is there reads a key several times within milliseconds: for the quorum,
then to apply the result. And most stores have keys that are read far more often than others. So the
answer of the tables is kept for a while. It is memory well spent: a record costs a get 0.7 µs from
here, and 9 µs from a table.

Two generations approximate "least recently used" without a list. Answers go into the young one.
When that holds half the budget, it becomes the old one, and what the old one held is forgotten. An
answer found in the old one moves to the young one.

Writes need not touch the cache, because memtables are asked first: a key written since lies in a
memtable until its flush. When a flushed table joins the set, the entries of its memtable take the
place of all other answers: they are what that table says. Otherwise keys that are overwritten again
and again would all be read from the new table, and on all nodes at about the same time. The cache
is emptied when a damaged table is given up. A merge changes no answer. Damage found later does not
make an answer wrong that was read from sound bytes, or written by this process; an error is never
kept.
"""

from __future__ import annotations

from kvctl_node.ports import Record
from kvctl_node.storage.sstable.record_codec import ABSENT, Absent

BUDGET_BYTES = 16 * 1024 * 1024
"""Of both generations; for a while after a flush the old one is as large as a memtable."""
ANSWER_OVERHEAD_BYTES = 400
"""What CPython needs per answer beside key and content: see `memtable.ENTRY_OVERHEAD_BYTES`; here
the place is another object."""


class AnswerCache:
    """A bounded map key → record, or None for a key that is in no table."""

    def __init__(self, budget_bytes: int = BUDGET_BYTES) -> None:
        self._generation_bytes = budget_bytes // 2
        self._young: dict[bytes, Record | None] = {}
        self._old: dict[bytes, Record | None] = {}
        self._bytes = 0
        """Estimate of the memory that the young generation holds."""

    def get(self, key: bytes) -> Record | Absent | None:
        """The answer, or `ABSENT` if there is none here."""
        found = self._young.get(key, ABSENT)
        if found is ABSENT and self._old:
            found = self._old.pop(key, ABSENT)
            if found is not ABSENT:
                self.put(key, found)
        return found

    def put(self, key: bytes, answer: Record | None) -> None:
        """Keep what the tables answered just now."""
        self._young[key] = answer
        self._bytes += ANSWER_OVERHEAD_BYTES + len(key)
        if answer is not None:
            self._bytes += len(answer.content) + len(answer.recent)
        if self._bytes >= self._generation_bytes:
            self._old, self._young, self._bytes = self._young, {}, 0

    def begin_with(self, flushed: dict[bytes, Record | None]) -> None:
        """The newest table answers this; nothing else that was known may still be true."""
        self._young, self._old, self._bytes = {}, flushed, 0

    def clear(self) -> None:
        """Forget everything: the set of tables changes."""
        self._young, self._old, self._bytes = {}, {}, 0
