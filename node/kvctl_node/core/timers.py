"""What a node does by itself, when its time has come: the last step of a turn.

Probes, votes, comparisons, hints, reaping and deadlines all have timers, and so have some parts of
the process around the node. To ask each of them costs a fifth of a small turn. So while only puts
and gets come in, they are asked when one is due, and every `INTERVAL_S` for the deadlines of new
requests.

Any other message may leave a part with a next step to take at once, and so does a timer that has
woken the node: then they are asked in that very turn. So does a put or get that finds a damaged
record: what becomes of it has to be durable before anybody is answered.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import Protocol

from kvctl_node.core.wiring import NodeParts
from kvctl_node.ports import Instant

INTERVAL_S = 0.02
"""How often timers are looked at while there are only puts and gets to handle."""


class Timed(Protocol):
    """A part that has something to do at times."""

    def on_tick(self, now: Instant) -> None:
        """Do what is due, if anything."""

    def next_s(self) -> float:
        """When that is, on the monotonic clock; infinity for never."""


class Timers:
    """The timers of all parts of a node."""

    def __init__(self, parts: NodeParts, lose: Callable[[str, str, Instant], None]) -> None:
        """`lose` is told of each peer that fell silent, and why that is thought."""
        self.wanted = True
        """Whether this turn has to look at them, whatever the time."""
        self.has_looked = True
        """Whether the last turn did. Then the storage and the process are looked after, too."""
        self.knows_ring = False
        """Without the ring nobody knows whose the data is, and it is left alone."""
        self.of_process: Sequence[Timed] = ()
        """They come first."""
        self.look_s = -math.inf
        """When to look again: one is due then, or `INTERVAL_S` has passed."""
        self._lose = lose
        self._agreement, self._membership = parts.agreement, parts.membership
        self._requests, self._screening = parts.requests.in_flight, parts.screening
        self._of_a_trusted_disk: Sequence[Timed] = (
            parts.anti_entropy,
            parts.reaping,
            parts.strays,
            parts.handoff,
        )
        self._shared, self._doubted = parts.replica.shared, parts.replica.doubted

    def on_tick(self, now: Instant, *, woken: bool = False) -> None:
        """Do whatever has fallen due, if it is time to look. HOT PATH.

        `woken`: nothing came in, so a timer has woken the node.
        """
        is_time = woken or now.monotonic_s >= self.look_s
        self.has_looked = is_time or self.wanted or self._doubted.is_news
        if not self.has_looked:
            return
        self.wanted, self.look_s = False, now.monotonic_s + INTERVAL_S
        for part in self.of_process:
            part.on_tick(now)
        if now.monotonic_s >= self._agreement.next_s:
            self._agreement.on_tick(now, self._membership.liveness.reachable)
        if self.knows_ring:
            self._requests.on_tick(now)
            if self._screening.active:
                self._screening.on_tick(now)
            if not self._screening.active:  # it may have ended just now
                for part in self._of_a_trusted_disk:
                    part.on_tick(now)
        if now.monotonic_s >= self._membership.next_s():
            for peer in self._membership.on_tick(now):
                self._lose(peer, "silent", now)
            self._shared.nobody_keeps_hints = self._membership.nobody_keeps_hints

    def next_s(self) -> float:
        """When there is something to do next, on the monotonic clock."""
        parts = list(self.of_process)
        if self.knows_ring:
            parts.append(self._requests)
            parts += [self._screening] if self._screening.active else self._of_a_trusted_disk
        due_s = [part.next_s() for part in parts]
        next_s = min(self._membership.next_s(), self._agreement.next_s, *due_s)
        self.look_s = min(self.look_s, next_s)
        return next_s
