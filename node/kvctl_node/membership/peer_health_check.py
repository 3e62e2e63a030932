"""Direct health checks: a peer is reachable only after it has responded to a probe.

    disconnected ──connection opens──▶ unverified ──response──▶ reachable
         ▲                                ▲                         │
         └──── connection closes ─────────┴───── probe times out ───┘

A link is dead when its connection closes, which happens immediately if the peer is killed. It is
also dead when a probe gets no response for `link_dead_after_ms`, because a paused process keeps its
sockets open and a network partition is silent. The link comes back with a direct response to a
probe sent after the failure.

An incoming message proves only one direction, whereas a response proves both, so a one-way
partition makes the link dead at both ends. A coordinator checks reachability *before* it stores
anything. A write that cannot reach W replicas is thus rejected while it is still certain that
nothing was stored.

`membership.service` sends the probes, and this module tracks the results.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvctl_node.ports import Instant


class PeerLiveness:
    """The direct reachability of every peer. Times are in monotonic seconds."""

    def __init__(self, own_name: str, peers: Iterable[str], *, dead_after_ms: int) -> None:
        self._own_name = own_name
        self.peers: tuple[str, ...] = tuple(peers)
        self._dead_after_s = dead_after_ms / 1000
        self.last_received_s: dict[str, float] = {}
        """When a message last arrived from each peer. This does not prove reachability."""
        self.connected: set[str] = set()
        """The peers to which this node has an open connection."""
        self.reachable: set[str] = set()
        """The peers currently considered reachable. Every request reads this set."""
        self.awaiting_since_s: dict[str, float] = {}
        """When the oldest outstanding probe was sent, for each connected peer that has one."""
        self._probed_s: dict[str, float] = {}
        """When each peer was last probed."""
        self._min_sequence: dict[str, int] = {}
        """The lowest probe sequence number whose response makes each peer reachable again."""
        self.grace_until_s: dict[str, float] = {}
        """When the grace period ends for each newly joined peer that has not responded yet."""

    def set_peers(self, peers: Iterable[str], now: Instant) -> None:
        """Replace the set of peers, discarding the state of those that left.

        Open connections are remembered, because a peer can connect before the ring lists it.
        """
        before, self.peers = self.peers, tuple(peers)
        known = set(self.peers)
        self.reachable &= known
        for joined in known.difference(before):
            self.grace_until_s[joined] = now.monotonic_s + self._dead_after_s
        for times in (
            self.last_received_s,
            self.awaiting_since_s,
            self._probed_s,
            self.grace_until_s,
        ):
            for departed in times.keys() - known:
                del times[departed]
        for departed in self._min_sequence.keys() - known:
            del self._min_sequence[departed]

    # ------------------------------------------------------------ reachability

    def can_reach(self, node: str) -> bool:
        """Return whether `node` is considered reachable. This node always is."""
        return node == self._own_name or node in self.reachable

    def is_heard(self, peer: str, now: Instant) -> bool:
        """Return whether a connected peer is sending messages, even if it ignores probes."""
        silent_ms = self.ms_since_received(peer, now)
        return (
            peer in self.connected
            and silent_ms is not None
            and silent_ms < self._dead_after_s * 1000
        )

    def filter_reachable(self, nodes: tuple[str, ...]) -> tuple[str, ...]:
        """Return the reachable nodes among `nodes`, in the same order."""
        reachable = self.reachable
        own_name = self._own_name
        for node in nodes:
            if node != own_name and node not in reachable:
                return tuple(name for name in nodes if name == own_name or name in reachable)
        return nodes

    # ------------------------------------------------------------ link and probe events

    def on_link(self, peer: str, connected: bool, now: Instant) -> bool:
        """Record that a connection opened or closed. Return True if the peer was reachable."""
        self.awaiting_since_s.pop(peer, None)
        if connected:
            self.connected.add(peer)
        else:
            self.connected.discard(peer)
        was_reachable = peer in self.reachable
        self.reachable.discard(peer)
        return was_reachable

    def on_probe(self, peer: str, sequence: int, now: Instant) -> None:
        """Record an outgoing probe. Sequence numbers must increase and are never reused."""
        self._probed_s[peer] = now.monotonic_s
        if peer in self.connected:
            self.awaiting_since_s.setdefault(peer, now.monotonic_s)
        if peer not in self.reachable:
            self._min_sequence.setdefault(peer, sequence)

    def on_probe_response(self, peer: str, sequence: int, now: Instant) -> bool:
        """Record a probe response. Return True if it made the peer reachable again.

        The response does not count while the outgoing connection is down, because nothing more can
        be sent to the peer. Nor does it count if the probe predates the peer's failure.
        """
        if peer in self.reachable:
            self.awaiting_since_s.pop(peer, None)
            return False
        if peer not in self.connected or sequence < self._min_sequence.get(peer, sequence + 1):
            return False
        self.awaiting_since_s.pop(peer, None)
        self._min_sequence.pop(peer, None)
        self.grace_until_s.pop(peer, None)
        self.reachable.add(peer)
        return True

    # ------------------------------------------------------------ timeouts

    def expire_overdue(self, now: Instant, multiplier: int = 1) -> list[str]:
        """Mark peers unreachable after `multiplier` probe timeouts, and return them."""
        oldest_s = now.monotonic_s - self._dead_after_s * multiplier
        silent = [
            peer
            for peer, since_s in self.awaiting_since_s.items()
            if since_s <= oldest_s and peer in self.reachable
        ]
        self.reachable.difference_update(silent)
        if self.grace_until_s:
            expired = [
                name for name, until_s in self.grace_until_s.items() if until_s <= now.monotonic_s
            ]
            for peer in expired:
                del self.grace_until_s[peer]
        return silent

    def mark_unreachable(self, peer: str) -> bool:
        """Mark a peer unreachable until it responds again. Return True if it was reachable."""
        if peer not in self.reachable:
            return False
        self.reachable.remove(peer)
        return True

    def on_local_pause(self, now: Instant) -> None:
        """Restart all probe timeouts, because this node was stalled."""
        for peer in self.awaiting_since_s:
            self.awaiting_since_s[peer] = now.monotonic_s

    def is_probe_due(self, peer: str, now: Instant, *, pause_s: float) -> bool:
        """Return whether the peer is connected and has not been probed in the last `pause_s`."""
        if peer not in self.connected:
            return False
        probed_s = self._probed_s.get(peer)
        return probed_s is None or now.monotonic_s - probed_s >= pause_s

    def ms_since_received(self, peer: str, now: Instant) -> int | None:
        """Return the milliseconds since the peer's last message, or None if there was none."""
        received_s = self.last_received_s.get(peer)
        return None if received_s is None else int((now.monotonic_s - received_s) * 1000)

    def ms_unanswered(self, peer: str, now: Instant) -> int | None:
        """Return the age of the peer's oldest outstanding probe, or None if it has none."""
        since_s = self.awaiting_since_s.get(peer)
        return None if since_s is None else int((now.monotonic_s - since_s) * 1000)

    def check_invariants(self) -> None:
        """Assert that reachability is consistent with the connection and probe state."""
        assert self.reachable <= self.connected & set(self.peers)
        assert set(self.awaiting_since_s) <= self.connected
        assert self.reachable.isdisjoint(self._min_sequence), (
            "a reachable peer must have no pending proof"
        )
