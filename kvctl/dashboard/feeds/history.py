"""The last minutes of a live feed, through which the user can rewind.

The history has two limits, and gives up its oldest checkpoint when it exceeds either. The limit on
memory always applies, and shortens the history of a large or eventful cluster. The limit on age is
lifted while the display is frozen, so that an incident does not expire while it is discussed.
"""

from bisect import bisect_left, bisect_right

import msgspec

from kvctl.analysis.cluster_view.observation import NodeResponse, Observation
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.feeds.recorder import EventLimit
from kvctl.dashboard.feeds.recording import Entry, Recording
from kvctl.dashboard.model.surveyed_view import SurveyedView

HISTORY_MS = 300_000
HISTORY_BYTES_MAX = 20 * 1024 * 1024
STEP_MS = 500
_SEGMENTS_MIN = 8
_OBJECT_BYTES = 200
"""The memory of a small object and of its place in a segment."""
_SAMPLE_BYTES = 600
"""The memory of the load sample that a view derives from a response."""
_POINTER_BYTES = 8


class History(Recording):
    """A recording of bounded size. Its positions are the times at which observations arrived."""

    def __init__(self, view: ClusterView, at_ms: int) -> None:
        super().__init__(at_ms)
        self._events = EventLimit()
        self.append_view(view, at_ms)
        self.trim(at_ms)

    def record(self, observation: Observation, at_ms: int) -> None:
        """Append an observation, unless it is an event that exceeds the rate limit."""
        for admitted in self._events.admit(observation):
            self.append(admitted, at_ms)
        if self._segments[-1].size_bytes > self._segment_bytes_max:
            self.append_view(self.last_view, at_ms)

    def append_view(self, view: ClusterView, at_ms: int) -> None:
        super().append_view(view, at_ms)
        size = self._segments[-1].size_bytes = _checkpoint_bytes(view)
        # Only whole segments are discarded, so they must be small, but worth their checkpoint.
        self._segment_bytes_max = size + max(size, HISTORY_BYTES_MAX // _SEGMENTS_MIN)

    def _to_entry(self, observation: Observation) -> Entry:
        """Count an observation's memory. Encode a response, which saves more than half of it."""
        segment = self._segments[-1]
        if not isinstance(observation, NodeResponse):
            segment.size_bytes += _estimate_bytes(observation)
            return observation
        encoded = msgspec.msgpack.encode(observation)
        segment.size_bytes += len(encoded) + _OBJECT_BYTES + _SAMPLE_BYTES
        return bytes(memoryview(encoded))  # The encoder's buffer has unused space at its end.

    def enforce_limits(self, *, is_frozen: bool) -> None:
        """Discard the oldest segments. The newest one always stays."""
        since_ms = self.began_ms if is_frozen else self.ended_ms - HISTORY_MS
        excess = sum(segment.size_bytes for segment in self._segments) - HISTORY_BYTES_MAX
        for segment in self._segments:
            since_ms = max(since_ms, segment.began_ms)
            if excess <= 0:
                break
            excess -= segment.size_bytes
        self.trim(since_ms)

    def next_change_ms(self, at_ms: int, direction: int) -> int:
        """Return the time of the change before (-1) or after (1) `at_ms`, or else of that end."""
        changes = self.changes_ms
        if direction < 0:
            index = bisect_left(changes, at_ms)
            return changes[index - 1] if index else self.began_ms
        index = bisect_right(changes, at_ms)
        return changes[index] if index < len(changes) else self.ended_ms

    def next_step_ms(self, at_ms: int, direction: int) -> int:
        """Like `next_change_ms`, but move by at most `STEP_MS`."""
        change_ms = self.next_change_ms(at_ms, direction)
        return min(max(at_ms - STEP_MS, change_ms), at_ms + STEP_MS)


def _checkpoint_bytes(view: ClusterView) -> int:
    """Estimate the memory that a view does not share with the previous checkpoint."""
    nodes = view.nodes.values()
    shared = len(view.events) + sum(len(node.load) for node in nodes)
    shared += sum(len(run.samples) for run in view.client_runs.values())
    survey = (view.surveys[-1:], view.ring) if isinstance(view, SurveyedView) else ()
    own = ([node.answer for node in nodes], view.operations, view.hints, survey)
    return shared * _POINTER_BYTES + _estimate_bytes(own)


def _estimate_bytes(value: object) -> int:
    """Estimate the memory of nested structs, which is at most about twice that of their text."""
    return _OBJECT_BYTES + 2 * len(repr(value))
