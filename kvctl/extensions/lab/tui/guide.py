"""The pane above the pages that shows a puzzle's task or an example's narration."""

from collections.abc import Sequence
from typing import NamedTuple

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Horizontal, Vertical, VerticalScroll
from textual.widgets import Button

from kvctl.dashboard.widgets.wrapped_text import WrappedText, escape_line

HEIGHT_SHARE_MAX = 0.36


class Choice(NamedTuple):
    """The label and Textual action of a button."""

    label: str
    action: str
    is_enabled: bool = True
    is_primary: bool = False


class Guide(NamedTuple):
    """The contents of the pane."""

    title: str
    lines: tuple[Text, ...]
    choices: tuple[Choice, ...]
    shows_end: bool = False
    """Whether the last lines matter most, if not all of them fit."""


class ButtonRow(Horizontal):
    """A line of buttons that leave the keyboard focus where it is."""

    DEFAULT_CSS = """
    ButtonRow { height: 1; }
    ButtonRow Button { min-width: 0; margin-right: 1; }
    ButtonRow Button.-style-default { background: $button-background; }
    """

    def __init__(self, choices: Sequence[Choice]) -> None:
        self._buttons = [Button(compact=True) for _ in choices]
        super().__init__(*self._buttons)
        for button in self._buttons:
            button.can_focus = False
            button.active_effect_duration = 0  # Clicks are ignored while the effect lasts.
        self._choices = choices

    def on_mount(self) -> None:
        self.show(self._choices)

    def show(self, choices: Sequence[Choice]) -> None:
        """Update the buttons. Their number cannot change."""
        for button, choice in zip(self._buttons, choices, strict=True):
            if str(button.label) != choice.label:
                button.label = choice.label
                button.refresh(layout=True)
            button.action, button.disabled = choice.action, not choice.is_enabled
            button.variant = "primary" if choice.is_primary else "default"


class GuidePane(Vertical):
    """Text above a row of buttons, which stay in place unless the text is long."""

    SCOPED_CSS = False
    DEFAULT_CSS = """
    GuidePane { height: auto; }
    GuidePane VerticalScroll { height: auto; min-height: 2; scrollbar-size-vertical: 1; }
    .-narrow GuidePane VerticalScroll { min-height: 3; }
    """

    def __init__(self, guide: Guide) -> None:
        super().__init__(classes="panel")
        self._guide = guide
        self._text = WrappedText()
        self._scroller = VerticalScroll(self._text, can_focus=False)

    def compose(self) -> ComposeResult:
        yield self._scroller
        yield ButtonRow(self._guide.choices)

    def on_mount(self) -> None:
        self.show(self._guide)

    def on_resize(self) -> None:
        # Textual ignores a limit in `vh` when it measures a parent with `height: auto`.
        self._scroller.styles.max_height = int(self.app.size.height * HEIGHT_SHARE_MAX)

    def show(self, guide: Guide) -> None:
        self.border_title = escape_line(Text(guide.title, "bold"))
        self._text.show(*guide.lines)
        self.query_one(ButtonRow).show(guide.choices)
        scroll = self._scroller.scroll_end if guide.shows_end else self._scroller.scroll_home
        scroll(animate=False)
