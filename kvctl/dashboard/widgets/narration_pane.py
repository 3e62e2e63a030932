"""A pane with step-by-step narration, which another thread produces.

The narrator thread and the pane share a `Narration`. The pane polls it a few times per second, so
neither blocks the other, except when the narrator waits for the user to continue.
"""

import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from rich.text import Text
from textual.events import Click

from kvctl.dashboard.model.narration_screens import fit_table, split_into_screens
from kvctl.dashboard.widgets.advice_text import wrap_advice
from kvctl.dashboard.widgets.glyphs import ELLIPSIS, OK
from kvctl.dashboard.widgets.key_hints import link_advice
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.text.width import stabilize_width, truncate, truncate_middle

POLLS_PER_S = 8
CONTINUE_HINT = "press n to continue"
MORE_HINT = "press n for more"
REREAD_HINT = "earlier step; press n to go forward"
RUNNING_HINT = "running..."
PROMPT = "$ "
HEIGHT_SHARE_MAX = 0.45
STRETCH_ROWS = 1
"""How far the pane may exceed its share of the height if a step then fits on one screen."""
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
    pair: tuple[str, str] | None = None
    """The two nodes whose Merkle trees to show."""


class Narration:
    """The state shared by a narrator thread and the pane.

    `wait_for_reader`, `next_step` and `pause` raise `KeyboardInterrupt` once the user has quit.
    """

    def __init__(self) -> None:
        self.title = ""
        self.lines: tuple[Text, ...] = ()
        self.earlier_steps: list[tuple[str, tuple[Text, ...]]] = []
        """The title and lines of each step before the current one."""
        self.subject = Subject()
        self.is_waiting = False
        """Whether the narrator is waiting for the user to continue."""
        self.is_finished = False
        """Whether the last step is on display, so that quitting interrupts nothing."""
        self.has_failed = False
        """Whether the narrator has failed and will add nothing more."""
        self._continued = threading.Event()
        self._closed = threading.Event()

    @property
    def hint(self) -> str:
        """The hint shown next to the title."""
        return "q quit" if self.is_finished else CONTINUE_HINT if self.is_waiting else RUNNING_HINT

    @property
    def is_closed(self) -> bool:
        """Whether the user has quit."""
        return self._closed.is_set()

    def add_lines(self, *lines: Text) -> None:
        """Append lines to the current step."""
        self.lines = (*self.lines, *lines)

    def wait_for_reader(self) -> None:
        """Wait until the user has read the current step, unless it is empty."""
        if self.lines:
            self.is_waiting = True
            self._continued.wait()
            self.is_waiting = False
        self.pause(0)
        self._continued.clear()

    def next_step(self, title: str, *, waits: bool = True) -> None:
        """Start a new step called `title`, by default after `wait_for_reader`."""
        if waits:
            self.wait_for_reader()
        self.pause(0)
        if self.lines:
            self.earlier_steps.append((self.title, self.lines))
        self.title, self.lines = title, ()

    def pause(self, seconds: float) -> None:
        """Sleep for `seconds`, or raise `KeyboardInterrupt` as soon as the user quits."""
        if self._closed.wait(seconds):
            raise KeyboardInterrupt

    def proceed(self) -> None:
        """Let the narrator continue to the next step, if it is waiting."""
        if self.is_waiting:
            self._continued.set()

    def close(self) -> None:
        """Signal that the user has quit, and wake the narrator."""
        self._closed.set()
        self._continued.set()


