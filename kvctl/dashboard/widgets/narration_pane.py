"""A story beside the picture, which another thread tells page by page.

The thread and the pane share a `Story`. The pane reads it a few times per second, so neither waits
for the other, except when the thread waits for the reader.
"""

from __future__ import annotations

import threading

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import VerticalScroll

from kvctl.dashboard.widgets.glyphs import OK
from kvctl.dashboard.widgets.wrapped_text import WrappedText

LOOKS_PER_S = 8
GO_ON = "press n to continue"
UNDER_WAY = "running..."
PROMPT = "$ "
HEIGHT_SHARE_MAX = 0.45


class Story:
    """A story. The teller's methods raise `KeyboardInterrupt` after the reader has left."""

    def __init__(self) -> None:
        self.title = ""
        self.lines: tuple[Text, ...] = ()
        self.page = ""
        """The page of the dashboard to show with it; "" for any."""
        self.hint = UNDER_WAY
        """What the reader can do."""
        self.is_broken_off = False
        """The teller has failed: nothing more will be told."""
        self._read = threading.Event()
        self._left = threading.Event()

    @property
    def is_left(self) -> bool:
        """Whether the reader has left."""
        return self._left.is_set()

    def tell(self, *lines: Text) -> None:
        """Add lines to the page."""
        self.lines = (*self.lines, *lines)

    def turn(self, title: str) -> None:
        """Begin the next page, after the reader has finished this one."""
        if self.lines:
            self.hint = GO_ON
            self._read.wait()
            self.hint = UNDER_WAY
        self.pause(0)
        self._read.clear()
        self.title, self.lines = title, ()

    def pause(self, seconds: float) -> None:
        """Wait for this time, or until the reader leaves."""
        if self._left.wait(seconds):
            raise KeyboardInterrupt

    def go_on(self) -> None:
        """The reader wants the next page."""
        if self.hint == GO_ON:
            self._read.set()

    def leave(self) -> None:
        """The reader leaves."""
        self._left.set()
        self._read.set()


class StoryPane(VerticalScroll, can_focus=False):
    """Shows a story and the matching page of the dashboard.

    The narration before a page's first command stays at the top while the output scrolls below it.
    """

    DEFAULT_CSS = """
    StoryPane { height: auto; }
    StoryPane #narration { dock: top; background: $background; }
    """

    def __init__(self, story: Story) -> None:
        super().__init__(id="story", classes="panel")
        self._narration = WrappedText(id="narration")
        self._narration.display = False
        self._text = WrappedText()
        self._story = story
        self._shown: tuple[object, ...] = ()
        self._page = ""

    def compose(self) -> ComposeResult:
        yield self._narration
        yield self._text

    def on_mount(self) -> None:
        self.set_interval(1 / LOOKS_PER_S, self.renew)

    def renew(self) -> None:
        """Show new text."""
        story = self._story
        if story.is_broken_off:
            self.app.exit()
        lines = story.lines
        shown = (story.title, lines, story.hint, self.app.size)
        if shown != self._shown:
            self._shown = shown
            # Textual ignores a limit in `vh` when it measures a parent with `height: auto`.
            self.styles.max_height = int(self.app.size.height * HEIGHT_SHARE_MAX)
            self.border_title = Text.assemble(f"{story.title}  ", (story.hint, f"bold {OK}"))
            pinned = next((at for at, line in enumerate(lines) if line.plain.startswith(PROMPT)), 0)
            self._narration.display = pinned > 0
            self._narration.show(*lines[:pinned])
            self._text.show(*lines[pinned:])
            self.scroll_end(animate=False)
        if story.page != self._page:
            self._page = story.page
            self.call_later(self.run_action, f"app.show_page('{story.page}')")

    def on_click(self) -> None:
        self._story.go_on()
