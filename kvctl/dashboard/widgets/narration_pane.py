"""A pane with step-by-step narration, which another thread produces.

The narrator thread and the pane share a `Narration`. The pane polls it a few times per second, so
neither blocks the other, except when the narrator waits for the user to continue.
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
    """The state shared by a narrator thread and the pane.

    `next_step` and `pause` raise `KeyboardInterrupt` once the user has quit.
    """

    def __init__(self) -> None:
        self.title = ""
        self.lines: tuple[Text, ...] = ()
        self.page = ""
        """The dashboard page to show with the narration, or "" for any page."""
        self.hint = UNDER_WAY
        """The hint shown next to the title."""
        self.is_broken_off = False
        """Whether the narrator has failed and will add nothing more."""
        self._read = threading.Event()
        self._left = threading.Event()

    @property
    def is_left(self) -> bool:
        """Whether the user has quit."""
        return self._left.is_set()

    def tell(self, *lines: Text) -> None:
        """Append lines to the current step."""
        self.lines = (*self.lines, *lines)

    def turn(self, title: str) -> None:
        """Wait for the user to finish reading, then start a new step called `title`."""
        if self.lines:
            self.hint = GO_ON
            self._read.wait()
            self.hint = UNDER_WAY
        self.pause(0)
        self._read.clear()
        self.title, self.lines = title, ()

    def pause(self, seconds: float) -> None:
        """Sleep for `seconds`, or raise `KeyboardInterrupt` as soon as the user quits."""
        if self._left.wait(seconds):
            raise KeyboardInterrupt

    def go_on(self) -> None:
        """Let the narrator continue to the next step, if it is waiting."""
        if self.hint == GO_ON:
            self._read.set()

    def leave(self) -> None:
        """Signal that the user has quit, and wake the narrator."""
        self._left.set()
        self._read.set()


class StoryPane(VerticalScroll, can_focus=False):
    """A pane that shows a narration and switches the dashboard to the matching page.

    The text before a step's first command stays at the top while the output scrolls below it.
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
        """Display any new text, and switch pages if the narrator has requested it."""
        narration = self._story
        if narration.is_broken_off:
            self.app.exit()
        lines = narration.lines
        content = (narration.title, lines, narration.hint, self.app.size)
        if content != self._shown:
            self._shown = content
            # Textual ignores a limit in `vh` when it measures a parent with `height: auto`.
            self.styles.max_height = int(self.app.size.height * HEIGHT_SHARE_MAX)
            self.border_title = Text.assemble(
                f"{narration.title}  ", (narration.hint, f"bold {OK}")
            )
            pinned = next(
                (index for index, line in enumerate(lines) if line.plain.startswith(PROMPT)), 0
            )
            self._narration.display = pinned > 0
            self._narration.show(*lines[:pinned])
            self._text.show(*lines[pinned:])
            self.scroll_end(animate=False)
        if narration.page != self._page:
            self._page = narration.page
            self.call_later(self.run_action, f"app.show_page('{narration.page}')")

    def on_click(self) -> None:
        self._story.go_on()