class NarrationPane(WrappedText):
    """A pane that shows a narration and switches the dashboard to the matching page.

    A step that does not fit is split into screens, which the user pages through. Going back to an
    earlier step shows only its text: nothing runs again, and the page above stays current.
    """

    def __init__(self, narration: Narration, has_nodes: Callable[[], bool]) -> None:
        super().__init__(id="story")
        self.add_class("panel")
        self._source = narration
        self._content: tuple[object, ...] = ()
        self._has_nodes = has_nodes
        self._subject = Subject()
        self._awaits_nodes = False
        """Whether the subject was shown before the feed had listed any node to select."""
        self._title = ""
        self._screen_index = 0
        self._has_more = False
        self._reread_index: int | None = None
        """The earlier step on display, or None for the current step."""

    def on_mount(self) -> None:
        self.set_interval(1 / POLLS_PER_S, self.update_content)

    def update_content(self) -> None:
        """Display any new text, and switch pages if the narrator has requested it."""
        narration = self._source
        if narration.has_failed:
            self.app.exit()
        title, lines, hint = narration.title, narration.lines, narration.hint
        if self._reread_index is not None:
            (title, lines), hint = narration.earlier_steps[self._reread_index], REREAD_HINT
        if title != self._title:
            self._title, self._screen_index = title, 0
        content = (title, lines, hint, self._screen_index, self.app.size, self.styles.gutter)
        if content != self._content:
            self._content = content
            self._show_step(lines, hint)
        if narration.subject != self._subject or (self._awaits_nodes and self._has_nodes()):
            self._subject, self._awaits_nodes = narration.subject, not self._has_nodes()
            self.call_later(self.run_action, "app.show_subject")

    def advance(self) -> None:
        """Show the step's next screen, or continue to the next step after the last one."""
        self.update_content()
        if self._has_more:
            self._turn(1)
        elif self._reread_index is None:
            self._source.proceed()
        else:
            following = self._reread_index + 1
            self._reread_index = following if following < len(self._source.earlier_steps) else None
            self.update_content()

    def go_back(self) -> None:
        """Show the step's previous screen, or else the last screen of the step before it."""
        self.update_content()
        steps = self._source.earlier_steps
        index = len(steps) if self._reread_index is None else self._reread_index
        if self._screen_index:
            self._turn(-1)
        elif index:
            self._reread_index = index - 1
            self.update_content()
            self._turn(sys.maxsize)

    def _turn(self, by: int) -> None:
        self._screen_index = max(0, self._screen_index + by)
        self.update_content()

    def _show_step(self, lines: Sequence[Text], hint: str) -> None:
        screens = self._screens(lines)
        self._screen_index = min(self._screen_index, len(screens) - 1)
        self._has_more = self._screen_index < len(screens) - 1
        if self._has_more:
            lead = MORE_HINT if self._reread_index is None else REREAD_HINT
            hint = f"{lead} ({self._screen_index + 1}/{len(screens)})"
        room = max(TITLE_WIDTH_MIN, self.app.size.width - len(hint) - TITLE_MARGIN)
        title = truncate_middle(stabilize_width(self._title), room, ELLIPSIS)
        self.border_title = Text.assemble(f"{title}  ", link_advice(hint, f"bold {OK}"))
        # All screens of a step are equally high, so that the page above them does not move.
        self.styles.height = max(map(len, screens)) + self.styles.gutter.height
        self.show(*screens[self._screen_index])

    def _screens(self, lines: Sequence[Text]) -> list[list[Text]]:
        gutter = self.styles.gutter
        width = max(1, self.app.size.width - gutter.width)
        height = int(self.app.size.height * HEIGHT_SHARE_MAX) - gutter.height
        text: list[Text] = []
        commands: list[tuple[list[Text], list[Text]]] = []
        for is_command, rows in self._wrap(lines, width):
            if is_command:
                commands.append((rows, []))
            elif commands:
                commands[-1][1].extend(rows)
            else:
                text.extend(rows)
        stretched = split_into_screens(text, commands, height + STRETCH_ROWS)
        return stretched if len(stretched) == 1 else split_into_screens(text, commands, height)

    def _wrap(self, lines: Sequence[Text], width: int) -> Iterator[tuple[bool, list[Text]]]:
        """Yield the rows of each line or table, after a flag that is true for a command.

        A table is a run of lines with `no_wrap`. It is truncated if it cannot be narrowed.
        """
        for is_table, run in groupby(lines, key=lambda line: line.no_wrap):
            if is_table:
                table = fit_table([stabilize_width(line.plain) for line in run], width)
                yield False, [Text(truncate(row, width, ELLIPSIS)) for row in table]
                continue
            for line in run:
                parts = wrap_advice(line, width)
                rows = [row for part in parts for row in part.wrap(self.app.console, width)]
                yield line.plain.startswith(PROMPT), rows

    def on_click(self, event: Click) -> None:
        if "@click" not in event.style.meta:  # The hint is a link, which presses the key itself.
            self.advance()

    def on_mouse_scroll_up(self) -> None:
        self._turn(-1)

    def on_mouse_scroll_down(self) -> None:
        self._turn(1)
