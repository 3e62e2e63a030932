"""The prompt at the bottom of the screen, for entering a command, a filter or a key.

While the field contains text, Tab completes it or does nothing, but never moves the focus. Typed
letters therefore cannot reach a page, where they would trigger key bindings.
"""

import re
from collections.abc import Callable
from typing import Any, ClassVar

from rich.segment import Segment
from rich.text import Text
from textual.actions import SkipAction
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Horizontal
from textual.events import Paste
from textual.message import Message
from textual.strip import Strip
from textual.suggester import Suggester
from textual.widget import Widget
from textual.widgets import Input, Static

from kvctl.dashboard.pasting import pasted_text
from kvctl.text.literal_insertion import append_literal
from kvctl.text.typed_commands import strip_blanks
from kvctl.text.width import cell_width, stabilize_width

PLACEHOLDER = "?"
COMMAND_LABEL = ":"
_BEFORE_COMMAND = re.compile(r"[ \t]*(kvctl[ \t]+)?")

Completer = Callable[[str], str]
"""A function that returns its input with the last word completed, or "" if nothing matches."""


def _no_completion(text: str) -> str:
    return ""


def _never(command: str) -> bool:
    return False


class TextField(Input):
    """A single-line input with tab completion.

    Characters that cannot be drawn are displayed as one-cell placeholders, but `value` holds the
    text as typed.
    """

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("tab", "complete", "complete", show=False),
        Binding("shift+tab", "stay", "stay", show=False),
    ]

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._complete: Completer = _no_completion
        self.receive_script: Callable[[str], None] | None = None
        """The receiver of pasted commands, if this field holds a command."""
        self.ends_in_value: Callable[[str], bool] = _never
        """Returns whether text that follows the start of a command is part of a value."""

    def on_paste(self, event: Paste) -> None:
        """Replace the handler of `Input`, which would silently keep only the first line."""
        event.stop()
        event.prevent_default()
        self._paste(pasted_text(event))

    def action_paste(self) -> None:
        self._paste(self.app.clipboard)

    def _paste(self, text: str) -> None:
        """Insert text. It is data in a command's arguments, and otherwise a line or a script.

        Only a value keeps the line breaks around the text.
        """
        start, end = sorted(self.selection)
        before, line = self.value[:start], text.strip("\n")
        is_alone = not strip_blanks(before + self.value[end:])
        if self.receive_script and not _BEFORE_COMMAND.fullmatch(before):
            literal = text if self.ends_in_value(before) else line
            self.replace(append_literal(before, literal), 0, end)
        elif "\n" not in line:
            self.replace(line, start, end)
            if line != text and not (is_alone and self.receive_script):
                self.notify("pasted one line, without its line break")
        elif self.receive_script and is_alone:
            self.receive_script(text)
        else:
            count = line.count("\n") + 1
            self.notify(f"cannot paste {count} lines into a one-line field", severity="warning")

    def set_completer(self, complete: Completer) -> None:
        """Use `complete` for inline suggestions and tab completion."""
        self._complete = complete
        self.suggester = _Completions(complete)

    def action_complete(self) -> None:
        """Complete the last word. If the field is empty, let Tab move the focus instead."""
        self.action_stay()
        if self.cursor_position == len(self.value) and (completion := self._complete(self.value)):
            self.value = completion
            self.cursor_position = len(completion)

    def action_stay(self) -> None:
        """Consume the key if the field contains text, so that the focus stays here."""
        if not self.value:
            raise SkipAction

    def render_line(self, y: int) -> Strip:
        """Omit an accent whose letter has scrolled out of view."""
        strip = super().render_line(y)
        masked = iter(mask_undrawable(strip.text))
        return Strip(
            Segment("".join(char for char in segment.text if char == next(masked)), segment.style)
            for segment in strip
        )

    @property
    def _value(self) -> Text:
        """The text to draw."""
        return Text(mask_undrawable(self.value), no_wrap=True, overflow="ignore", end="")

    def _position_to_cell(self, position: int) -> int:
        """Return the cell offset of the character at `position`."""
        return cell_width(mask_undrawable(self.value[:position]))


class _Completions(Suggester):
    """A Textual suggester that shows the completion after the cursor."""

    def __init__(self, complete: Completer) -> None:
        # Completions are not cached, because the cluster's nodes can change.
        super().__init__(use_cache=False, case_sensitive=True)
        self._complete = complete

    async def get_suggestion(self, value: str) -> str | None:
        return self._complete(value).rstrip() or None


def mask_undrawable(text: str) -> str:
    """Replace each character of unknown width, such as a lone accent, with a placeholder.

    The result has the same number of characters as `text`.
    """
    return stabilize_width(text, lambda _: PLACEHOLDER)


HISTORY_LINES_MAX = 100


