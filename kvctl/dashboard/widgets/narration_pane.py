"""A pane with step-by-step narration, which another thread produces.

The narrator thread and the pane share a `Narration`. The pane polls it a few times per second, so
neither blocks the other, except when the narrator waits for the user to continue.
"""

from __future__ import annotations

import threading
from typing import NamedTuple

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import VerticalScroll

from kvctl.dashboard.widgets.glyphs import ELLIPSIS, OK
from kvctl.dashboard.widgets.key_hints import link_advice
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.text.width import stabilize_width, truncate_middle

POLLS_PER_S = 8
CONTINUE_HINT = "press n to continue"
RUNNING_HINT = "running..."
PROMPT = "$ "
HEIGHT_SHARE_MAX = 0.45
TITLE_WIDTH_MIN, TITLE_MARGIN = 20, 8


class Subject(NamedTuple):
    """What a step is about, and the dashboard should therefore show."""

    page: str = ""
    """The page to show, or "" for any page."""
    view: str = ""
    """The part of the page that has priority, such as `gossip`."""
    node: str = ""
    """The node to select, or "" to keep the selection."""
    key: str = ""
    """The key to locate on the ring."""
    filter: str = ""
    """The text to filter the page by."""


class Narration:
    """The state shared by a narrator thread and the pane.

    `next_step` and `pause` raise `KeyboardInterrupt` once the user has quit.
    """

    def __init__(self) -> None:
        self.title = ""
        self.lines: tuple[Text, ...] = ()
        self.subject = Subject()
        self.hint = RUNNING_HINT
        """The hint shown next to the title."""
        self.has_failed = False
        """Whether the narrator has failed and will add nothing more."""
        self._continued = threading.Event()
        self._closed = threading.Event()

    @property
    def is_closed(self) -> bool:
        """Whether the user has quit."""
        return self._closed.is_set()

    def add_lines(self, *lines: Text) -> None:
        """Append lines to the current step."""
        self.lines = (*self.lines, *lines)

    def next_step(self, title: str) -> None:
        """Wait for the user to finish reading, then start a new step called `title`."""
        if self.lines:
            self.hint = CONTINUE_HINT
            self._continued.wait()
            self.hint = RUNNING_HINT
        self.pause(0)
        self._continued.clear()
        self.title, self.lines = title, ()

    def pause(self, seconds: float) -> None:
        """Sleep for `seconds`, or raise `KeyboardInterrupt` as soon as the user quits."""
        if self._closed.wait(seconds):
            raise KeyboardInterrupt

    def proceed(self) -> None:
        """Let the narrator continue to the next step, if it is waiting."""
        if self.hint == CONTINUE_HINT:
            self._continued.set()

    def close(self) -> None:
        """Signal that the user has quit, and wake the narrator."""
        self._closed.set()
        self._continued.set()


class NarrationPane(VerticalScroll, can_focus=False):
    """A pane that shows a narration and switches the dashboard to the matching page.

    The text before a step's first command stays at the top while the output scrolls below it.
    """

    DEFAULT_CSS = """
    NarrationPane { height: auto; scrollbar-gutter: stable; scrollbar-size-vertical: 1; }
    NarrationPane #narration { dock: top; background: $background; }
    """

    def __init__(self, narration: Narration) -> None:
        super().__init__(id="story", classes="panel")
        self._pinned = WrappedText(id="narration")
        self._pinned.display = False
        self._text = WrappedText()
        self._source = narration
        self._displayed: tuple[object, ...] = ()
        self._subject = Subject()

    def compose(self) -> ComposeResult:
        yield self._pinned
        yield self._text

    def on_mount(self) -> None:
        self.set_interval(1 / POLLS_PER_S, self.update_content)

    def update_content(self) -> None:
        """Display any new text, and switch pages if the narrator has requested it."""
        narration = self._source
        if narration.has_failed:
            self.app.exit()
        lines = narration.lines
        content = (narration.title, lines, narration.hint, self.app.size)
        if content != self._displayed:
            self._displayed = content
            # Textual ignores a limit in `vh` when it measures a parent with `height: auto`.
            self.styles.max_height = int(self.app.size.height * HEIGHT_SHARE_MAX)
            room = max(TITLE_WIDTH_MIN, self.app.size.width - len(narration.hint) - TITLE_MARGIN)
            title = truncate_middle(stabilize_width(narration.title), room, ELLIPSIS)
            self.border_title = Text.assemble(
                f"{title}  ", link_advice(narration.hint, f"bold {OK}")
            )
            pinned = next(
                (index for index, line in enumerate(lines) if line.plain.startswith(PROMPT)), 0
            )
            self._pinned.display = pinned > 0
            self._pinned.show(*lines[:pinned])
            self._text.show(*map(self._fit, lines[pinned:]))
            self.scroll_end(animate=False)
        if narration.subject != self._subject:
            self._subject = narration.subject
            self.call_later(self.run_action, "app.show_subject")

    def _fit(self, line: Text) -> Text:
        """Truncate a line that must not wrap, such as a row of a table."""
        if line.no_wrap:
            line = line.copy()
            line.truncate(self.app.size.width - self.styles.gutter.width - 1, overflow="ellipsis")
        return line

    def on_click(self) -> None:
        self._source.proceed()
