"""Recording of a feed's observations as JSON Lines.

    {"format": "kvctl-recording", "version": 1, "cluster": "demo", "began_ms": 1763878461123}
    {"type": "cluster", "at_ms": ..., ...}
    {"type": "answer", "at_ms": ..., "node": "n1", ...}
    ...

The first line identifies the format, and readers reject newer versions. Events beyond
`EVENTS_PER_S_MAX` per second are counted but not written. Node responses are always written,
because polling is already rate limited. Each line is written with a single system call, so a
truncated recording is readable up to its last complete line.
"""

import os
from pathlib import Path

import msgspec

from kvctl.analysis.cluster_view.observation import EventsMissed, Observation, RecordedEvent, Report
from kvctl.analysis.timeline.failure_periods import FAILURE_KIND
from kvctl.analysis.timeline.interventions import INTERVENTION_KINDS
from kvctl.analysis.timeline.signs import RecoveryReport
from kvctl.dashboard.feeds.base import FeedError
from kvctl_node.protocol.events import NodeEvent

FORMAT_NAME = "kvctl-recording"
FORMAT_VERSION = 1
EVENTS_PER_S_MAX = 200


class RecordingHeader(msgspec.Struct, frozen=True):
    """The first line of a recording."""

    format: str
    version: int
    cluster: str
    began_ms: int


class EventLimit:
    """Drops the events beyond `EVENTS_PER_S_MAX` per second, and counts them."""

    def __init__(self) -> None:
        self._second = 0
        self._events = 0
        self._dropped = 0

    def admit(self, observation: Observation) -> list[Observation]:
        """Return what to record: nothing, or the observation after any count of dropped events."""
        if isinstance(observation, NodeEvent) and not self._admit_event(observation):
            self._dropped += 1
            return []
        dropped, self._dropped = self._dropped, 0
        return [EventsMissed(observation.at_ms, dropped), observation] if dropped else [observation]

    def _admit_event(self, event: NodeEvent) -> bool:
        if event.kind == FAILURE_KIND or event.kind in INTERVENTION_KINDS:
            return True  # The burst of events in an incident must not hide its cause or impact.
        if isinstance(event, RecoveryReport):
            return True
        second = event.at_ms // 1000
        if second != self._second:
            self._second, self._events = second, 0
        self._events += 1
        return self._events <= EVENTS_PER_S_MAX


class FeedRecorder:
    """A context manager that writes observations to a new file.

    The file has mode 0600 because it may contain keys.
    """

    def __init__(self, path: Path, *, cluster: str, began_ms: int) -> None:
        """Create the file. Raise `FeedError` if it already exists or cannot be created."""
        self.problem = ""
        """Why recording stopped, or "". Write errors must not crash the dashboard."""
        self._encode = msgspec.json.Encoder().encode
        self._events = EventLimit()
        try:
            self._descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        except OSError as error:
            raise FeedError(
                f"cannot record to {path}: {error.strerror}",
                hint="choose a new file name in a writable directory",
            ) from error
        self._closed = False
        self._write(RecordingHeader(FORMAT_NAME, FORMAT_VERSION, cluster, began_ms))

    def __enter__(self) -> FeedRecorder:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def record(self, observation: Observation) -> None:
        """Append an observation, unless it is an event that exceeds the rate limit."""
        for entry in self._events.admit(observation):
            self._write(RecordedEvent.of(entry) if isinstance(entry, NodeEvent) else entry)

    def close(self) -> None:
        """Close the file. Calling this more than once is safe."""
        if not self._closed:
            self._closed = True
            os.close(self._descriptor)

    def _write(self, line: RecordingHeader | Report | RecordedEvent) -> None:
        if self.problem or self._closed:
            return
        data = self._encode(line) + b"\n"
        try:
            written = os.write(self._descriptor, data)
        except OSError as error:
            self.problem = f"recording stopped: {error.strerror}"
        else:
            if written < len(data):  # nothing may follow a torn line
                self.problem = "recording stopped: the disk is full"
