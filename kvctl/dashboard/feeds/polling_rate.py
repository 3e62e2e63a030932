"""The live feed's polling rate: every second when the cluster is busy, every two when idle.

Only heartbeats change in an idle cluster, so polling less often saves CPU time. The first event
after an idle period triggers an immediate poll. A large cluster is polled less often, because each
response describes every node.
"""

import math

from kvctl.analysis.cluster_view.observation import NodeResponse
from kvctl.analysis.event_format import is_routine
from kvctl_node.protocol.events import (
    MemberAlive,
    MemberDown,
    MemberSuspected,
    NodeEvent,
    NodeStarted,
    PeerLate,
    PeerPrompt,
    PeerReachable,
    PeerUnreachable,
    QuorumChanged,
)

BUSY_INTERVAL_MS = 1000
IDLE_INTERVAL_MS = 2000
IDLE_AFTER_MS = 10_000
"""How long a cluster must be inactive to count as idle."""
POLL_GAP_MIN_MS = 250
"""The minimum time between two polls of the same node."""
FULL_RATE_NODES_MAX = 50
"""Beyond this size, the intervals grow with the square of the number of nodes."""
STATE_EVENTS = (
    *(NodeStarted, QuorumChanged, PeerReachable, PeerUnreachable),
    *(MemberSuspected, MemberDown, MemberAlive, PeerLate, PeerPrompt),
)
"""Events that trigger an immediate poll of the nodes involved.

The poll is needed because only responses, not events, update a node's state in the view.
"""


def poll_slowdown(nodes: int) -> int:
    """Return the factor that extends the polling intervals and deadlines for this many nodes."""
    return max(1, math.ceil((nodes / FULL_RATE_NODES_MAX) ** 2))


class PollSchedule:
    """A polling schedule that slows down when the cluster is idle.

    Idle time is measured from the last activity, using the observer's wall clock.
    """

    def __init__(self, now_ms: int, nodes: int = 1) -> None:
        self._last_activity_ms = now_ms
        self.slowdown = poll_slowdown(nodes)
        self.gap_min_s = max(POLL_GAP_MIN_MS, (self.slowdown - 1) * BUSY_INTERVAL_MS) / 1000
        """The delay of a poll that an event triggers. One failure causes events on every node."""

    def on_response(self, response: NodeResponse, now_ms: int) -> None:
        """Record activity if the node has requests, repairs, faults, hints or slow motion."""
        is_repairing = any(not pair.finished for pair in response.repair)
        is_busy = (
            response.operations or response.snapshot.in_flight or response.snapshot.slow_motion
        )
        if is_busy or is_repairing or response.faults or response.snapshot.hints:
            self._last_activity_ms = now_ms

    def on_event(self, event: NodeEvent, now_ms: int) -> bool:
        """Record an event.

        Return True if the event ends an idle period, in which case the caller should poll all
        nodes.
        """
        return not is_routine(event) and self.on_activity(now_ms)

    def on_activity(self, now_ms: int) -> bool:
        """Record activity, and return True if it ends an idle period."""
        was_idle = self.is_idle(now_ms)
        self._last_activity_ms = now_ms
        return was_idle

    def is_idle(self, now_ms: int) -> bool:
        """Return True if there has been no activity for `IDLE_AFTER_MS`."""
        return now_ms - self._last_activity_ms >= IDLE_AFTER_MS

    def next_poll_delay_s(self, now_ms: int) -> float:
        """Return the number of seconds until the next poll.

        All nodes are polled together at the start of each wall-clock second (every other second
        when idle), so that a single repaint shows all of their responses.
        """
        interval_ms = IDLE_INTERVAL_MS if self.is_idle(now_ms) else BUSY_INTERVAL_MS
        interval_ms *= self.slowdown
        wait_ms = interval_ms - now_ms % interval_ms
        return (wait_ms if wait_ms >= POLL_GAP_MIN_MS else wait_ms + interval_ms) / 1000


def next_paint_delay_s(now_ms: int, paints_per_s: int) -> float:
    """Return the number of seconds until the next paint.

    Paints are scheduled as far as possible from the start of each second, when the nodes are
    polled, so that one paint shows all responses. An unaligned paint could fall between two
    responses, and would then do so on every poll.
    """
    interval_ms = 1000 / paints_per_s
    return (interval_ms - (now_ms - interval_ms / 2) % interval_ms) / 1000
