"""The prompt at the bottom of the screen, for entering a command, a filter or a key.

While the field contains text, Tab completes it or does nothing, but never moves the focus. Typed
letters therefore cannot reach a page, where they would trigger key bindings.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, ClassVar

from rich.text import Text
from textual.actions import SkipAction
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Horizontal
from textual.suggester import Suggester
from textual.widget import Widget
from textual.widgets import Input, Static

from kvctl.text.width import MARKS_MAX, steady, width_of

SIGN = "?"

Complete = Callable[[str], str]
"""A function that returns its input with the last word completed, or "" if nothing matches."""


def _nothing(text: str) -> str:
    return ""


class Field(Input):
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
        self._complete: Complete = _nothing

    def complete_by(self, complete: Complete) -> None:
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

    @property
    def _value(self) -> Text:
        """The text to draw."""
        return Text(in_signs(self.value), no_wrap=True, overflow="ignore", end="")

    def _position_to_cell(self, position: int) -> int:
        """Return the cell offset of the character at `position`."""
        return width_of(in_signs(self.value[:position]))


class _Completions(Suggester):
    """A Textual suggester that shows the completion after the cursor."""

    def __init__(self, complete: Complete) -> None:
        # Completions are not cached, because the cluster's nodes can change.
        super().__init__(use_cache=False, case_sensitive=True)
        self._complete = complete

    async def get_suggestion(self, value: str) -> str | None:
        return self._complete(value).rstrip() or None


def in_signs(text: str) -> str:
    """Replace each character of unknown width, such as a lone accent, with a placeholder.

    The result has the same number of characters as `text`.
    """
    masked = ""
    for char in text:
        before = masked[-MARKS_MAX - 1 :]
        masked += char if steady(before + char).endswith(char) else SIGN
    return masked


LINES_KEPT_MAX = 100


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

    def __init__(self) -> None:
        super().__init__(id="prompt")
        self._done: Callable[[str], object] = str
        self._text_before: str | None = None
        """For a live prompt such as the filter, the text to restore on Escape."""
        self._focused_before: Widget | None = None
        self._label = ""
        self._entered: dict[str, list[str]] = {}
        """The lines entered under each label, newest last."""
        self._lines: list[str] = []
        """The current label's history, followed by the line being typed."""
        self._place = 0

    def compose(self) -> ComposeResult:
        yield Static("", markup=False, id="prompt-label")
        yield Field(id="prompt-input", compact=True, select_on_focus=False)

    def ask(
        self,
        label: str,
        done: Callable[[str], None],
        *,
        value: str = "",
        complete: Complete = _nothing,
        before: str | None = None,
    ) -> None:
        """Prompt for a line, and call `callback` with it.

        If `restore` is given, also call `callback` on every change, and with `restore` if the
        prompt is canceled.
        """
        self._label = label
        entered = self._entered.setdefault(label, [])
        self._lines, self._place = [*entered, value], len(entered)
        self._done, self._text_before = done, before
        self._focused_before = self.screen.focused
        self.query_one("#prompt-label", Static).update(label)
        field = self.query_one(Field)
        field.complete_by(complete)
        self._fill(value)
        self._show(True)
        self.screen.set_focus(field)

    def _fill(self, text: str) -> None:
        field = self.query_one(Field)
        field.value = text
        field.cursor_position = len(text)

    def _show(self, asking: bool) -> None:
        """Show or hide the prompt. The `-asking` class tells the parent to make room for it."""
        # Set this directly rather than through a CSS class, so that keys typed right afterward are
        # not treated as bindings.
        self.display = asking
        if self.parent is not None:
            assert isinstance(self.parent, Widget)
            self.parent.set_class(asking, "-asking")

    def on_input_changed(self, event: Input.Changed) -> None:
        """Pass the partial input to the callback of a live prompt."""
        event.stop()
        if self.display and self._text_before is not None:
            self._done(event.value.strip())

    def on_input_submitted(self, event: Input.Submitted) -> None:
        """Add the line to the history, close the prompt and call the callback."""
        event.stop()
        text = event.value.strip()
        if text:
            others = [line for line in self._entered[self._label] if line != text]
            self._entered[self._label] = [*others, text][-LINES_KEPT_MAX:]
        self._close()
        self._done(text)

    def on_descendant_blur(self) -> None:
        """Cancel when the user clicks elsewhere, because typed keys no longer reach the prompt.

        Switching to another window leaves the prompt open.
        """
        focused = self.screen.focused
        if self.display and focused is not None and focused is not self.query_one(Field):
            self._focused_before = None
            self.action_give_up()

    def action_give_up(self) -> None:
        """Close the prompt without submitting, and restore a live prompt's original text."""
        self._close()
        if self._text_before is not None:
            self._done(self._text_before)

    def _close(self) -> None:
        """Hide the prompt and restore the previous focus."""
        self._show(False)
        if self._focused_before is not None and self._focused_before.is_attached:
            self.screen.set_focus(self._focused_before)

    def action_recall(self, by: int) -> None:
        """Move through the history, preserving the line being typed."""
        self._lines[self._place] = self.query_one(Field).value
        self._place = min(max(0, self._place + by), len(self._lines) - 1)
        self._fill(self._lines[self._place])

    def action_stay(self) -> None:
        """Keep the focus."""
