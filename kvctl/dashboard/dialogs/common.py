"""The confirmation, help and context menu dialogs."""

from collections.abc import Callable, Sequence
from typing import ClassVar

from rich.segment import Segment
from rich.text import Text
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Horizontal, Vertical, VerticalScroll
from textual.events import Click, Key
from textual.strip import Strip
from textual.widget import Widget
from textual.widgets import Button, Input, OptionList

from kvctl.dashboard.actions.action import abbreviate
from kvctl.dashboard.actions.context_menu import Menu, MenuItem
from kvctl.dashboard.screens import Dialog
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.advice_text import AdviceText
from kvctl.dashboard.widgets.fixed_table import cursor_style
from kvctl.dashboard.widgets.glyphs import BAD, DIM, WARN
from kvctl.dashboard.widgets.key_hints import key_hints
from kvctl.dashboard.widgets.prompt import TextField
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.text.width import cell_width, stabilize_width
from kvctl_node.advice import command_arguments

COMMAND_WIDTH = 68
"""The width of a dialog's text in cells, on a 72-column screen."""


class ConfirmDialog(Dialog[bool]):
    """A dialog that lists an action's effects and asks for confirmation.

    Escape cancels. Enter also cancels by default, unless the action is harmless.
    """

    yields_to = Dialog.yields_to | {"walk"}

    DEFAULT_CSS = """
    ConfirmDialog > VerticalScroll { width: 72; border: solid $warning; }
    ConfirmDialog Horizontal { height: auto; align-horizontal: right; margin-top: 1; }
    ConfirmDialog Button { margin-left: 2; }
    ConfirmDialog #question-keys, ConfirmDialog #instruction { margin-top: 1; }
    ConfirmDialog.-low #instruction { margin-top: 0; }
    ConfirmDialog.-low #question-keys { display: none; }
    ConfirmDialog.-low Horizontal { margin-top: 0; }
    ConfirmDialog.-low Button { height: 1; border: none !important; line-pad: 1; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape,n", "dismiss(False)", "cancel"),
        Binding("y", "agree", "confirm"),
        Binding("c", "change_capacity", "capacity"),
        Binding("left,right", "app.focus_next", "other button", show=False),
    ]

    def __init__(
        self,
        command: Sequence[str],
        lines: Sequence[str],
        *,
        is_harmless: bool = False,
        confirmation_text: str = "",
        capacity_prompt: str = "",
        shell: ShellCommands = ShellCommands(None),  # noqa: B008 - immutable
        recheck: Callable[[], Sequence[str] | None] | None = None,
    ) -> None:
        """Create the dialog for `command`, given as `kvctl` arguments.

        If `confirmation_text` is set, the user must type it to confirm. `recheck` returns the
        current `lines`, or None to cancel the dialog because it no longer applies. If
        `capacity_prompt` is set, the user can complete that command instead of confirming.
        """
        super().__init__()
        self._command = shell.heading(command, width=COMMAND_WIDTH)
        self._lines = lines
        self._is_harmless = is_harmless
        self._confirmation_text = confirmation_text
        self._capacity_prompt = capacity_prompt
        self._recheck = recheck

    @property
    def _instruction(self) -> Text:
        return Text(f"type {self._confirmation_text} to confirm", "bold")

    def compose(self) -> ComposeResult:
        # The focused widget is scrolled into view, so the buttons are visible on a short screen.
        with VerticalScroll(can_focus=False):
            if self._command:
                yield WrappedText(*self._command, id="question")
            yield WrappedText(*self._lines, id="consequences")
            if self._confirmation_text:
                yield WrappedText(self._instruction, id="instruction")
                yield TextField(id="typed")
            else:
                keys = [("y", "confirm"), ("n", "cancel")]
                if self._capacity_prompt:
                    keys.append(("c", "choose the capacity"))
                yield WrappedText(key_hints(*keys), id="question-keys")
            with Horizontal():
                yield Button("Cancel", id="cancel")
                yield Button(
                    "Confirm", id="yes", variant="warning", disabled=bool(self._confirmation_text)
                )

    def on_mount(self) -> None:
        """Focus Cancel if the action is harmful, so that Enter is safe."""
        if self._confirmation_text:
            focused = "#typed"
        elif self._is_harmless:
            focused = "#yes"
        else:
            focused = "#cancel"
        self.query_one(focused).focus()

    def update_content(self) -> None:
        lines = self._lines if self._recheck is None else self._recheck()
        if lines is None:
            self.dismiss(False)
        else:
            self.query_one("#consequences", WrappedText).show(*lines)

    def on_input_changed(self, event: Input.Changed) -> None:
        """Enable the Confirm button when the typed text matches."""
        self.query_one("#yes", Button).disabled = event.value != self._confirmation_text
        self.query_one("#instruction", WrappedText).show(self._instruction)

    def on_input_submitted(self, event: Input.Submitted) -> None:
        """Confirm on Enter if the typed text matches. Otherwise, say why nothing has happened."""
        if event.value == self._confirmation_text:
            self.dismiss(True)
            return
        problem = "nothing was typed"
        if event.value:
            problem = f"'{abbreviate(event.value)}' is not the node's name"
        rejection = Text.assemble((f"{problem}; ", f"bold {BAD}"), self._instruction)
        self.query_one("#instruction", WrappedText).show(rejection)

    def action_agree(self) -> None:
        """Confirm on `y`, unless the user is required to type a name."""
        if not self._confirmation_text:
            self.dismiss(True)

    async def action_change_capacity(self) -> None:
        if self._capacity_prompt:
            await self.app.run_action(f"command({self._capacity_prompt!r})")

    def on_button_pressed(self, event: Button.Pressed) -> None:
        self.dismiss(event.button.id == "yes")


class EndDemoDialog(ConfirmDialog):
    """The question that keeps a stray `q` from ending a presentation."""

    def __init__(self) -> None:
        super().__init__((), ["The demo has not finished. Quit anyway?"])


class Popup[DialogResult](Dialog[DialogResult]):
    """A dialog that closes on a click outside it or on its bottom border.

    Use it only for dialogs in which the user enters nothing that a stray click could discard.
    """

    @property
    def _frame(self) -> Widget:
        return self.query("Vertical, VerticalScroll").first()

    def on_mount(self) -> None:
        self._frame.border_subtitle = "esc close"

    def on_click(self, event: Click) -> None:
        if event.widget is self or event.screen_y == self._frame.region.bottom - 1:
            self.dismiss()


class HelpDialog(Popup[str]):
    """The help for the current page. Its result is the key or command that was clicked, or ""."""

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
            yield AdviceText(*self._text.split(allow_blank=True), id="help")


CHOICE_COMMAND_WIDTH = 34


class Choices(OptionList):
    """The list of menu items. Page Up and Page Down scroll the text above the list."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("k", "cursor_up", "up", show=False),
        Binding("j", "cursor_down", "down", show=False),
        Binding("pageup", "screen.scroll(-5)", "scroll up", show=False),
        Binding("pagedown", "screen.scroll(5)", "scroll down", show=False),
    ]

    def render_line(self, y: int) -> Strip:
        """Draw the highlighted item like a table's selected row, which keeps its colors legible."""
        line = super().render_line(y)
        options = {segment.style.meta.get("option") for segment in line if segment.style}
        if self.highlighted is None or self.highlighted not in options:
            return line
        cursor = cursor_style(self.app, has_focus=True)
        return Strip(Segment.apply_style(line, post_style=cursor), line.cell_length)


