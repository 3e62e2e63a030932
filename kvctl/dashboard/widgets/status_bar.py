"""The status bar, which shows the latest message, its equivalent command and a hint.

    killed n2  [kvctl kill n2]  press U to undo

A command is shown in full or not at all, because a truncated command could be a different valid
command. A long message therefore takes several lines, and a command that is wider than the screen
is omitted.
"""

from __future__ import annotations

from rich.text import Text
from textual.timer import Timer

from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.text.width import steady, width_of

SHOWN_S = 30.0
"""How long a message is shown, which is long enough to copy its command."""
COMMAND_IS_LONG = "[command too long to show]"
_GAP = "  "


class NoticeLine(WrappedText):
    """The message area above the key hints."""

    DEFAULT_CSS = "NoticeLine { min-height: 1; max-height: 5; }"

    def __init__(self) -> None:
        super().__init__(id="notice")
        self._said = ("", "", "", "")
        self._expires: Timer | None = None

    def say(
        self,
        sentence: str,
        style: str = "",
        hint: str = "",
        command: str = "",
        *,
        stays: bool = False,
    ) -> None:
        """Show a message. It expires after `MESSAGE_TIMEOUT_S` unless `sticky` is set."""
        if self._expires is not None:
            self._expires.stop()
        self._expires = None if stays else self.set_timer(SHOWN_S, self._clear)
        self._said = (sentence, style, hint, command)
        self.on_resize()

    def _clear(self) -> None:
        self.say("", stays=True)

    def on_resize(self) -> None:
        """Wrap the message for the new width."""
        self.show(*notice_lines(*self._said, width=max(20, self.app.size.width)))


def notice_lines(sentence: str, style: str, hint: str, command: str, *, width: int) -> list[Text]:
    """Lay out a message on one line if it fits, or else put the command unwrapped on a new line."""
    bracketed = f"[{command}]" if command else ""
    if width_of(bracketed) > width:
        bracketed = COMMAND_IS_LONG
    parts = [part for part in (bracketed, steady(hint)) if part]
    if width_of(_GAP.join([steady(sentence), *parts])) <= width:
        return [Text.assemble((sentence, style), *((_GAP + part, DIM) for part in parts))]
    if width_of(_GAP.join(parts)) <= width:
        parts = [_GAP.join(parts)]
    return [Text(sentence, style), *(Text(part, DIM) for part in parts if part)]
