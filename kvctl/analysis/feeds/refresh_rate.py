"""How often a live picture is renewed: every second while anything happens, else every two seconds.

In a quiet cluster only heartbeats change, so the feed asks less often, which saves processor time.
The first event after a quiet time makes the feed ask at once.
"""

from __future__ import annotations

from kvctl.analysis.model.observation import NodeAnswered
from kvctl_node.protocol.events import NodeEvent

BUSY_INTERVAL_MS = 1000
QUIET_INTERVAL_MS = 2000
QUIET_AFTER_MS = 10_000
"""A cluster is quiet when nothing has happened for this time."""
SOONEST_MS = 250
"""A node is never asked again sooner than this."""
STATE_EVENTS = frozenset(
    (
        *("node_started", "quorum_changed", "peer_reachable", "peer_unreachable"),
        *("member_suspected", "member_down", "member_alive"),
    )
)
"""After such an event, those that it names are asked at once: only answers change the picture."""


def found_nothing(event: NodeEvent) -> bool:
    """Whether it is a comparison that a node made by itself, and that found no difference."""
    said = event.fields
    is_own = event.kind == "merkle_round" and said.get("trigger") == "background"
    return is_own and said.get("state") == "equal"


def is_routine(event: NodeEvent) -> bool:
    """Whether it found nothing, or tells that a tree for such comparisons was built."""
    said = event.fields
    is_built = event.kind == "merkle_built"
    return found_nothing(event) or (
        is_built and not said.get("damaged") and not said.get("drifted")
    )


class Pace:
    """Keeps the time of the last activity, in wall-clock milliseconds of the watcher."""

    def __init__(self, now_ms: int) -> None:
        self._happened_ms = now_ms

    def on_answer(self, answer: NodeAnswered, now_ms: int) -> None:
        """Note whether anything is going on at the node."""
        is_repairing = any(not pair.finished for pair in answer.repair)
        is_busy = answer.operations or answer.snapshot.in_flight
        if is_busy or is_repairing or answer.faults or answer.snapshot.hints:
            self._happened_ms = now_ms

    def on_event(self, event: NodeEvent, now_ms: int) -> bool:
        """Note an event. Returns True if it ends a quiet time, so that the nodes should be asked at
        once."""
        if is_routine(event):
            return False
        was_quiet = self.is_quiet(now_ms)
        self._happened_ms = now_ms
        return was_quiet

    def is_quiet(self, now_ms: int) -> bool:
        """Whether nothing has happened for a while."""
        return now_ms - self._happened_ms >= QUIET_AFTER_MS

    def until_next_round_s(self, now_ms: int) -> float:
        """Seconds until the next round of questions.

        All nodes are asked together, at the beginning of a second of the clock (of every other
        second in quiet times). So one repaint shows all their answers.
        """
        interval_ms = QUIET_INTERVAL_MS if self.is_quiet(now_ms) else BUSY_INTERVAL_MS
        wait_ms = interval_ms - now_ms % interval_ms
        return (wait_ms if wait_ms >= SOONEST_MS else wait_ms + interval_ms) / 1000


def until_next_paint_s(now_ms: int, paints_per_s: int) -> float:
    """Seconds until the next paint.

    Paints are as far as possible from the beginning of a second, when all nodes are asked. So one
    paint shows all their answers. If paints could be at any moment, one might fall between the
    answers, and then would do so in every round.
    """
    interval_ms = 1000 / paints_per_s
    return (interval_ms - (now_ms - interval_ms / 2) % interval_ms) / 1000
