"""The pane that shows the history of a key, and follows its end."""

from collections.abc import Iterator, Sequence
from typing import ClassVar

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import VerticalScroll

from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.analysis.keys.key_log import KeyHistory
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.advice_text import wrap_advice
from kvctl.dashboard.widgets.glyphs import DIM, WARN
from kvctl.dashboard.widgets.wrapped_text import WrappedText, last_size
from kvctl_node.advice import Advice

ENTRIES_MAX = 100
_TIME_WIDTH = len("12:00:07  ")


class HistoryPane(VerticalScroll):
    """The latest entries of a `KeyHistory`, oldest first, and notes on the key's current state."""

    DEFAULT_CSS = "HistoryPane { scrollbar-size-vertical: 1; scrollbar-gutter: stable; }"
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("k", "scroll_up", "up", show=False),
        Binding("j", "scroll_down", "down", show=False),
    ]

    def __init__(self, *, id: str) -> None:
        super().__init__(id=id)
        self._text = WrappedText()
        self._history = KeyHistory()
        self._painted: object = None

    def compose(self) -> ComposeResult:
        yield self._text

    def paint(
        self, history: KeyHistory, now: Sequence[str], empty: str, shell: ShellCommands
    ) -> None:
        """Show `history`, or the text `empty` if it has no entries, and then the notes in `now`.

        In a full pane, each new entry would remove the oldest one and so move the text. New entries
        are therefore held back until the user scrolls to the end.
        """
        width = last_size(self).width or self.app.size.width
        is_at_end = self.is_vertical_scroll_end
        is_held = not is_at_end and len(history.entries) > ENTRIES_MAX and history != self._history
        if is_held:
            history = self._history
        if (history, now, empty, width, is_held) == self._painted:
            return
        self._history, self._painted = history, (history, now, empty, width, is_held)
        lines = [Text(f"The history can be incomplete: {note}.", DIM) for note in history.notes]
        if (omitted := len(history.entries) - ENTRIES_MAX) > 0:
            remedy = Advice(f"Run {{}} for the {omitted:,} earlier entries.", ("why", "KEY"))
            advice = shell.advice(remedy)
            lines.append(Text(advice or f"{omitted:,} earlier entries are not shown.", DIM))
        for at_ms, facts in history.entries[-ENTRIES_MAX:]:
            when = format_local_time(at_ms).partition(".")[0]
            lines += self._entry(when, Text(facts.replace("\n", " ")), width)
        if not history.entries:
            lines.append(Text(empty, DIM))
        for note in now:
            lines += self._entry("now", Text(shell.prose(note), WARN), width)
        self._text.show(*lines)
        if is_held:
            self.border_title = "history (scroll to the end for newer entries)"
        else:
            self.border_title = "history (can be incomplete)" if history.notes else "history"
        if is_at_end:
            self.scroll_end(animate=False)

    def _entry(self, when: str, text: Text, width: int) -> Iterator[Text]:
        room = max(1, width - _TIME_WIDTH - 1)
        rows = (
            part for row in wrap_advice(text, room) for part in row.wrap(self.app.console, room)
        )
        for index, line in enumerate(rows):
            line.rstrip()
            yield Text.assemble((("" if index else when).ljust(_TIME_WIDTH), DIM), line)

    def on_resize(self) -> None:
        """Keep the newest entry visible when the panes above grow."""
        if not self.has_focus:
            self.scroll_end(animate=False)
