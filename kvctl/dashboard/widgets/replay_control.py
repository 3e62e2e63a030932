"""Replay controls: playback speed, position text and a seek bar with highlights."""

import math
from dataclasses import dataclass

from rich.text import Text
from textual.events import Click
from textual.message import Message

from kvctl.dashboard.feeds.recording import Highlight, Recording
from kvctl.dashboard.feeds.replay import ReplayFeed
from kvctl.dashboard.widgets.glyphs import BAD, DIM, LINE, OK, WARN, condition_symbol
from kvctl.dashboard.widgets.wrapped_text import TextPane
from kvctl.health.node_states import Condition

SPEED_MIN, SPEED_MAX = 0.25, 64.0


def change_speed(feed: ReplayFeed, steps: int) -> None:
    """Double the playback speed for each positive step, or halve it for each negative step.

    The result is clamped to the supported range.
    """
    feed.speed = min(max(SPEED_MIN, feed.speed * 2.0**steps), SPEED_MAX)


def progress_text(feed: ReplayFeed) -> str:
    """Format the position and speed, such as `0:35/2:10 x2`, adding "paused" or "ended"."""
    recording = feed.recording
    position = _format_minutes(feed.position_ms - recording.began_ms)
    text = f"{position}/{_format_minutes(recording.ended_ms - recording.began_ms)} x{feed.speed:g}"
    if feed.paused:
        return f"{text} paused"
    return f"{text} ended" if feed.ended else text


def _format_minutes(duration_ms: int) -> str:
    seconds = max(0, duration_ms) // 1000
    return f"{seconds // 60}:{seconds % 60:02d}"


MARKS = {
    Highlight.RECOVERY: (condition_symbol(Condition.UP), OK),
    Highlight.TOPOLOGY: ("+", "bold"),
    Highlight.CONFLICT: ("!", WARN),
    Highlight.FAULT: (condition_symbol(Condition.CUT), BAD),
    Highlight.OUTAGE: (condition_symbol(Condition.DOWN), BAD),
}
"""The symbol and style of each kind of highlight, as listed in the help's legend."""


class ReplayBar(TextPane):
    """A clickable seek bar that spans a recording and marks its highlights."""

    DEFAULT_CSS = "ReplayBar { display: none; }"

    @dataclass
    class Clicked(Message):
        """A request to move to the moment that the user has clicked."""

        at_ms: int

    def __init__(self) -> None:
        super().__init__(id="replay-bar")
        self._span = (0, 0)
        """The start and the length of the recording as it was last drawn, in ms."""

    def paint(self, recording: Recording | None, position_ms: int) -> None:
        """Draw the bar across the screen, with the position in reverse video, or else hide it."""
        self.display = recording is not None
        if recording is None:
            return
        width = self.app.size.width
        length_ms = max(1, recording.ended_ms - recording.began_ms)
        self._span = (recording.began_ms, length_ms)

        def cell_at(at_ms: int) -> int:
            return (at_ms - recording.began_ms) * (width - 1) // length_ms

        marks: dict[int, Highlight] = {}
        for at_ms, highlight in recording.highlights:
            cell = cell_at(at_ms)
            marks[cell] = max(highlight, marks.get(cell, highlight))
        current = min(max(0, cell_at(position_ms)), width - 1)  # A history may have moved on.
        line = Text()
        for cell in range(width):
            symbol, style = MARKS[marks[cell]] if cell in marks else (LINE, DIM)
            line.append(symbol, f"{style} reverse" if cell == current else style)
        self.show(line)

    def on_click(self, event: Click) -> None:
        """Request the end of the clicked cell, so that the view includes the cell's highlight."""
        began_ms, length_ms = self._span
        next_cell_ms = math.ceil(length_ms * (event.x + 1) / max(1, self.size.width - 1))
        self.post_message(self.Clicked(began_ms + next_cell_ms - 1 if event.x else began_ms))
