"""The prompt at the bottom, for a command, a filter or a key.

What is typed in a field never leaves it: while there is text, the tab key completes it or does
nothing. So no letter of it can reach a page, where letters are keys.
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
"""A text → the text with its last word completed; "" if nothing fits."""


def _nothing(text: str) -> str:
    return ""


class Field(Input):
    """A line of text.

    Characters that cannot be drawn are shown as signs of one cell. Its value is the typed text.
    """

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("tab", "complete", "complete", show=False),
        Binding("shift+tab", "stay", "stay", show=False),
    ]

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._complete: Complete = _nothing

    def complete_by(self, complete: Complete) -> None:
        """Show what would complete the text, and let the tab key do it."""
        self._complete = complete
        self.suggester = _Completions(complete)

    def action_complete(self) -> None:
        """Complete the last word. Without any text, the tab key goes to the next widget."""
        self.action_stay()
        if self.cursor_position == len(self.value) and (whole := self._complete(self.value)):
            self.value = whole
            self.cursor_position = len(whole)

    def action_stay(self) -> None:
        """Do nothing while there is text."""
        if not self.value:
            raise SkipAction

    @property
    def _value(self) -> Text:
        """The text to draw."""
        return Text(in_signs(self.value), no_wrap=True, overflow="ignore", end="")

    def _position_to_cell(self, position: int) -> int:
        """The cell of a character."""
        return width_of(in_signs(self.value[:position]))


class _Completions(Suggester):
    """Textual's way to show the completion behind the cursor."""

    def __init__(self, complete: Complete) -> None:
        # What fits may change, as the nodes of a cluster do.
        super().__init__(use_cache=False, case_sensitive=True)
        self._complete = complete

    async def get_suggestion(self, value: str) -> str | None:
        return self._complete(value).rstrip() or None


def in_signs(text: str) -> str:
    """The same number of characters, each with a known width. An accent alone becomes a sign."""
    shown = ""
    for one in text:
        before = shown[-MARKS_MAX - 1 :]
        shown += one if steady(before + one).endswith(one) else SIGN
    return shown


LINES_KEPT_MAX = 100


class PromptLine(Horizontal):
    """Asks for one line of text. It is hidden otherwise.

    Up and down go through the lines that were entered before after the same label.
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
        # An empty field lets it pass; here is nothing to go to.
        Binding("tab,shift+tab", "stay", "stay", show=False),
    ]

    def __init__(self) -> None:
        super().__init__(id="prompt")
        self._done: Callable[[str], object] = str
        self._text_before: str | None = None
        """What follows while it is typed has this text again after Escape."""
        self._focused_before: Widget | None = None
        self._label = ""
        self._entered: dict[str, list[str]] = {}
        """Label → the lines entered, the newest last."""
        self._lines: list[str] = []
        """Those of this question, and last the one that is being typed."""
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
        """Ask for a line, and call `done` with it. With a text `before`, call it whenever the line
        changes, and with that text if the question is given up."""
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
        """Show or hide it. The class `-asking` lets the parent make room."""
        # Inline, not by a class: the keys that follow at once must not be taken for commands.
        self.display = asking
        if self.parent is not None:
            assert isinstance(self.parent, Widget)
            self.parent.set_class(asking, "-asking")

    def on_input_changed(self, event: Input.Changed) -> None:
        """Pass on what is there so far."""
        event.stop()
        if self.display and self._text_before is not None:
            self._done(event.value.strip())

    def on_input_submitted(self, event: Input.Submitted) -> None:
        """Hide, and pass on the line."""
        event.stop()
        text = event.value.strip()
        if text:
            others = [one for one in self._entered[self._label] if one != text]
            self._entered[self._label] = [*others, text][-LINES_KEPT_MAX:]
        self._close()
        self._done(text)

    def on_descendant_blur(self) -> None:
        """Cancel after a click elsewhere: what is typed now goes there, and must not seem to come
        here. A terminal that is left for another window keeps the question."""
        focused = self.screen.focused
        if self.display and focused is not None and focused is not self.query_one(Field):
            self._focused_before = None
            self.action_give_up()

    def action_give_up(self) -> None:
        """Cancel."""
        self._close()
        if self._text_before is not None:
            self._done(self._text_before)

    def _close(self) -> None:
        """Hide, and restore the focus."""
        self._show(False)
        if self._focused_before is not None and self._focused_before.is_attached:
            self.screen.set_focus(self._focused_before)

    def action_recall(self, by: int) -> None:
        """Show a line entered earlier, or the one that was being typed."""
        self._lines[self._place] = self.query_one(Field).value
        self._place = min(max(0, self._place + by), len(self._lines) - 1)
        self._fill(self._lines[self._place])

    def action_stay(self) -> None:
        """Keep the focus."""
