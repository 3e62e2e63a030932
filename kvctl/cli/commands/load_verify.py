"""Read-back verification of the records loaded into an external store.

A user who is migrating needs to know that the data arrived before shutting down the old store. An
acknowledgment is not enough: in a last-write-wins store, an existing value with a future timestamp
hides the new write.

A hash of each key's last value is kept in a temporary SQLite database that is deleted when the
process exits, so memory use is bounded regardless of the number of records.
"""

from __future__ import annotations

import hashlib
import sqlite3
from typing import TYPE_CHECKING

from kvctl.transfer.loader import DOUBTS_MORE

if TYPE_CHECKING:
    from kvctl.client import Client, Pending

KEPT_AT_ONCE = 1000
NAMED_MAX = 20


class Comparison:
    """A log of the values sent to a store. Call `record` for each write, then `verify`."""

    def __init__(self) -> None:
        self.equal = 0
        self.differing: list[str] = []
        """The first few keys whose value is different or missing."""
        self.differ = 0
        self.unread = 0
        """The number of keys that could not be read."""
        self._file = sqlite3.connect("")
        self._file.execute("CREATE TABLE sent (key BLOB PRIMARY KEY, hash BLOB) WITHOUT ROWID")
        self._fresh: dict[bytes, bytes] = {}

    def note(self, key: bytes, value: bytes | None) -> None:
        """Record the value sent for a key. None means that the key was deleted."""
        self._fresh[key] = _hash_of(value)
        if len(self._fresh) >= KEPT_AT_ONCE:
            self._keep()

    def forget(self, key: bytes) -> None:
        """Exclude a key from verification because the store rejected its write."""
        self._keep()
        self._file.execute("DELETE FROM sent WHERE key = ?", (key,))

    def compare(self, client: Client, in_flight: int) -> None:
        """Read every key back and compare its value with the one sent.

        After many consecutive failures, stop and count the remaining keys as unreadable.
        """
        failures = 0

        def on_read(pending: Pending) -> None:
            nonlocal failures
            failures = 0 if pending.error is None else failures + 1
            if pending.error is not None:
                self.unread += 1
                return
            result = pending.result()
            [value] = result.values or (None,)
            if _hash_of(value) == self._hash_sent(result.key):
                self.equal += 1
                return
            self.differ += 1
            if self.differ <= NAMED_MAX:
                self.differing.append(result.text)

        with client.batch(in_flight) as batch:
            self._keep()
            keys = self._file.execute("SELECT key FROM sent")
            for (key,) in keys:
                batch.get(key, on_done=on_read)
                if failures > in_flight + DOUBTS_MORE:
                    self.unread += sum(1 for _ in keys)

    def _hash_sent(self, key: bytes) -> object:
        return self._file.execute("SELECT hash FROM sent WHERE key = ?", (key,)).fetchone()[0]

    def _keep(self) -> None:
        self._file.executemany("REPLACE INTO sent VALUES (?, ?)", self._fresh.items())
        self._fresh.clear()


def _hash_of(value: bytes | None) -> bytes:
    return b"" if value is None else hashlib.blake2b(value, digest_size=16).digest()
