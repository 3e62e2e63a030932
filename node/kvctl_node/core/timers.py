"""Timer-driven work, which runs as the last step of a turn.

Probes, consensus, anti-entropy, hinted handoff, tombstone GC and request deadlines all have timers,
as do some runtime components. Polling them all is a large part of a small turn. While the node
receives only puts and gets, it therefore polls only when a timer is due, and every `INTERVAL_S` to
pick up the deadlines of new requests.

The timers are polled in the current turn in three other cases:

* Any other message arrived, because it may have created work that is due immediately.
* A timer woke the node.
* A put or get found a corrupt record. The recovery state must be durable before any response is
  sent.
"""

import math
from collections.abc import Callable, Sequence
from typing import Protocol

from kvctl_node.core.wiring import NodeParts
from kvctl_node.ports import Instant

INTERVAL_S = 0.02
"""The polling interval for timers while the node handles only puts and gets."""


class Timed(Protocol):
    """A component with timer-driven work."""

    def on_tick(self, now: Instant) -> None:
        """Perform any work that is due."""

    def next_s(self) -> float:
        """Return the monotonic time at which work is next due, or infinity if there is none."""


class Timers:
    """The scheduler that polls the timers of all components of a node."""

    def __init__(self, parts: NodeParts, on_peer_lost: Callable[[str, str, Instant], None]) -> None:
        """Create the scheduler. `on_peer_lost` receives each peer that times out, and a reason."""
        self.poll_requested = True
        """Whether to poll the timers in this turn even if none is due."""
        self.has_polled = True
        """Whether the last turn polled the timers. If so, the runtime also does its upkeep."""
        self.runtime_timers: Sequence[Timed] = ()
        """Timers of runtime components, which are polled first."""
        self.next_poll_s = -math.inf
        """Monotonic time of the next poll: when a timer is due, or after `INTERVAL_S`."""
        self._on_peer_lost = on_peer_lost
        self._consensus, self._membership = parts.consensus, parts.membership
        self._requests, self._disk_check = parts.requests.in_flight, parts.stale_disk_check
        self._replication_tasks: Sequence[Timed] = (
            parts.anti_entropy,
            parts.tombstone_gc,
            parts.clock_gc,
            parts.stray_cleanup,
            parts.handoff,
        )
        self._replica = parts.replica
        self._stability, self._authority = parts.replica.stability, parts.authority

    def on_tick(self, now: Instant, *, woken: bool = False) -> None:
        """Run the work that is due, if this turn needs to poll the timers. HOT PATH.

        `woken` is true if the turn has no input, which means that a timer woke the node.
        """
        is_due = woken or now.monotonic_s >= self.next_poll_s
        self.has_polled = is_due or self.poll_requested or self._authority.has_new_corruption
        if not self.has_polled:
            return
        self.poll_requested, self.next_poll_s = False, now.monotonic_s + INTERVAL_S
        clock = self._membership.clock  # This turn may have corrected it since `now` was read.
        self._replica.on_tick(clock.wall_ms + clock.correction_ms)
        for part in self.runtime_timers:
            part.on_tick(now)
        if now.monotonic_s >= self._consensus.next_s:
            self._consensus.on_tick(now, self._membership.liveness.reachable)
        if self._authority.knows_ring:
            self._requests.on_tick(now)
            if self._authority.needs_disk_check:
                self._disk_check.on_tick(now)
            if self._may_replicate:  # The check may have just finished.
                for part in self._replication_tasks:
                    part.on_tick(now)
        if now.monotonic_s >= self._membership.next_s():
            for peer in self._membership.on_tick(now):
                self._on_peer_lost(peer, "silent", now)
            self._stability.is_cluster_clean = self._membership.is_cluster_clean
            self._replica.trim_policy.on_membership_tick(now)

    @property
    def _may_replicate(self) -> bool:
        return not (self._authority.needs_disk_check or self._authority.is_blocked)

    def next_s(self) -> float:
        """Return the monotonic time at which the earliest timer is due."""
        parts = list(self.runtime_timers)
        if self._authority.knows_ring:
            parts.append(self._requests)
            if self._authority.needs_disk_check:
                parts.append(self._disk_check)
            if self._may_replicate:
                parts += self._replication_tasks
        due_s = [part.next_s() for part in parts]
        next_s = min(self._membership.next_s(), self._consensus.next_s, *due_s)
        self.next_poll_s = min(self.next_poll_s, next_s)
        return next_s
