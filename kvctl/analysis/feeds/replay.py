"""Plays a recording: the same observations at the same pace, from any moment.

The whole recording is read into memory. After every few hundred observations the view is kept, and
to jump to a moment, the replay starts from the last view kept before it. The kept views cost little
memory, since they share what did not change.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from enum import IntEnum
from pathlib import Path

import msgspec

from kvctl.analysis.feeds.base import Clock, FeedError, FeedKind, Sink
from kvctl.analysis.feeds.recorder import FORMAT_NAME, FORMAT_VERSION, RecordingHead
from kvctl.analysis.model.observation import ClusterSeen, NodeAnswered, NodeSilent, Observation
from kvctl.analysis.model.reducer import reduce
from kvctl.analysis.model.state import ClusterView
from kvctl.errors import NewerFormatError
from kvctl_node.config.parsing import UNREADABLE, plain_text, why_unreadable
from kvctl_node.errors import ProtocolError


class Moment(IntEnum):
    """What happened. Of several things at once the highest is told."""

    BETTER = 1
    """A node came back, or a fault was lifted."""
    MEMBERS = 2
    """The owners of partitions changed."""
    CONFLICT = 3
    """A node has more keys with siblings."""
    FAULT = 4
    """A fault was injected."""
    AWAY = 5
    """A node no longer answers."""


def moment_of(before: ClusterView, told: Observation, after: ClusterView) -> Moment | None:
    """What an observation told that is news; None for the usual."""
    found: list[Moment] = []
    # Before anybody has answered, the ring is that of the configuration.
    is_known = any(node.answered_ms for node in before.nodes.values())
    if after.ring is not before.ring and is_known:
        found.append(Moment.MEMBERS)
    if isinstance(told, NodeAnswered | NodeSilent) and told.node in before.nodes:
        was, now = before.nodes[told.node], after.nodes[told.node]
        if after.faults.keys() - before.faults.keys():
            found.append(Moment.FAULT)
        elif before.faults.keys() - after.faults.keys() or (
            now.answers > was.answers and was.seen_ms
        ):
            found.append(Moment.BETTER)
        if was.answers and not now.answers:
            found.append(Moment.AWAY)
        if was.answers and now.said.conflicts > was.said.conflicts:
            found.append(Moment.CONFLICT)
    return max(found, default=None)


CHECKPOINT_EVERY = 256
_TICK_S = 0.1
_HOW_TO_RECORD = "run `kvctl dashboard --record FILE` to create a recording"


class Recording:
    """A recording in memory. Positions are its original wall-clock times, in milliseconds."""

    def __init__(
        self, head: RecordingHead, observations: list[Observation], *, is_cut_off: bool = False
    ) -> None:
        self.cluster = head.cluster
        self.is_cut_off = is_cut_off
        """Whether its last line was incomplete and left out."""
        self._observations = observations
        self._times: list[int] = []
        self.moments: list[tuple[int, Moment]] = []
        """When something happened, oldest first."""
        self._checkpoints = [ClusterView()]
        latest_ms, view = head.began_ms, ClusterView()
        for place, observation in enumerate(observations, 1):
            # A node's clock may be behind the watcher's; a position never runs backwards.
            latest_ms = max(latest_ms, observation.at_ms)
            self._times.append(latest_ms)
            before, view = view, reduce(view, observation)
            moment = moment_of(before, observation, view)
            if moment is not None:
                self.moments.append((latest_ms, moment))
            if place % CHECKPOINT_EVERY == 0:
                self._checkpoints.append(view)
        self.began_ms = head.began_ms
        self.ended_ms = latest_ms

    def view_at(self, at_ms: int) -> ClusterView:
        """The view at a moment."""
        count = bisect_right(self._times, at_ms)
        checkpoint = count // CHECKPOINT_EVERY
        view = self._checkpoints[checkpoint]
        for observation in self._observations[checkpoint * CHECKPOINT_EVERY : count]:
            view = reduce(view, observation)
        return view

    def between(self, after_ms: int, until_ms: int) -> list[Observation]:
        """The observations after `after_ms`, up to and including `until_ms`."""
        first, last = bisect_right(self._times, after_ms), bisect_right(self._times, until_ms)
        return self._observations[first:last]


def read_recording(path: Path) -> Recording:
    """Read a recording. Raises `FeedError`; `NewerFormatError` if a newer kvctl made it.

    An incomplete last line is left out. Any other invalid line is an error, and so is a recording
    that does not describe its cluster.
    """
    try:
        lines = path.read_bytes().splitlines(keepends=True)
    except OSError as error:
        raise FeedError(f"cannot read {path}: {error.strerror}") from error
    if not lines:
        raise FeedError(f"{path} is empty", hint=_HOW_TO_RECORD)
    head = _head(path, lines[0])
    decoder = msgspec.json.Decoder(Observation)
    observations: list[Observation] = []
    is_cut_off = False
    for number, line in enumerate(lines[1:], 2):
        try:
            observations.append(decoder.decode(line))
        except UNREADABLE as error:
            if number == len(lines) and not line.endswith(b"\n"):
                is_cut_off = True
                break
            reason = why_unreadable(error, line)
            raise FeedError(f"invalid entry on line {number} of {path}: {reason}") from error
    if not any(isinstance(one, ClusterSeen) for one in observations):
        reason = "is truncated" if is_cut_off else "ends"
        raise FeedError(f"nothing to replay: {path} {reason} right after its header")
    try:
        return Recording(head, observations, is_cut_off=is_cut_off)
    except ProtocolError as error:
        raise FeedError(f"{path} contains corrupt ring data: {error.message}") from error


def _head(path: Path, line: bytes) -> RecordingHead:
    try:
        head = msgspec.json.decode(plain_text(line), type=RecordingHead)
    except UNREADABLE as error:
        raise FeedError(f"{path} is not a dashboard recording", hint=_HOW_TO_RECORD) from error
    if head.format != FORMAT_NAME:
        raise FeedError(f"{path} is not a dashboard recording: its format is {head.format!r}")
    if head.version > FORMAT_VERSION:
        raise NewerFormatError(
            f"{path} uses recording format version {head.version}, but this kvctl supports only "
            f"versions up to {FORMAT_VERSION}",
            hint="upgrade kvctl to replay this recording",
        )
    return head


class ReplayFeed:
    """Plays a recording into a sink. It can pause, and jump to any moment.

    `position_ms` is the moment shown, in the recording's own time: the clock of a replay.
    """

    kind = FeedKind.REPLAY

    def __init__(self, recording: Recording, *, clock: Clock, speed: float = 1.0) -> None:
        self.recording = recording
        self.position_ms = recording.began_ms
        self.speed = speed
        self.paused = False
        self._clock = clock
        self._sink: Sink | None = None

    @property
    def ended(self) -> bool:
        """Whether the end is reached."""
        return self.position_ms >= self.recording.ended_ms

    async def run(self, sink: Sink) -> None:
        """Play until cancelled. At the end it waits."""
        self._sink = sink
        self.seek(self.position_ms)
        before_ms = self._clock()
        try:
            while True:
                await asyncio.sleep(_TICK_S)
                now_ms = self._clock()
                if not self.paused:
                    self.advance(round((now_ms - before_ms) * self.speed))
                before_ms = now_ms
        finally:
            self._sink = None

    def advance(self, by_ms: int) -> None:
        """Play the next `by_ms` milliseconds at once."""
        until_ms = min(self.position_ms + max(0, by_ms), self.recording.ended_ms)
        for observation in self.recording.between(self.position_ms, until_ms):
            if self._sink is not None:
                self._sink.observe(observation)
        self.position_ms = until_ms

    def seek(self, at_ms: int) -> None:
        """Jump to another moment of the recording."""
        self.position_ms = min(max(at_ms, self.recording.began_ms), self.recording.ended_ms)
        if self._sink is not None:
            self._sink.replace(self.recording.view_at(self.position_ms))