class PromptLine(Horizontal):
    """A prompt for one line of text, which is hidden when not in use.

    Up and Down recall earlier input, with a separate history for each label.
    """

    DEFAULT_CSS = """
    PromptLine { height: 1; display: none; background: $panel; }
    PromptLine Static { width: auto; }
    PromptLine Input { border: none; height: 1; padding: 0; background: $panel; }
    PromptLine Input:focus { border: none; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape", "give_up", "cancel", show=False),
        Binding("up", "recall(-1)", "previous command", show=False),
        Binding("down", "recall(1)", "next command", show=False),
        # An empty field passes Tab on, but there is no other widget to move to.
        Binding("tab,shift+tab", "stay", "stay", show=False),
    ]

    class CommandsPasted(Message):
        """A message posted when several lines are pasted into the empty command prompt."""

        def __init__(self, script: str) -> None:
            super().__init__()
            self.script = script

    def __init__(self) -> None:
        super().__init__(id="prompt")
        self._callback: Callable[[str], object] = str
        self._restore_text: str | None = None
        """For a live prompt such as the filter, the text to restore on Escape."""
        self._previous_focus: Widget | None = None
        self._label = ""
        self._keeps_spaces = False
        self._history: dict[str, list[str]] = {}
        """The lines entered under each label, newest last."""
        self._lines: list[str] = []
        """The current label's history, followed by the line being typed."""
        self._history_index = 0

    def compose(self) -> ComposeResult:
        yield Static("", markup=False, id="prompt-label")
        yield TextField(id="prompt-input", compact=True, select_on_focus=False)

    def open(
        self,
        label: str,
        callback: Callable[[str], object],
        *,
        value: str = "",
        complete: Completer = _no_completion,
        ends_in_value: Callable[[str], bool] = _never,
        restore: str | None = None,
        keeps_spaces: bool = False,
    ) -> None:
        """Prompt for a line, and call `callback` with it.

        The line is stripped unless `keeps_spaces` is set, as it must be for a key.

        Passing `restore` makes the prompt live: `callback` is also called after every change. If
        the user cancels a live prompt, `callback` is called with `restore`.
        """
        self._label, self._keeps_spaces = label, keeps_spaces
        entered = self._history.setdefault(label, [])
        self._lines, self._history_index = [*entered, value], len(entered)
        self._callback, self._restore_text = callback, restore
        self._previous_focus = self.screen.focused
        self.query_one("#prompt-label", Static).update(label)
        field = self.query_one(TextField)
        field.set_completer(complete)
        field.ends_in_value = ends_in_value
        field.receive_script = self._submit_script if label == COMMAND_LABEL else None
        self._set_text(value)
        self._set_open(True)
        self.screen.set_focus(field)

    def _set_text(self, text: str) -> None:
        field = self.query_one(TextField)
        field.value = text
        field.cursor_position = len(text)

    def _set_open(self, is_open: bool) -> None:
        """Show or hide the prompt. The `-asking` class tells the parent to make room for it."""
        # Set this directly rather than through a CSS class, so that keys typed right afterward are
        # not treated as bindings.
        self.display = is_open
        if self.parent is not None:
            assert isinstance(self.parent, Widget)
            self.parent.set_class(is_open, "-asking")

    def on_input_changed(self, event: Input.Changed) -> None:
        """Pass the partial input to the callback of a live prompt."""
        event.stop()
        if self.display and self._restore_text is not None:
            self._callback(strip_blanks(event.value))

    def on_input_submitted(self, event: Input.Submitted) -> None:
        """Add the line to the history, close the prompt and call the callback."""
        event.stop()
        text = event.value if self._keeps_spaces else strip_blanks(event.value)
        if text:
            others = [line for line in self._history[self._label] if line != text]
            self._history[self._label] = [*others, text][-HISTORY_LINES_MAX:]
        self._close()
        self._callback(text)

    def _submit_script(self, script: str) -> None:
        self._close()
        self.post_message(self.CommandsPasted(script))

    def on_descendant_blur(self) -> None:
        """Cancel when the user clicks elsewhere, because typed keys no longer reach the prompt.

        Switching to another window leaves the prompt open.
        """
        focused = self.screen.focused
        if self.display and focused is not None and focused is not self.query_one(TextField):
            self._previous_focus = None
            self.action_give_up()

    def action_give_up(self) -> None:
        """Close the prompt without submitting, and restore a live prompt's original text."""
        self._close()
        if self._restore_text is not None:
            self._callback(self._restore_text)

    def _close(self) -> None:
        """Hide the prompt and restore the previous focus."""
        self._set_open(False)
        if self._previous_focus is not None and self._previous_focus.is_attached:
            self.screen.set_focus(self._previous_focus)

    def action_recall(self, by: int) -> None:
        """Move through the history, preserving the line being typed."""
        self._lines[self._history_index] = self.query_one(TextField).value
        self._history_index = min(max(0, self._history_index + by), len(self._lines) - 1)
        self._set_text(self._lines[self._history_index])

    def action_stay(self) -> None:
        """Keep the focus."""
