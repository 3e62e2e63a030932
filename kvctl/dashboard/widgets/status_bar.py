"""The status bar, which shows the latest message, its equivalent command and a hint.

    killed n2 (12s ago)  [kvctl kill n2]  press U to undo

A command is shown in full or not at all, because a truncated command could be a different valid
command. A long message therefore takes several lines, and a command that is wider than the screen
is omitted.
"""

import time
from collections.abc import Callable
from typing import NamedTuple

from rich.text import Text
from textual.timer import Timer

from kvctl.dashboard.widgets.advice_text import wrap_advice
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK
from kvctl.dashboard.widgets.key_hints import link_advice
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.text.width import cell_width, stabilize_width
from kvctl_node.advice import Advice

MESSAGE_TIMEOUT_S = 30.0
"""How long a message is shown, which is long enough to copy its command."""
AGE_STEP_S = 5
"""The interval at which the age of a message is updated."""
CAUSE_CHECK_S = 1.0
"""The interval at which the bar checks whether the cause of its message has ended."""
SHORT_HEIGHT = 24
"""Up to this screen height, a command that needs an extra line is hidden while traffic runs."""
COMMAND_IS_LONG = "[command too long to show]"
_GAP = "  "
_TIP = "tip:"


class PageHint(NamedTuple):
    """Advice to open a page, which is hidden while that page is on display."""

    key: str
    purpose: str


class StatusBar(WrappedText):
    """The message area above the key hints."""

    DEFAULT_CSS = "StatusBar { min-height: 1; }"

    def __init__(self, *, hides_if_empty: bool = False) -> None:
        """Create the bar. It normally keeps its line, so that a message does not move the page."""
        super().__init__(id="notice")
        self._hides_if_empty = hides_if_empty
        self.display = not hides_if_empty
        self._current = ("", "", "", "")
        self._page_hint: PageHint | None = None
        self._tip = ""
        self._page_key = ""
        self._message_timers: list[Timer] = []
        """The timers that age or withdraw the current message."""
        self._shown_s = 0.0
        self._age_s = 0

    def show_message(
        self,
        message: str,
        style: str = "",
        hint: str = "",
        command: str = "",
        *,
        page_hint: PageHint | None = None,
        sticky: bool = False,
    ) -> None:
        """Show a message. It expires after `MESSAGE_TIMEOUT_S` unless `sticky` is set."""
        for timer in self._message_timers:
            timer.stop()
        self._message_timers = [] if sticky else [self.set_interval(AGE_STEP_S, self._grow_older)]
        self._shown_s, self._age_s = time.monotonic(), 0
        self._current, self._tip = (message, style, hint, command), ""
        self._page_hint = page_hint
        self.display = bool(message) or not self._hides_if_empty
        self.on_resize()

    def withdraw_when_over(self, is_in_effect: Callable[[], bool], replacement: str = "") -> None:
        """Remove or replace the current message once `is_in_effect` changes from True to False.

        It can be False at first, because the view lags behind an action. A replacement keeps the
        message's style.
        """
        was_in_effect = False

        def check() -> None:
            nonlocal was_in_effect
            if is_in_effect():
                was_in_effect = True
            elif was_in_effect:
                _, style, _, _ = self._current
                self.show_message(replacement, style, sticky=not replacement)

        self._message_timers.append(self.set_interval(CAUSE_CHECK_S, check))

    def show_tip(self, tip: str) -> None:
        """Show a tip on a line of its own. It replaces any other tip, but not an outcome."""
        is_expiring = self._age_s >= MESSAGE_TIMEOUT_S / 2
        if self.message not in ("", _TIP) and not is_expiring:
            self._tip = tip
            self.on_resize()
        else:
            self.show_message(_TIP, OK, tip)

    def prefix_message(self, text: str) -> None:
        """Put `text` in front of the current message, keeping its style, hint and command."""
        message, style, hint, command = self._current
        message = "; ".join(filter(None, (text, message)))
        self.show_message(message, style, hint, command, page_hint=self._page_hint)

    def set_page_key(self, key: str) -> None:
        """Hide any `PageHint` for `key`, which opens the page that is now on display.

        A tip ends here too, because the new page may have advice of its own.
        """
        self._page_key, self._tip = key, ""
        if self.message == _TIP:
            self.show_message("", sticky=True)
        self.on_resize()

    @property
    def message(self) -> str:
        """The message on display, without its hint and command."""
        return self._current[0]

    def _grow_older(self) -> None:
        self._age_s = round(time.monotonic() - self._shown_s)
        if self._age_s >= MESSAGE_TIMEOUT_S:
            self.show_message("", sticky=True)
        else:
            self.on_resize()

    def on_resize(self) -> None:
        """Wrap the message for the new width."""
        message, style, hint, command = self._current
        if (page := self._page_hint) and page.key != self._page_key:
            hint = str(Advice.join(f"press {page.key} to {page.purpose}", hint))
        is_advice = style == DIM or message == _TIP  # Only an outcome has an age.
        if message and self._age_s and not is_advice:
            message += f" ({self._age_s}s ago)"
        width, height = max(20, self.app.size.width), self.app.size.height
        lines = status_lines(message, style, hint, command, width=width)
        if len(lines) > 1 and height <= SHORT_HEIGHT and self.screen.query("#traffic"):
            lines = status_lines(message, style, hint, "", width=width)
        if self._tip:
            lines += status_lines(_TIP, OK, self._tip, "", width=width)
        # With a limit in `vh`, Textual would give the parent the height of the entire message.
        self.styles.max_height = max(1, height // 3)
        self.show(*lines)


def status_lines(message: str, style: str, hint: str, command: str, *, width: int) -> list[Text]:
    """Lay out a message and its command, on one line if they fit.

    Otherwise the command goes on a line of its own, and is never wrapped.
    """
    bracketed = f"[{command}]" if command else ""
    if cell_width(bracketed) > width:
        bracketed = COMMAND_IS_LONG
    hint = stabilize_width(hint)
    # Stored data in quotes or in a shell command must not become a clickable command.
    may_quote_data = "'" in hint or "`kvctl" in hint
    advice = Text(hint, DIM) if may_quote_data else link_advice(hint, DIM)
    parts = [part for part in (Text(bracketed, DIM), advice) if part]
    line = Text(_GAP).join([Text(stabilize_width(message), style), *parts])
    if cell_width(line.plain) <= width:
        return [line]
    details = Text(_GAP).join(parts)
    if parts and cell_width(details.plain) <= width:
        parts = [details]
    elif advice:
        parts[-1:] = wrap_advice(advice, width)
    # Only an error's message can contain advice. Any other may end with a stored value.
    first = Text(message, style)
    return [*(wrap_advice(first, width) if style == BAD else [first]), *parts]
