"""The Paxos promises that this node has made for linearizable keys.

A promise must survive a crash, but writing each one would double the cost of a put. Promises
therefore live in memory, between two node-wide bounds:

* The **ceiling** is durable, and no promise exceeds it. It rises in large steps, and is synced to
  disk at any durability setting.
* Every key counts as promised at the **floor**. After a restart, the floor equals the ceiling.

A promise is needed only until the key's record reaches its ballot, so the table holds little more
than the rounds in flight. Whenever the node forgets a ballot, because it evicts a promise or drops
a record, it raises the floor. A key's revisions therefore keep growing after its tombstone is
reaped.
"""

from typing import Final

from kvctl_node.ports import StorageEngine

CEILING: Final = "ballot_ceiling"
"""Metadata key: the ceiling, as a decimal number."""
CEILING_STEP: Final = 1000
PROMISES_MAX: Final = 65_536


class Promises:
    """The highest ballot that this node has promised for each key."""

    def __init__(self, storage: StorageEngine) -> None:
        self._storage = storage
        self.ceiling = int(storage.metadata(CEILING) or b"0")
        self._floor = self.ceiling
        self._by_key: dict[bytes, int] = {}

    def promised(self, key: bytes) -> int:
        """Return the key's promise. The ballot of its record may be higher."""
        return max(self._floor, self._by_key.get(key, 0))

    def promise(self, key: bytes, ballot: int) -> None:
        """Record a promise, which is covered by the ceiling once this turn commits."""
        if len(self._by_key) >= PROMISES_MAX:
            self.raise_floor(max(self._by_key.values()))
            self._by_key.clear()
        self._by_key[key] = ballot
        self._cover(ballot)

    def on_accepted(self, key: bytes, ballot: int) -> None:
        """Forget the key's promise, because its record now holds a ballot that is no lower."""
        self._by_key.pop(key, None)
        self._cover(ballot)

    def raise_floor(self, ballot: int) -> None:
        """Promise `ballot` for every key."""
        self._floor = max(self._floor, ballot)
        self._cover(ballot)

    def _cover(self, ballot: int) -> None:
        """Raise the ceiling to the next multiple of its step, if `ballot` exceeds it."""
        if ballot > self.ceiling:
            self.ceiling = ballot + -ballot % CEILING_STEP
            self._storage.set_metadata(CEILING, str(self.ceiling).encode())
            self._storage.sync()
