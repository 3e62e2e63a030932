"""The output buffer of a turn, filled by the protocol core and flushed by the runtime.

The runtime sends the messages only after the turn's writes are durable ("persist, then send"), in a
single frame per destination. Only replica writes can leave sooner (`kvctl_node.core.early_writes`).
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import count
from typing import Final

from msgspec.structs import replace

from kvctl_node.protocol.client_messages import ReplyMessage
from kvctl_node.protocol.event_clock import EventClock
from kvctl_node.protocol.events import NodeEvent, WritesSkipped
from kvctl_node.protocol.peer_messages import PeerMessage


def format_event_keys(keys: Sequence[bytes]) -> list[str]:
    """Return the first `KEYS_NAMED_MAX` keys as text, for use in an event."""
    return [key.decode("utf-8", "replace") for key in keys[:KEYS_NAMED_MAX]]


KEYS_NAMED_MAX: Final = 16
"""Maximum number of keys listed in one event."""
_BURST: Final = 64.0
_EVENTS_PER_SKIP_REPORT: Final = 4
"""Skipped writes are reported at a fraction of the sampling rate, to keep the cost low."""
_SKIP_REPORT_INTERVAL_MAX_S: Final = 2.0


class Outbox:
    """The events and outgoing messages of a turn. Messages are queued in order per destination."""

    def __init__(
        self, trace: EventClock | None = None, *, first_id: int = 1, write_events_per_s: int = 16
    ) -> None:
        """Create an empty outbox.

        `write_events_per_s` limits the rate of per-write events after an initial burst, and 0
        disables the limit. The value is the rate for each node of a three-node cluster (see
        `scale_event_rate`).
        """
        self.event_clock = trace or EventClock()
        """The vector clock of this node's events, which is attached to every peer frame."""
        self.ring_epoch = 0
        """The epoch of the active ring, which is attached to every peer frame."""
        self.next_id: Callable[[], int] = count(first_id).__next__
        """Generator of request message IDs.

        IDs are unique across restarts, so a late response to an earlier process matches nothing.
        """
        self.to_peers: dict[str, list[PeerMessage]] = {}
        self.to_clients: dict[bytes, list[ReplyMessage]] = {}
        self.events: list[NodeEvent] = []
        self._base_rate_per_s = self._rate_per_s = float(write_events_per_s)
        self._tokens, self._refilled_s = _BURST, 0.0
        self._throttled_until_s = 0.0
        """Monotonic time before which no per-write event is recorded, or 0 if not throttled."""
        self.skipped_writes = 0
        """Coordinated writes that got no `key_written` event and have not been reported yet."""
        self.skip_report_s = 0.0
        """Earliest monotonic time at which skipped writes are reported again."""
        self.watched_prefixes: tuple[bytes, ...] = ()
        """The key prefixes whose writes are exempt from sampling."""

    def send(self, peer: str, message: PeerMessage) -> None:
        """Queue a message for another node."""
        self.to_peers.setdefault(peer, []).append(message)

    def send_to_all(self, peers: Iterable[str], message: PeerMessage) -> None:
        """Queue one message for several nodes."""
        for peer in peers:
            self.to_peers.setdefault(peer, []).append(message)

    def reply(self, client: bytes, message: ReplyMessage) -> None:
        """Queue a response for the client with the given socket identity."""
        self.to_clients.setdefault(client, []).append(message)

    def reply_all(self, client: bytes, messages: list[ReplyMessage]) -> None:
        """Queue several responses for one client. An empty list is ignored."""
        if messages:
            self.to_clients.setdefault(client, []).extend(messages)

    def record(self, event: NodeEvent) -> None:
        """Queue an event. The runtime adds the time, node name and sequence number."""
        self.events.append(replace(event, clock=self.event_clock.advance()))

    def scale_event_rate(self, nodes: int) -> None:
        """Scale this node's write event rate to the size of the cluster.

        A large cluster then logs no more write events in total than a three-node cluster. Events
        are costly in large clusters because each one changes the clock that is sent to every peer.
        """
        self._rate_per_s = self._base_rate_per_s * min(1.0, 3 / nodes)
        self._throttled_until_s = 0.0

    def sample_write_event(self, now_s: float) -> bool:
        """Return whether to record an event for a write at monotonic time `now_s`.

        A token bucket admits every write of a short burst, but only a few per second under
        sustained load, which keeps events cheap. If the limit is disabled, all writes are admitted.
        """
        if now_s < self._throttled_until_s:
            return False
        if not self._base_rate_per_s:
            return True
        tokens = self._tokens + max(0.0, now_s - self._refilled_s) * self._rate_per_s
        self._tokens, self._refilled_s = min(_BURST, tokens) - 1.0, max(now_s, self._refilled_s)
        if self._tokens < 1.0:
            self._throttled_until_s = now_s + (1.0 - self._tokens) / self._rate_per_s
        return True

    def admit_write_event(self, key: bytes, now_s: float) -> bool:
        """Return whether to record a coordinated write, and otherwise count it. HOT PATH."""
        if self.watched_prefixes and key.startswith(self.watched_prefixes):
            return True
        # The first test saves a call for nearly every write under load.
        if now_s >= self._throttled_until_s and self.sample_write_event(now_s):
            return True
        self.skipped_writes += 1
        return False

    def set_watched_prefixes(self, prefixes: Iterable[str]) -> None:
        """Replace the watched prefixes, after reporting the writes skipped under the old ones."""
        if self.skipped_writes:
            self._record_skipped_writes()
        self.skip_report_s = 0.0
        self.watched_prefixes = tuple(prefix.encode() for prefix in sorted(prefixes))

    def report_skipped_writes(self, now_s: float) -> None:
        """Record how many writes sampling has skipped, unless the last report was too recent.

        The first skipped write after a quiet period is therefore reported before its client gets a
        reply.
        """
        if self.skipped_writes and now_s >= self.skip_report_s:
            self._record_skipped_writes()
            interval_s = _EVENTS_PER_SKIP_REPORT / self._rate_per_s
            self.skip_report_s = now_s + min(interval_s, _SKIP_REPORT_INTERVAL_MAX_S)

    def _record_skipped_writes(self) -> None:
        watched = tuple(prefix.decode() for prefix in self.watched_prefixes)
        self.record(WritesSkipped(self.skipped_writes, watched))
        self.skipped_writes = 0

    def clear(self) -> None:
        """Discard all queued output, either after a flush or because it must never be sent."""
        self.to_peers = {}
        self.to_clients = {}
        self.events = []
