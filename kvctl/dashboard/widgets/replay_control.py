"""Replay controls: playback speed, position text and a seek bar with highlights."""

from rich.text import Text
from textual.events import Click
from textual.message import Message

from kvctl.dashboard.feeds.replay import Highlight, ReplayFeed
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
    """A clickable seek bar that spans the recording and marks its highlights."""

    class Jumped(Message):
        """A message posted after a click has changed the playback position."""

    def __init__(self, feed: ReplayFeed) -> None:
        super().__init__(id="replay-bar")
        self._feed = feed

    def paint(self) -> None:
        """Draw the bar across the screen, with the current position in reverse video."""
        recording, width = self._feed.recording, self.app.size.width
        length_ms = max(1, recording.ended_ms - recording.began_ms)

        def cell_at(at_ms: int) -> int:
            return (at_ms - recording.began_ms) * (width - 1) // length_ms

        marks: dict[int, Highlight] = {}
        for at_ms, highlight in recording.highlights:
            cell = cell_at(at_ms)
            marks[cell] = max(highlight, marks.get(cell, highlight))
        current = cell_at(self._feed.position_ms)
        line = Text()
        for cell in range(width):
            symbol, style = MARKS[marks[cell]] if cell in marks else (LINE, DIM)
            line.append(symbol, f"{style} reverse" if cell == current else style)
        self.show(line)

    def on_click(self, event: Click) -> None:
        """Seek to the clicked position."""
        recording = self._feed.recording
        length_ms = recording.ended_ms - recording.began_ms
        self._feed.seek(recording.began_ms + length_ms * event.x // max(1, self.size.width - 1))
        self.post_message(self.Jumped())
