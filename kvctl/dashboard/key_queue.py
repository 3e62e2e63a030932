"""Delivery of key presses one at a time, in the order in which they were typed.

Textual sends each key to the widget that has the focus when the key arrives. A text field inserts a
character at once, but a key binding runs only after its key has bubbled up to the application. In a
burst, such as fast typing over SSH, characters therefore overtake Ctrl+U or Backspace, and keys
that are meant for a new dialog reach the screen below it. The queue holds each key until the
previous one has taken effect.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from textual.app import App
from textual.events import Event, Key, Paste
from textual.message_pump import MessagePump

from kvctl.dashboard.screens import Dialog, is_typing

KEY_TIMEOUT_S = 5.0
"""The longest time that one key can delay the next."""
_FOCUS_KEYS = ("enter", "escape", "tab", "shift+tab")
_NBSP = "\N{NO-BREAK SPACE}"
"""The first character after the control codes."""


class KeyQueue:
    """The keys and pasted texts that have not been delivered yet."""

    def __init__(self, app: App[None], deliver: Callable[[Event], Awaitable[None]]) -> None:
        self._app = app
        self._deliver = deliver
        self._events = asyncio.Queue[Key | Paste]()

    def offer(self, event: Event) -> bool:
        """Queue new keyboard input and return True. Ctrl+C and other events are not queued."""
        if not isinstance(event, Key | Paste) or event.is_forwarded or _name(event) == "ctrl+c":
            return False
        self._events.put_nowait(event)
        return True

    async def run(self) -> None:
        """Deliver the queued events until canceled."""
        event = await self._events.get()
        while True:
            self._app.call_later(self._deliver, self._as_text(event) or event)
            following = None if self._events.empty() else self._events.get_nowait()
            if following is None or not self._stay_in_order(event, following):
                with suppress(TimeoutError):
                    async with asyncio.timeout(KEY_TIMEOUT_S):
                        await self._wait_for_effects()
            event = following or await self._events.get()

    def _as_text(self, event: Key | Paste) -> Paste | None:
        """Return a paste for a typed character that a text field would ignore as unprintable.

        A no-break space and the joiners in emoji sequences and in Persian are such characters.
        """
        typed = event.character if isinstance(event, Key) and not event.is_printable else None
        return Paste(typed) if typed and typed >= _NBSP and is_typing(self._app) else None

    def _stay_in_order(self, event: Key | Paste, following: Key | Paste) -> bool:
        """Return True for two keys that take the same path, and so can share one repaint.

        These are the repeats of a key that is held down, and the characters for a text field.
        """
        if _name(event) == _name(following):
            return _name(event) not in _FOCUS_KEYS
        are_text = all(isinstance(key, Key) and key.is_printable for key in (event, following))
        return are_text and is_typing(self._app)

    async def _wait_for_effects(self) -> None:
        """Wait until the last key has been handled, and the focus has stopped moving."""
        await self._flush_focus_chain()  # The key bubbles up, and its binding runs.
        focus = None
        while focus != (focus := self._focus_chain()):
            await self._flush_focus_chain()  # The resulting messages, such as `Submitted`, follow.
            if isinstance(self._app.screen, Dialog):
                await self._app.screen.wait_until_ready()
                await _flush(self._app)

    def _focus_chain(self) -> list[MessagePump]:
        return [*(self._app.focused or self._app.screen).ancestors_with_self]

    async def _flush_focus_chain(self) -> None:
        for node in (self._app, *self._focus_chain()):
            await _flush(node)


async def _flush(node: MessagePump) -> None:
    """Wait until `node` has handled the messages that it has received so far."""
    is_done = asyncio.Event()
    if node.call_later(is_done.set):
        await is_done.wait()


def _name(event: Key | Paste) -> str:
    return event.key if isinstance(event, Key) else ""
