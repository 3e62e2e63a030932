"""Reading of a recording's file, and playback at its original pace, with seeking."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import msgspec

from kvctl.analysis.cluster_view.observation import (
    ClusterObservation,
    Observation,
    RecordedEvent,
    Report,
)
from kvctl.dashboard.feeds.base import Clock, FeedError, FeedKind, Sink
from kvctl.dashboard.feeds.recorder import FORMAT_NAME, FORMAT_VERSION, RecordingHeader
from kvctl.dashboard.feeds.recording import Recording
from kvctl.errors import NewerFormatError
from kvctl.text.memory_guard import MemoryGuard
from kvctl.text.sizes import format_size
from kvctl_node.config.parsing import DECODE_ERRORS, describe_decode_error, normalize_text
from kvctl_node.errors import ProtocolError

ENTRY_BYTES_MAX = 128 * 1024 * 1024
_TICK_S = 0.1
_HOW_TO_RECORD = "run `kvctl dashboard --record FILE` to create a recording"


def read_recording(path: Path) -> Recording:
    """Load a recording, discarding an incomplete last line.

    Raise `NewerFormatError` if the format version is too new. Raise `FeedError` if the file is
    unreadable, has any other invalid line, or never describes its cluster.
    """
    lines = _read_lines(path)
    first_line = next(lines, None)
    if first_line is None:
        raise FeedError(f"{path} is empty", hint=_HOW_TO_RECORD)
    header = _parse_header(path, first_line)
    decoder = msgspec.json.Decoder(Report | RecordedEvent)
    memory = MemoryGuard()
    observations: list[Observation] = []
    is_truncated = False
    for number, line in enumerate(lines, 2):
        memory.before_decoding(line)
        try:
            entry = decoder.decode(line)
        except DECODE_ERRORS as error:
            if not line.endswith(b"\n") and next(lines, None) is None:
                is_truncated = True
                break
            reason = describe_decode_error(error, line)
            raise FeedError(f"invalid entry on line {number} of {path}: {reason}") from error
        observations.append(entry.to_event() if isinstance(entry, RecordedEvent) else entry)
    if not any(isinstance(observation, ClusterObservation) for observation in observations):
        reason = "is truncated" if is_truncated else "ends"
        raise FeedError(f"nothing to replay: {path} {reason} right after its header")
    try:
        return Recording(header.began_ms, observations, is_truncated=is_truncated)
    except ProtocolError as error:
        raise FeedError(f"{path} contains corrupt ring data: {error.message}") from error


def _read_lines(path: Path) -> Iterator[bytes]:
    """Yield a file's lines. Raise `FeedError` if it is unreadable or a line is too long."""
    try:
        with path.open("rb") as file:
            while line := file.readline(ENTRY_BYTES_MAX + 1):
                if len(line) > ENTRY_BYTES_MAX:
                    raise FeedError(
                        f"an entry in {path} is larger than {format_size(ENTRY_BYTES_MAX)}",
                        hint=_HOW_TO_RECORD,
                    )
                yield from line.splitlines(keepends=True)  # A carriage return ends a line too.
    except OSError as error:
        raise FeedError(f"cannot read {path}: {error.strerror}") from error


def _parse_header(path: Path, line: bytes) -> RecordingHeader:
    try:
        header = msgspec.json.decode(normalize_text(line), type=RecordingHeader)
    except DECODE_ERRORS as error:
        raise FeedError(f"{path} is not a dashboard recording", hint=_HOW_TO_RECORD) from error
    if header.format != FORMAT_NAME:
        raise FeedError(f"{path} is not a dashboard recording: its format is {header.format!r}")
    if header.version > FORMAT_VERSION:
        raise NewerFormatError(
            f"{path} uses recording format version {header.version}, but this release "
            f"supports only versions up to {FORMAT_VERSION}",
            hint="upgrade kvctl to replay this recording",
        )
    return header


class ReplayFeed:
    """A feed that plays back a recording, with pause and seek.

    `position_ms` is the playback position in the recording's own time, and serves as the replay's
    clock.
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
        """Whether playback has reached the end of the recording."""
        return self.position_ms >= self.recording.ended_ms

    async def run(self, sink: Sink) -> None:
        """Play until canceled, staying on the last position once the recording ends."""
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
        """Deliver the next `by_ms` milliseconds of the recording immediately."""
        until_ms = min(self.position_ms + max(0, by_ms), self.recording.ended_ms)
        for observation in self.recording.between(self.position_ms, until_ms):
            if self._sink is not None:
                self._sink.observe(observation)
        self.position_ms = until_ms

    def seek(self, at_ms: int) -> None:
        """Jump to `at_ms`, clamped to the bounds of the recording."""
        self.position_ms = min(max(at_ms, self.recording.began_ms), self.recording.ended_ms)
        if self._sink is not None:
            self._sink.replace(self.recording.view_at(self.position_ms))
