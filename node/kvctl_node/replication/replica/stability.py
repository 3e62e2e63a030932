"""Copies that all N primaries were seen to hold, so that something of them may be forgotten.

Two parts of a record may be shortened only if no older copy can be left anywhere: the clock
(`causality.truncation`) and the remembered requests (`causality.recent_requests`). An overwriting
put shows whether all primaries held the same copy, because a replica with another copy reports it
with its acknowledgement. The coordinator remembers this in memory. If it forgets, the record stays
longer until the next such put.

What is not at a primary may still lie in a hint. So nothing counts while any member keeps a hint,
or does not answer: members gossip whether they keep any (`kvctl_node.membership`). Source of the
rule: ours; Riak prunes by size and age alone, and Dynamo has no request ids.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Collection
from typing import Final

from kvctl_node.causality.idempotency import Applied, RecentRequests, decode_recent
from kvctl_node.ports import Record

NOTED_KEYS_MAX: Final = 16384
COMPARED_FROM: Final = 8
"""Shorter memories are left as they are unless they are settled as a whole: to tell the settled
requests from the others takes longer than to keep some more."""


class SharedCopies:
    """What the node's own puts showed, for the keys that were put last."""

    def __init__(self) -> None:
        self._noted: OrderedDict[bytes, tuple[bytes, bytes]] = OrderedDict()
        """Key → digest and requests of a copy; never its values, which may be large."""
        self.nobody_keeps_hints = False
        """Whether all members answer, and keep nothing that belongs elsewhere."""

    def note(self, key: bytes, record: Record) -> None:
        """All N primaries hold this copy, made from one that they all held."""
        noted = self._noted
        noted[key] = (record.digest, record.recent)
        noted.move_to_end(key)
        if len(noted) > NOTED_KEYS_MAX:
            noted.popitem(last=False)

    def forget_all(self) -> None:
        """Other nodes are primaries now."""
        self._noted.clear()

    def settled_requests(
        self, key: bytes, recent: bytes, requests: RecentRequests
    ) -> Collection[Applied]:
        """Those of a copy's requests that have no dot which some primary does not know.

        `recent` are the same requests, encoded. If all are settled, the answer is their tuple.
        """
        noted = self._noted.get(key)
        if noted is None or not self.nobody_keeps_hints:
            return ()
        if noted[1] == recent:
            return requests.applied
        if len(requests.applied) < COMPARED_FROM:
            return ()
        return frozenset(decode_recent(noted[1]).applied)

    def is_everywhere(self, key: bytes, digest: bytes) -> bool:
        """Whether all primaries were seen to hold the copy with this digest, and nobody a hint."""
        noted = self._noted.get(key)
        return self.nobody_keeps_hints and noted is not None and noted[0] == digest
