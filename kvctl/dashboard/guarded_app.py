"""A Textual application that survives a bug in one of its widgets, and otherwise exits briefly.

Textual ends the application on any exception, and has no public hook to prevent that. Each widget's
entry points are therefore wrapped when it is registered: its message handlers, its callbacks, its
composition and its rendering. An exception that still reaches Textual, such as one from the layout
or from an essential worker, makes `run` raise `DefectError` once the terminal has been restored.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from inspect import isawaitable
from io import StringIO
from typing import TYPE_CHECKING, Any
from weakref import WeakSet

from rich.console import Console, RenderableType
from rich.segment import Segment
from textual.app import App, ComposeResult
from textual.dom import DOMNode
from textual.geometry import Region
from textual.message import Message
from textual.strip import Strip
from textual.timer import Timer
from textual.widget import Widget
from textual.worker import WorkerFailed, get_current_worker

from kvctl.dashboard.defects import LOG, DefectError, as_defect, contain, fails_fast
from kvctl.dashboard.screens import Dialog
from kvctl_node.advice import Advice

if TYPE_CHECKING:
    from textual.pilot import Pilot

_ESSENTIAL_GROUP = "essential"


class GuardedApp(App[None]):
    """An application that reports each bug that it survives to `show_defect`."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._fatal_cause: BaseException | None = None
        self._started_timers = WeakSet[Timer]()
        self._guard_handlers(self)

    def show_defect(self, defect: DefectError) -> None:
        """Tell the user about an exception that the application has survived."""
        raise NotImplementedError

    def save_work(self) -> str:
        """Save what an exit would lose, and return a sentence about it, or ""."""
        return ""

    # ------------------------------------------------------------ timers

    def set_timer(self, *args: Any, **kwargs: Any) -> Timer:
        """Start a one-shot timer that fires even if it is already overdue when its task starts.

        Textual skips overdue ticks, including a timer's only one. If a stall of 8 ms made it skip
        the timer that delays a resize, the application would ignore all later resizes too.
        """
        timer = super().set_timer(*args, **kwargs)
        timer._skip = False
        self._started_timers.add(timer)
        return timer

    def set_interval(self, *args: Any, **kwargs: Any) -> Timer:
        timer = super().set_interval(*args, **kwargs)
        self._started_timers.add(timer)
        return timer

    @asynccontextmanager
    async def run_test(self, **options: Any) -> "AsyncIterator[Pilot[None]]":
        """Stop the timers before the widgets that they update are removed, as a real exit does."""
        async with super().run_test(**options) as pilot:
            try:
                yield pilot
            finally:
                for timer in self._started_timers:
                    timer.stop()

    # ------------------------------------------------------------ exceptions that are contained

    def _register_child(
        self, parent: DOMNode, child: Widget, before: int | None, after: int | None
    ) -> None:
        if "render_lines" not in vars(child):
            self._guard_handlers(child)
            vars(child).update(
                compose=partial(self._compose_guarded, child.compose),
                render_lines=partial(self._render_guarded, child.render_lines),
            )
        super()._register_child(parent, child, before, after)

    def _guard_handlers(self, node: DOMNode) -> None:
        dispatch, call_next = node._dispatch_message, node.call_next

        async def dispatch_guarded(message: Message) -> None:
            with contain(self._report):
                await dispatch(message)

        async def call_guarded(callback: Callable[..., object]) -> None:
            with contain(self._report):
                if isawaitable(result := callback()):
                    await result

        def call_next_guarded(callback: Callable[..., object], *args: Any, **kwargs: Any) -> None:
            call_next(call_guarded, partial(callback, *args, **kwargs))

        vars(node).update(_dispatch_message=dispatch_guarded, call_next=call_next_guarded)

    def _compose_guarded(self, compose: Callable[[], ComposeResult]) -> ComposeResult:
        with contain(self._report):
            yield from compose()

    def _render_guarded(self, render: Callable[[Region], list[Strip]], crop: Region) -> list[Strip]:
        """Render a widget. If that fails, replace its content, which must not look current."""
        try:
            return render(crop)
        except Exception as error:  # noqa: BLE001 - reported to the user
            defect = as_defect(error)
        if not defect.is_repeated:
            self.call_later(self.show_defect, defect)
        notice = Strip([Segment(defect.message)]).crop_extend(crop.x, crop.right, None)
        return [Strip.blank(crop.width) if y else notice for y in crop.line_range]

    def _report(self, defect: DefectError) -> None:
        """Show a defect, and close any dialog that it has left half built."""
        if not self.is_running:
            raise defect.__cause__ or defect  # There is no screen to show it on.
        screen = self.screen
        if isinstance(screen, Dialog) and not screen.is_mounted:
            screen.dismiss()
        self.show_defect(defect)

    # ------------------------------------------------------------ exceptions that end the app

    async def run_async(self, **options: Any) -> None:
        """Run the application. Raise `DefectError` if it ends because of a bug."""
        await super().run_async(**options)
        if self._fatal_cause is not None:
            defect = LOG.record(self._fatal_cause)
            defect.advice = Advice.join(self.save_work(), defect.advice)
            raise defect

    def run_essential_worker(self, work: Awaitable[None], *, name: str) -> None:
        """Start a worker without which the application cannot continue."""
        self.run_worker(work, name=name, group=_ESSENTIAL_GROUP)

    def _handle_exception(self, error: Exception) -> None:
        cause: BaseException = error
        if isinstance(error, WorkerFailed):
            cause = error.__cause__ = error.error  # Textual does not chain the worker's traceback.
        is_survivable = (
            isinstance(error, WorkerFailed) and get_current_worker().group != _ESSENTIAL_GROUP
        )
        if is_survivable and self.is_running and not fails_fast():
            self.call_later(self.show_defect, LOG.record(cause))
            return
        self._fatal_cause = self._fatal_cause or cause
        super()._handle_exception(error)

    def _fatal_error(self) -> None:
        """Exit without Textual's traceback, whose local variables can take minutes to render."""
        self.panic()

    def panic(self, *renderables: RenderableType) -> None:
        """Exit. Textual's input thread calls this directly, with the traceback of its crash."""
        if self._fatal_cause is None:
            console = Console(file=(text := StringIO()))
            console.print(*renderables)
            self._fatal_cause = RuntimeError(text.getvalue().strip().rpartition("\n")[2])
            self._fatal_cause.add_note(text.getvalue())
        super().panic()
