"""Doubted copies: a copy that replaced a damaged record may be older than that record was.

A replica acknowledges a write, and its record is damaged afterwards. Later it gets a copy again,
from read repair, from a comparison, or with the next put. That copy may be older than the
acknowledged write, or lack a sibling. If it counted in reads, this replica and one that never had
the write would form a read quorum that misses the write:

    n1  v2, damaged     n2  v2      n3  v1            v2 was acknowledged by n1 and n2
    n1  v1 ◀──────────────────────── n3               a comparison mends n1 from n3
    read R=2 of n1, n3: v1                            v2 missed, though R + W > N

So the key is *doubted* at that replica: its copy is merged into every read and counts in none, nor
does it answer for the key otherwise (scans, reaping, the rebuilding of others). All other keys do.
The doubt ends when the copy was exchanged with enough co-owners, as many as a rebuilding node needs
(`Filling.is_enough`). Anti-entropy does that at once: if the co-owners can be reached, it usually
takes one round trip.

Doubted keys are durable with the very turn that replaces the damaged record. There are few: a table
full of damage is given up as a whole, and a node with more than `DOUBTED_MAX` rebuilds itself.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from kvctl_node.ports import StorageEngine

DOUBTED_MAX = 256
DOUBTED_KEYS = "doubted_keys"
"""Metadata: the encoded list of keys."""

_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(list[bytes])


class DoubtedCopies:
    """The keys that are doubted here."""

    def __init__(self, storage: StorageEngine) -> None:
        self._storage = storage
        kept = storage.metadata(DOUBTED_KEYS)
        self.keys = set(_decoder.decode(kept) if kept else ())
        self.overflowed = False
        """There were too many: the node rebuilds itself, beginning with this turn."""
        self.is_news = bool(self.keys)
        """Some key is doubted since anti-entropy last looked, which it does in the same turn."""

    def __contains__(self, key: bytes) -> bool:
        return key in self.keys

    def __len__(self) -> int:
        return len(self.keys)

    def add(self, key: bytes) -> None:
        """The record is damaged: whatever replaces it is doubted. Durable with this turn."""
        self.is_news = True
        if key not in self.keys and len(self.keys) >= DOUBTED_MAX:
            self.overflowed = True
            return
        self.keys.add(key)
        self._keep()

    def settle(self, keys: Iterable[bytes]) -> None:
        """These are authoritative again, or not here any more; durable with this turn."""
        self.keys.difference_update(keys)
        self._keep()

    def clear(self) -> None:
        """The whole node is in doubt from now on (`Filling`)."""
        self.overflowed = False
        self.settle(tuple(self.keys))

    def _keep(self) -> None:
        self._storage.set_metadata(DOUBTED_KEYS, _encode(sorted(self.keys)))

    def check_invariants(self) -> None:
        """Assert that the bound is kept."""
        assert len(self.keys) <= DOUBTED_MAX