class MenuDialog(Popup[MenuItem | None]):
    """A context menu. Its result is the selected item, or None if it was canceled."""

    DEFAULT_CSS = """
    MenuDialog #whole { height: auto; max-height: 50vh; }
    MenuDialog.-reading #whole { max-height: 80vh; }
    MenuDialog Choices { height: auto; max-height: 63vh; background: $surface; }
    MenuDialog Choices:focus { background-tint: transparent; }
    MenuDialog Choices > .option-list--option-highlighted,
    MenuDialog Choices:focus > .option-list--option-highlighted {
        color: $foreground; background: $surface; text-style: none;
    }
    """
    BINDINGS: ClassVar[list[BindingType]] = [Binding("escape,q,enter", "dismiss(None)", "close")]
    TEXT_WIDGET: ClassVar[type[WrappedText]] = WrappedText

    def __init__(self, menu: Menu, shell: ShellCommands) -> None:
        super().__init__(classes="" if menu.choices else "-reading")
        self._menu = menu
        self._shell = shell

    def compose(self) -> ComposeResult:
        choices = self._menu.choices
        with Vertical() as frame:
            frame.border_title = Text(stabilize_width(self._menu.title))  # A string is markup.
            with VerticalScroll(id="whole", can_focus=not choices):
                yield self.TEXT_WIDGET(*self._menu.lines)
            if choices:
                command = "COMMAND" if self._shell.can_reach_cluster else ""
                yield WrappedText(Text(f"{'KEY':<5}{'ACTION':<32}{command}", "bold"))
                yield Choices(*map(self._format_item, choices), compact=True)

    def _format_item(self, choice: MenuItem) -> Text:
        target = choice.command
        words = (
            ()
            if isinstance(target, str)
            else command_arguments(target[0], target[1:], choice.options)
        )
        command = self._shell.command(words)
        if cell_width(command) > CHOICE_COMMAND_WIDTH:
            command = ""  # a truncated command could be a different valid command
        label = (f"{stabilize_width(choice.label):<31} ", WARN if choice.modifies_cluster else "")
        return Text.assemble((f"{choice.key:<5}", "bold"), label, (stabilize_width(command), DIM))

    def on_option_list_option_selected(self, event: OptionList.OptionSelected) -> None:
        """Select an item on Enter or a click."""
        self.dismiss(self._menu.choices[event.option_index])

    def on_key(self, event: Key) -> None:
        """Select an item by its shortcut key."""
        for choice in self._menu.choices:
            if choice.key == event.character:
                event.stop()
                event.prevent_default()
                self.dismiss(choice)


class ReportDialog(MenuDialog):
    """An action's report, which recommends commands instead of showing stored data."""

    TEXT_WIDGET = AdviceText
