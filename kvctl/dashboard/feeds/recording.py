"""A series of observations in memory, which yields the view at any moment.

The view is checkpointed every few hundred observations, and a seek replays from the last checkpoint
before its target. Checkpoints are cheap because views share their unchanged parts.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import IntEnum
from operator import attrgetter, itemgetter

import msgspec

from kvctl.analysis.cluster_view.observation import NodeResponse, Observation
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView, NodeView

CHECKPOINT_EVERY = 256
SAME_CHANGE_MS = 100
"""The nodes are polled together, so reports that arrive within this time are one change."""
Entry = Observation | bytes
"""An observation, or a `NodeResponse` that is encoded as MessagePack to save memory."""
_decode_response = msgspec.msgpack.Decoder(NodeResponse).decode


class Highlight(IntEnum):
    """A notable change in a recording. If several coincide, the highest value is shown."""

    RECOVERY = 1
    """A node recovered, or a fault was healed."""
    TOPOLOGY = 2
    """The ring changed."""
    CONFLICT = 3
    """A node reported more keys with siblings than before."""
    FAULT = 4
    """A fault was injected."""
    OUTAGE = 5
    """A node stopped responding."""


def _polled_nodes(before: ClusterView, after: ClusterView) -> Iterator[tuple[NodeView, NodeView]]:
    """Yield the old and the new state of each node that was polled between two views."""
    for name, new in after.nodes.items():
        old = before.nodes.get(name)
        if old is not None and old.seen_ms != new.seen_ms:
            yield old, new


def _detect_highlight(before: ClusterView, after: ClusterView) -> Highlight | None:
    """Return the most important difference between two views, or None if it is routine."""
    found: list[Highlight] = []
    has_new_ring = after.ring is not before.ring and after.ring != before.ring
    # Until a node has responded, the ring is only the initial one from the configuration.
    if has_new_ring and any(node.responded_ms for node in before.nodes.values()):
        found.append(Highlight.TOPOLOGY)
    for old, new in _polled_nodes(before, after):
        if after.faults.keys() - before.faults.keys():
            found.append(Highlight.FAULT)
        elif before.faults.keys() - after.faults.keys() or (
            new.answers > old.answers and old.seen_ms
        ):
            found.append(Highlight.RECOVERY)
        if old.answers and not new.answers:
            found.append(Highlight.OUTAGE)
        if old.answers and new.snapshot.conflicts > old.snapshot.conflicts:
            found.append(Highlight.CONFLICT)
    return max(found, default=None)


def _reported_states(node: NodeView) -> tuple[str, dict[str, str]]:
    """Return a node's own state, and the state that it reports for each member."""
    return node.state, {name: member.state for name, member in node.snapshot.members.items()}


@dataclass
class Segment:
    """A checkpoint and the observations that follow it."""

    began_ms: int
    view: ClusterView
    entries: list[tuple[int, Entry]] = field(default_factory=list)
    """The observations and their positions, oldest first."""
    size_bytes: int = 0
    """An estimate of the segment's memory, if its recording has a limit."""

    def between(self, after_ms: int, until_ms: int) -> Iterator[Observation]:
        for at_ms, entry in self.entries:
            if after_ms < at_ms <= until_ms:
                yield _decode_response(entry) if isinstance(entry, bytes) else entry


class Recording:
    """Observations that grow at the end and can be trimmed at the start.

    Positions are wall-clock times in ms. They never decrease, even if a clock does.
    """

    def __init__(
        self, began_ms: int, observations: Iterable[Observation] = (), *, is_truncated: bool = False
    ) -> None:
        self.is_truncated = is_truncated
        """Whether an incomplete last line of the recording's file was discarded."""
        self.ended_ms = began_ms
        self.last_view = ClusterView()
        self.highlights: list[tuple[int, Highlight]] = []
        """The notable changes and their times, oldest first."""
        self.changes_ms: list[int] = []
        """The times of the highlights and of the changes in any node's state, oldest first."""
        self._segments = [Segment(began_ms, self.last_view)]
        for observation in observations:
            self.append(observation, observation.at_ms)

    @property
    def began_ms(self) -> int:
        return self._segments[0].began_ms

    def append(self, observation: Observation, at_ms: int) -> None:
        """Add an observation at the end."""
        self._advance(reduce(self.last_view, observation), at_ms)
        entries = self._segments[-1].entries
        entries.append((self.ended_ms, self._to_entry(observation)))
        if len(entries) == CHECKPOINT_EVERY:
            self.append_view(self.last_view, at_ms)

    def append_view(self, view: ClusterView, at_ms: int) -> None:
        """Add a checkpoint at the end. The view need not follow from the observations before it."""
        self._advance(view, at_ms)
        self._segments.append(Segment(self.ended_ms, view))

    def _to_entry(self, observation: Observation) -> Entry:
        return observation

    def _advance(self, view: ClusterView, at_ms: int) -> None:
        """Make `view` the last one, and note how it differs from the previous one."""
        before, self.last_view = self.last_view, view
        self.ended_ms = max(self.ended_ms, at_ms)
        highlight = _detect_highlight(before, view)
        if highlight is not None:
            self.highlights.append((self.ended_ms, highlight))
        if highlight is not None or any(
            _reported_states(old) != _reported_states(new)
            for old, new in _polled_nodes(before, view)
        ):
            if self.changes_ms and self.ended_ms - self.changes_ms[-1] <= SAME_CHANGE_MS:
                self.changes_ms.pop()
            self.changes_ms.append(self.ended_ms)

    def trim(self, at_ms: int) -> None:
        """Discard everything before the last checkpoint that is not after `at_ms`."""
        del self._segments[: self._segment_index(at_ms)]
        del self.highlights[: bisect_right(self.highlights, self.began_ms, key=itemgetter(0))]
        del self.changes_ms[: bisect_right(self.changes_ms, self.began_ms)]

    def _segment_index(self, at_ms: int) -> int:
        return max(0, bisect_right(self._segments, at_ms, key=attrgetter("began_ms")) - 1)

    def view_at(self, at_ms: int) -> ClusterView:
        """Return the view as it was at `at_ms`."""
        segment = self._segments[self._segment_index(at_ms)]
        view = segment.view
        for observation in segment.between(segment.began_ms - 1, at_ms):
            view = reduce(view, observation)
        return view

    def between(self, after_ms: int, until_ms: int) -> list[Observation]:
        """Return the observations after `after_ms`, up to and including `until_ms`."""
        segments = self._segments[self._segment_index(after_ms) : self._segment_index(until_ms) + 1]
        return [item for segment in segments for item in segment.between(after_ms, until_ms)]
