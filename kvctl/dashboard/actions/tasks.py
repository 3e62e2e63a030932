"""Long operations that run beside the action queue, and the lines that show their progress.

    repairing n1  40%  12s
    adding n4  bootstrapping  31s

Each task has its own thread and engine, so it does not hold up the queue.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import Future, wait
from contextlib import closing
from threading import Thread
from typing import Any

from rich.text import Text
from textual.app import App

from kvctl.dashboard.actions.action import Action, OnProgress, Task
from kvctl.dashboard.defects import as_store_error
from kvctl.dashboard.exit_report import ExitNotice
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN
from kvctl.dashboard.widgets.status_bar import MESSAGE_TIMEOUT_S
from kvctl.dashboard.widgets.wrapped_text import TextPane
from kvctl.engine.base import Engine
from kvctl.errors import ContradictionError, HomeError
from kvctl.text.durations import format_duration

REFRESH_S = 0.5


class TaskRunner:
    """Runs tasks concurrently, and reports how each one ends."""

    def __init__(
        self, app: App[None], status: StatusReporter, open_engine: Callable[[], Engine]
    ) -> None:
        self._app = app
        self._status = status
        self._open_engine = open_engine
        self._running: dict[Future[str], Task] = {}
        """The tasks whose end has not been reported, by outcome."""

    def check_can_start(self, task: Task) -> None:
        """Raise `ContradictionError` if another task in the same group is running."""
        if task.group is not None and task.group in (t.group for t in self._running.values()):
            raise ContradictionError(
                f"another {task.group} is in progress", hint="wait for it to finish"
            )

    def check_unlocked(self, command: str) -> None:
        """Raise `ContradictionError` if `command` would have to wait for a task's lock."""
        for task in self._running.values():
            if task.locks_nodes:
                raise ContradictionError(
                    f"cannot run `{command}` while {task.label}", hint="wait for it to finish"
                )

    def start(self, action: Action, task: Task) -> None:
        """Run the task of `action`, and call `action.on_done` when it ends."""
        progress = deque([""], maxlen=1)
        outcome = self._start_thread(task, progress.append)
        self._app.run_worker(self._follow(action, outcome, lambda: progress[0]), name="task")

    def _start_thread(self, task: Task, on_progress: OnProgress) -> Future[str]:
        def run() -> str:
            with closing(self._open_engine()) as engine:
                return task.run(engine, on_progress)

        outcome = run_in_thread(run)
        self._running[outcome] = task
        return outcome

    def finish(self, unstarted: Sequence[Task], announce: OnProgress) -> Iterator[ExitNotice]:
        """Wait for the tasks that quitting awaits, and yield a notice for each task."""
        for task in unstarted:
            if task.is_awaited:
                self._start_thread(task, lambda _: None)
            elif task.quit_note is not None:
                yield ExitNotice(task.quit_note, task.quit_hint)
        for outcome, task in self._running.items():
            if task.is_awaited and not outcome.done():
                announce(f"{task.label}...")
                wait([outcome])
            if not outcome.done():
                if task.quit_note is not None:
                    yield ExitNotice(task.quit_note, task.quit_hint)
            elif (exception := outcome.exception()) is not None:
                yield failure_warning(task.label, exception)
            else:
                yield ExitNotice(self._status.shell.prose(outcome.result()), is_success=True)

    async def _follow(
        self, action: Action, future: Future[str], progress: Callable[[], str]
    ) -> None:
        task, started_s = self._running[future], time.monotonic()
        line = TextPane(_progress_text(task, progress(), 0))
        await self._app.query_one("#bottom").mount(line, before="#notice")
        outcome = asyncio.wrap_future(future)
        try:
            while not outcome.done():
                line.show(_progress_text(task, progress(), time.monotonic() - started_s))
                await asyncio.wait([outcome], timeout=REFRESH_S)
        finally:
            outcome.cancel()  # On quit, `finish` reports the result of the thread.
        if not self._app.is_running:
            return
        del self._running[future]
        try:
            self._status.show(self._status.shell.prose(outcome.result()), OK, command=action.words)
        except Exception as exception:  # noqa: BLE001 - reported to the user
            error = as_store_error(exception)
            self._status.show_error(error)
            action.on_done(False)
            # Keep the line, because the action that caused the failure may replace the message.
            reason = self._status.shell.prose(error.message)
            line.show(Text.assemble((task.label, "bold"), (f"  failed: {reason}", BAD)))
            await asyncio.sleep(MESSAGE_TIMEOUT_S)
        else:
            action.on_done(True)
        await line.remove()


def failure_warning(what: str, exception: BaseException) -> ExitNotice:
    """Describe a failure that came too late for the status bar."""
    assert isinstance(exception, Exception)
    error = as_store_error(exception)
    return ExitNotice(f"{what} failed: {error.message}", error.hint)


def run_in_thread[Result](
    function: Callable[[], Result], after: Collection[Future[Any]] = ()
) -> Future[Result]:
    """Call `function` in a daemon thread once the futures in `after` are done.

    The call cannot be canceled. An `OSError`, as on a full disk, becomes a `HomeError`.
    """
    result = Future[Result]()
    result.set_running_or_notify_cancel()

    def run() -> None:
        wait(after)
        try:
            result.set_result(function())
        except OSError as error:
            prefix = f"{error.filename}: " if error.filename else ""
            result.set_exception(HomeError(f"system error: {prefix}{error.strerror or error}"))
        except Exception as error:  # noqa: BLE001 - re-raised in the awaiting task
            result.set_exception(error)

    Thread(target=run, name="action", daemon=True).start()
    return result


def _progress_text(task: Task, progress: str, elapsed_s: float) -> Text:
    elapsed = format_duration(int(elapsed_s)) if elapsed_s >= 1 else ""
    parts = ((task.label, "bold"), (progress, WARN), (elapsed, DIM))
    return Text("  ").join(Text(text, style) for text, style in parts if text)
