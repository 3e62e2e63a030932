"""What a turn wants sent: filled by the protocol core, flushed by the runtime after the commit.

All messages of one turn to one destination travel in one frame. They are sent only after everything
that the turn stored is durable ("persist, then send").
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import count
from typing import Any, Final

import msgspec

from kvctl_node.protocol.client_messages import ReplyMessage
from kvctl_node.protocol.event_clock import TraceClock
from kvctl_node.protocol.peer_messages import PeerMessage


def names_of(keys: Sequence[bytes]) -> list[str]:
    """Keys as an event names them: the first few."""
    return [key.decode("utf-8", "replace") for key in keys[:KEYS_NAMED_MAX]]


class Event(msgspec.Struct, frozen=True, gc=False):
    """Something worth telling people: one line of `kvctl events`, one fact for the dashboard."""

    kind: str
    fields: dict[str, Any]
    clock: dict[str, int] = {}
    """{node: events that came before or are this one} (`kvctl_node.protocol.event_clock`)."""


KEYS_NAMED_MAX: Final = 16
"""The most keys that one event names."""
_BURST: Final = 64.0
_EVENTS_PER_SKIP_REPORT: Final = 4
"""Skipped writes are reported at a fraction of the sampling rate, to keep the cost low."""
_SKIP_REPORT_INTERVAL_MAX_S: Final = 2.0


class Outbox:
    """Messages by destination, in the order they were added, and events."""

    def __init__(
        self, trace: TraceClock | None = None, *, first_id: int = 1, told_per_s: int = 16
    ) -> None:
        """`told_per_s`: events about single writes that each of three nodes records, after a burst;
        0: all of them."""
        self.trace = trace or TraceClock()
        """Counts the events; every peer frame carries it."""
        self.ring_epoch = 0
        """The epoch of the ring in force, which every peer frame carries, too."""
        self.next_id: Callable[[], int] = count(first_id).__next__
        """The id of a message that asks for an answer. It is unique over restarts, so that a late
        answer to an earlier process matches nothing."""
        self.to_peers: dict[str, list[PeerMessage]] = {}
        self.to_clients: dict[bytes, list[ReplyMessage]] = {}
        self.events: list[Event] = []
        self._told_per_s = self._own_told_per_s = float(told_per_s)
        self._told_left, self._told_s = _BURST, 0.0
        self._silent_until_s = 0.0
        """No write is told of before; 0 if one may be at once."""
        self.skipped_writes = 0
        """Coordinated writes that got no `key_written` event and have not been reported yet."""
        self.skip_report_s = 0.0
        """Earliest monotonic time at which skipped writes are reported again."""

    def send(self, peer: str, message: PeerMessage) -> None:
        """Queue a message for another node."""
        self.to_peers.setdefault(peer, []).append(message)

    def send_to_all(self, peers: Iterable[str], message: PeerMessage) -> None:
        """Queue one message for several nodes."""
        for peer in peers:
            self.to_peers.setdefault(peer, []).append(message)

    def reply(self, client: bytes, message: ReplyMessage) -> None:
        """Queue an answer for a client, known by its socket identity."""
        self.to_clients.setdefault(client, []).append(message)

    def reply_all(self, client: bytes, messages: list[ReplyMessage]) -> None:
        """Queue answers for one client, if there are any."""
        if messages:
            self.to_clients.setdefault(client, []).extend(messages)

    def record(self, kind: str, **fields: Any) -> None:
        """Queue an event; the runtime adds time, node and sequence number."""
        self.events.append(Event(kind, fields, self.trace.advance()))

    def share_telling(self, nodes: int) -> None:
        """More than three nodes tell as many writes together as three do.

        Every event changes the clock that all frames carry from then on, to all nodes.
        """
        self._own_told_per_s = self._told_per_s * min(1.0, 3 / nodes)
        self._silent_until_s = 0.0

    def may_tell(self, now_s: float) -> bool:
        """Whether another event about a single write may be recorded, at that monotonic time.

        A few writes are all recorded. Of many writes only a few a second are, so that events cost
        little; unless all are wanted.
        """
        if now_s < self._silent_until_s:
            return False
        if not self._told_per_s:
            return True
        left = self._told_left + max(0.0, now_s - self._told_s) * self._own_told_per_s
        self._told_left, self._told_s = min(_BURST, left) - 1.0, max(now_s, self._told_s)
        if self._told_left < 1.0:
            self._silent_until_s = now_s + (1.0 - self._told_left) / self._own_told_per_s
        return True

    def report_skipped_writes(self, now_s: float) -> None:
        """Record how many writes sampling has skipped, unless the last report was too recent.

        The first write of a gap is therefore reported before its client gets a reply.
        """
        if self.skipped_writes and now_s >= self.skip_report_s:
            self.record("writes_skipped", count=self.skipped_writes)
            interval_s = _EVENTS_PER_SKIP_REPORT / self._own_told_per_s
            self.skipped_writes = 0
            self.skip_report_s = now_s + min(interval_s, _SKIP_REPORT_INTERVAL_MAX_S)

    def clear(self) -> None:
        """Forget everything: it was flushed, or must never be sent."""
        self.to_peers = {}
        self.to_clients = {}
        self.events = []
