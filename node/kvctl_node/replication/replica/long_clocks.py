"""The keys whose vector clocks exceed their limit, and the entries that they may drop.

The replica queues a key whenever it stores a long clock, `replication.clock_gc` finds the obsolete
entries, and the next write prunes them. Both tables are bounded and kept in memory. A key that is
missing from them is queued again by its next write.
"""

from collections import OrderedDict
from typing import Final

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext
from kvctl_node.causality.dvvset import decode_context

KEYS_MAX: Final = 16384


class LongClocks:
    """The queue of long clocks to check, and the results of earlier checks."""

    def __init__(self) -> None:
        self.queued: set[bytes] = set()
        self.has_dropped_stray = True
        """Whether a record of another node's key may have been dropped since the last query."""
        self._obsolete: OrderedDict[bytes, bytes] = OrderedDict()

    def enqueue(self, key: bytes) -> None:
        """Request a check of the key's clock, unless the queue is full."""
        if len(self.queued) < KEYS_MAX:
            self.queued.add(key)

    def take_queued(self) -> list[bytes]:
        """Empty the queue and return its keys."""
        keys, self.queued = sorted(self.queued), set()
        return keys

    def mark_obsolete(self, key: bytes, entries: bytes) -> None:
        """Record that the encoded context `entries` covers no version that exists anywhere."""
        self._obsolete[key] = entries
        self._obsolete.move_to_end(key)
        if len(self._obsolete) > KEYS_MAX:
            self._obsolete.popitem(last=False)

    def obsolete_entries(self, key: bytes) -> CausalContext:
        """Return the entries that the key's clock may drop."""
        entries = self._obsolete.get(key)
        return EMPTY_CONTEXT if entries is None else decode_context(entries)
