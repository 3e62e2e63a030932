"""The queue of hints for one target, as far as memory knows of it.

A target is a node, or all owners of a key in another data center together: `@b`.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Final, NamedTuple

from kvctl_node.ports import Hint, HintedKey, Instant
from kvctl_node.ports.outbox import Outbox, names_of
from kvctl_node.protocol.admin_messages import HintQueueRow
from kvctl_node.replication.task import Conversation

CENTER_MARK: Final = "@"
"""Begins the name of a target that is a data center."""


class Sent(NamedTuple):
    """A copy that was sent."""

    place: HintedKey
    there: list[str]
    """Who is to acknowledge it."""
    absent: tuple[str, ...]
    """Owners in another data center that it could not be sent to."""


class Queue:
    """How much is kept for a target, and how it is brought there."""

    def __init__(self, talk: Conversation) -> None:
        self.talk = talk
        self.cursor = 0
        """Number after which to go on; 0 begins with the first hint."""
        self.count = 0
        self.bytes = 0
        self.oldest_ms = 0
        self.delivered = 0
        self._news: dict[str, list[bytes]] = defaultdict(list)
        """Kind of event → the keys that it has still to tell of."""

    def on_kept(self, hint: Hint, key: bytes) -> None:
        """The target has missed a write of the key."""
        self.count += 1
        self.bytes += hint.size_bytes
        self.oldest_ms = min(self.oldest_ms or hint.since_ms, hint.since_ms)
        self._news["hint_stored"].append(key)

    def on_delivered(self, key: bytes) -> None:
        """The target has the copy of the key."""
        self.delivered += 1
        self._news["hint_delivered"].append(key)

    def on_gone(self, size_bytes: int) -> None:
        """There is one hint less."""
        self.count -= 1
        self.bytes -= size_bytes
        if not self.count:
            self.oldest_ms = 0

    def row(self, target: str, now: Instant, *, held: bool) -> HintQueueRow:
        """For people."""
        return HintQueueRow(
            target=target,
            count=self.count,
            bytes=self.bytes,
            oldest_ms=now.wall_ms - self.oldest_ms,
            delivered=self.delivered,
            held=held,
        )

    def tell(self, target: str, outbox: Outbox) -> None:
        """In events, what was stored and delivered since the last time."""
        for kind, keys in self._news.items():
            named = names_of(keys)
            outbox.record(kind, target=target, count=len(keys), queued=self.count, keys=named)
        self._news.clear()
