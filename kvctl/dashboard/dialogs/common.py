"""Dialogs for confirmation and help, and the menu that Enter opens."""

from __future__ import annotations

from collections.abc import Sequence
from typing import ClassVar

from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Horizontal, Vertical, VerticalScroll
from textual.events import Key
from textual.widgets import Button, Input, OptionList, Static

from kvctl.dashboard.actions.menu import Choice, Menu
from kvctl.dashboard.screens import Dialog
from kvctl.dashboard.widgets.glyphs import DIM, WARN
from kvctl.dashboard.widgets.key_names import linked
from kvctl.dashboard.widgets.prompt import Field
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.text.command_hints import command_line, command_words
from kvctl.text.width import steady, width_of
from kvctl.text.wrap import command_rows

COMMAND_WIDTH = 68
"""Width of a line in a dialog, in cells, on a screen of 72 columns."""


class ConfirmDialog(Dialog[bool]):
    """Shows the effects of an action and asks. Escape cancels; Enter too, unless it is harmless."""

    yields_to = Dialog.yields_to | {"walk"}

    DEFAULT_CSS = """
    ConfirmDialog > VerticalScroll { width: 72; border: solid $warning; }
    ConfirmDialog Horizontal { height: auto; align-horizontal: right; margin-top: 1; }
    ConfirmDialog Button { margin-left: 2; }
    ConfirmDialog #question-keys { margin-top: 1; }
    ConfirmDialog.-low #question-keys { display: none; }
    ConfirmDialog.-low Horizontal { margin-top: 0; }
    ConfirmDialog.-low Button { height: 1; border: none !important; line-pad: 1; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape,n", "dismiss(False)", "cancel"),
        Binding("y", "agree", "confirm"),
        Binding("left,right", "app.focus_next", "other button", show=False),
    ]

    def __init__(
        self,
        command: Sequence[str],
        lines: Sequence[str],
        *,
        is_harmless: bool = False,
        typed: str = "",
        cluster: str = "",
    ) -> None:
        """`command`: the equivalent command, without `kvctl`; `typed`: the text to type to
        confirm."""
        super().__init__()
        self._command = command_rows(command, cluster, width=COMMAND_WIDTH)
        self._lines = lines
        self._is_harmless = is_harmless
        self._typed = typed

    def compose(self) -> ComposeResult:
        # What is focused is scrolled to, so a low screen shows the buttons.
        with VerticalScroll(can_focus=False):
            if self._command:
                yield WrappedText(*self._command, id="question")
            yield WrappedText(*self._lines, id="consequences")
            if self._typed:
                yield Field(placeholder=f"type {steady(self._typed)} to confirm", id="typed")
            else:
                keys = linked(("y", "confirm"), ("n", "cancel"))
                yield WrappedText(keys, id="question-keys")
            with Horizontal():
                yield Button("Cancel", id="cancel")
                yield Button("Confirm", id="yes", variant="warning", disabled=bool(self._typed))

    def on_mount(self) -> None:
        """Focus Cancel if the action takes something away, so that Enter does no harm."""
        focused = "#typed" if self._typed else "#yes" if self._is_harmless else "#cancel"
        self.query_one(focused).focus()

    def on_input_changed(self, event: Input.Changed) -> None:
        """Enable the button when the right text is typed."""
        self.query_one("#yes", Button).disabled = event.value != self._typed

    def on_input_submitted(self, event: Input.Submitted) -> None:
        """Enter confirms, if the right text is typed."""
        if event.value == self._typed:
            self.dismiss(True)

    def action_agree(self) -> None:
        """A single letter is not enough where a name has to be typed."""
        if not self._typed:
            self.dismiss(True)

    def on_button_pressed(self, event: Button.Pressed) -> None:
        self.dismiss(event.button.id == "yes")


class HelpDialog(Dialog[str]):
    """Shows the keys and how to read the page. Returns a key to press, or ""."""

    yields_to = Dialog.yields_to | {"walk"}

    DEFAULT_CSS = "HelpDialog #help { padding-right: 1; }"
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape,question_mark,q,enter", "dismiss('')", "close")
    ]

    def __init__(self, text: Text) -> None:
        super().__init__()
        self._text = text

    def compose(self) -> ComposeResult:
        with VerticalScroll():
            yield Static(self._text, markup=False, id="help")


CHOICE_COMMAND_WIDTH = 34


class Choices(OptionList):
    """The choices. A page up or down is one of the text above them."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("k", "cursor_up", "up", show=False),
        Binding("j", "cursor_down", "down", show=False),
        Binding("pageup", "screen.scroll(-5)", "scroll up", show=False),
        Binding("pagedown", "screen.scroll(5)", "scroll down", show=False),
    ]


class MenuDialog(Dialog[Choice | None]):
    """Returns the choice; None if cancelled."""

    DEFAULT_CSS = """
    MenuDialog #whole { height: auto; max-height: 50vh; }
    MenuDialog.-reading #whole { max-height: 80vh; }
    MenuDialog Choices { height: auto; max-height: 60vh; background: $surface; }
    MenuDialog Choices > .option-list--option-highlighted {
        color: $text; background: $surface; text-style: reverse;
    }
    """
    BINDINGS: ClassVar[list[BindingType]] = [Binding("escape,q,enter", "dismiss(None)", "close")]

    def __init__(self, menu: Menu, cluster: str = "") -> None:
        """`cluster`: the cluster to name in commands, or ""."""
        super().__init__(classes="" if menu.choices else "-reading")
        self._menu = menu
        self._cluster = cluster

    def compose(self) -> ComposeResult:
        choices = self._menu.choices
        with Vertical() as frame:
            frame.border_title = steady(self._menu.title)
            with VerticalScroll(id="whole", can_focus=not choices):
                yield WrappedText(*self._menu.lines)
            if choices:
                yield WrappedText(Text(f"{'KEY':<5}{'ACTION':<32}COMMAND", "bold"))
                yield Choices(*map(self._line, choices), compact=True)

    def _line(self, choice: Choice) -> Text:
        does = choice.does
        words = () if isinstance(does, str) else command_words(does[0], does[1:])
        command = command_line(words, self._cluster)
        if width_of(command) > CHOICE_COMMAND_WIDTH:
            command = ""  # a part of it may be another command
        what = (f"{steady(choice.what):<31} ", WARN if choice.acts else "")
        return Text.assemble((f"{choice.key:<5}", "bold"), what, (steady(command), DIM))

    def on_option_list_option_selected(self, event: OptionList.OptionSelected) -> None:
        """Enter or a click picks a choice."""
        self.dismiss(self._menu.choices[event.option_index])

    def on_key(self, event: Key) -> None:
        """So does its letter."""
        for choice in self._menu.choices:
            if choice.key == event.character:
                event.stop()
                event.prevent_default()
                self.dismiss(choice)
