"""After a load into another store: is everything there as it was sent?

Who moves away from a store wants to know that before it is switched off. An acknowledged write is
not enough: in a store where the last writer wins, a value that was written there with a clock ahead
hides the new one.

The last value of each key is kept as a hash, in a file of SQLite's own that goes with the process.
So the memory stays bounded, however many records there are.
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
    """What was sent: `note` each record, and `compare` in the end."""

    def __init__(self) -> None:
        self.equal = 0
        self.differing: list[str] = []
        """Keys with another value, or none; the first few."""
        self.differ = 0
        self.unread = 0
        """Keys that could not be read."""
        self._file = sqlite3.connect("")
        self._file.execute("CREATE TABLE sent (key BLOB PRIMARY KEY, hash BLOB) WITHOUT ROWID")
        self._fresh: dict[bytes, bytes] = {}

    def note(self, key: bytes, value: bytes | None) -> None:
        """A record that is sent; None: one that deletes the key."""
        self._fresh[key] = _hash_of(value)
        if len(self._fresh) >= KEPT_AT_ONCE:
            self._keep()

    def forget(self, key: bytes) -> None:
        """A record that was refused: what the store has of the key is not ours."""
        self._keep()
        self._file.execute("DELETE FROM sent WHERE key = ?", (key,))

    def compare(self, client: Client, in_flight: int) -> None:
        """Read every key back. After a long row of failures the others count as unread."""
        failures = 0

        def on_read(pending: Pending) -> None:
            nonlocal failures
            failures = 0 if pending.error is None else failures + 1
            if pending.error is not None:
                self.unread += 1
                return
            found = pending.result()
            [value] = found.values or (None,)
            if _hash_of(value) == self._hash_sent(found.key):
                self.equal += 1
                return
            self.differ += 1
            if self.differ <= NAMED_MAX:
                self.differing.append(found.text)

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
