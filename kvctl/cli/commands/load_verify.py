"""Read-back verification of the records loaded into an external store.

A user who is migrating needs to know that the data arrived before shutting down the old store. An
acknowledgment is not enough: in a last-write-wins store, an existing value with a future timestamp
hides the new write.

A hash of each key's last value is kept in a temporary SQLite database that is deleted when the
process exits, so memory use is bounded regardless of the number of records.
"""

import hashlib
import sqlite3
import time
from typing import TYPE_CHECKING

from kvctl.transfer.writes.outage import FAILURE_MARGIN

if TYPE_CHECKING:
    from kvctl.client.batch_protocols import TimedRequest
    from kvctl.extensions.targets.client_adapter import StoreClient

INSERT_BATCH_SIZE = 1000
LISTED_KEYS_MAX = 20


class LoadVerifier:
    """A log of the values sent to a store. Call `record` for each write, then `verify`."""

    def __init__(self) -> None:
        self.matched = 0
        self.mismatched_keys: list[str] = []
        """The first few keys whose value is different or missing."""
        self.mismatched = 0
        self.expired = 0
        """The number of keys that were missing because they had expired since the write."""
        self.unreadable = 0
        """The number of keys that could not be read."""
        self._db = sqlite3.connect("")
        self._db.execute(
            "CREATE TABLE sent (key BLOB PRIMARY KEY, hash BLOB, expires_ms INTEGER) WITHOUT ROWID"
        )
        self._buffer: dict[bytes, tuple[bytes, bytes, int | None]] = {}

    def record(self, key: bytes, value: bytes | None, expires_ms: int | None = None) -> None:
        """Record the value sent for a key. None means that the key was deleted."""
        self._buffer[key] = (key, _hash_value(value), expires_ms)
        if len(self._buffer) >= INSERT_BATCH_SIZE:
            self._flush()

    def discard(self, key: bytes) -> None:
        """Exclude a key from verification because the store rejected its write."""
        self._flush()
        self._db.execute("DELETE FROM sent WHERE key = ?", (key,))

    def verify(self, client: StoreClient, in_flight: int) -> None:
        """Read every key back and compare its value with the one sent.

        After many consecutive failures, stop and count the remaining keys as unreadable.
        """
        failures = 0

        def on_read(pending: TimedRequest) -> None:
            nonlocal failures
            failures = 0 if pending.error is None else failures + 1
            if pending.error is not None:
                self.unreadable += 1
                return
            result = pending.result()
            [value] = result.values or (None,)
            expected_hash, expires_ms = self._db.execute(
                "SELECT hash, expires_ms FROM sent WHERE key = ?", (result.key,)
            ).fetchone()
            if _hash_value(value) == expected_hash:
                self.matched += 1
                return
            if value is None and expires_ms is not None and expires_ms <= time.time() * 1000:
                self.expired += 1
                return
            self.mismatched += 1
            if self.mismatched <= LISTED_KEYS_MAX:
                self.mismatched_keys.append(result.text)

        with client.batch(in_flight) as batch:
            self._flush()
            keys = self._db.execute("SELECT key FROM sent")
            for (key,) in keys:
                batch.get(key, on_done=on_read)
                if failures > in_flight + FAILURE_MARGIN:
                    self.unreadable += sum(1 for _ in keys)

    def _flush(self) -> None:
        self._db.executemany("REPLACE INTO sent VALUES (?, ?, ?)", self._buffer.values())
        self._buffer.clear()


def _hash_value(value: bytes | None) -> bytes:
    return b"" if value is None else hashlib.blake2b(value, digest_size=16).digest()
