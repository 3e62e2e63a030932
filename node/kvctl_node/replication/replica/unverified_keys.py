"""Unverified keys, whose record replaced a corrupt one and may be older than it.

Suppose that a replica acknowledges a write and the record is later corrupted. The replica then gets
a replacement from read repair, anti-entropy or the next put. The replacement may predate the
acknowledged write or lack a sibling. If it counted toward reads, this replica and one that never
received the write could form a read quorum that misses the write:

1. n1 and n2 acknowledge v2, while n3 still holds v1.
2. The record on n1 is corrupted, and anti-entropy replaces it with v1 from n3.
3. A read with R=2 queries n1 and n3. It returns v1 and misses v2, although R + W > N.

The key is therefore *unverified* on that replica. Its record is merged into reads but does not
count toward R, and it is not authoritative for scans, tombstone GC or the rebuild of other nodes.
Other keys are unaffected. The key is verified once it has been exchanged with all other replicas,
because a write that is still in flight may be on only one of them. Anti-entropy starts immediately,
and usually needs one round trip per replica.

A key is durably marked in the same turn that replaces the corrupt record. The set stays small: a
heavily corrupted SSTable is discarded entirely, and a node with more than `UNVERIFIED_KEYS_MAX`
such keys rebuilds all its data.
"""

from collections.abc import Iterable

import msgspec

from kvctl_node.ports import StorageEngine

UNVERIFIED_KEYS_MAX = 256
UNVERIFIED_KEYS = "doubted_keys"
"""Metadata key: the encoded list of unverified keys."""

_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(list[bytes])


class UnverifiedKeys:
    """The durable set of this node's unverified keys, which `ReplicaAuthority` maintains."""

    def __init__(self, storage: StorageEngine) -> None:
        self._storage = storage
        stored = storage.metadata(UNVERIFIED_KEYS)
        self.keys = set(_decoder.decode(stored) if stored else ())
        self.overflowed = False
        """Whether the set exceeded its limit, which starts a full rebuild in this turn."""

    def add(self, key: bytes) -> None:
        """Mark a key as unverified because its record is corrupt, durably with this turn."""
        if key not in self.keys and len(self.keys) >= UNVERIFIED_KEYS_MAX:
            self.overflowed = True
            return
        self.keys.add(key)
        self._persist()

    def discard(self, keys: Iterable[bytes]) -> None:
        """Remove keys that have been verified or dropped, durably with this turn."""
        self.keys.difference_update(keys)
        self._persist()

    def clear(self) -> None:
        """Empty the set, because a full rebuild covers every key."""
        self.overflowed = False
        self.discard(tuple(self.keys))

    def _persist(self) -> None:
        self._storage.set_metadata(UNVERIFIED_KEYS, _encode(sorted(self.keys)))

    def check_invariants(self) -> None:
        """Assert that the set is within its size limit."""
        assert len(self.keys) <= UNVERIFIED_KEYS_MAX
