"""Execution of a user's steps on an application, with a check of the screen after each one."""

import asyncio
import time
import traceback
from collections.abc import Callable, Iterable, Sequence
from contextlib import chdir
from itertools import takewhile
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple
from unittest import mock

import pytest
from textual import events
from textual.worker import WorkerFailed

from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.screens import is_typing
from kvctl.extensions.check.shrink import minimize
from tests.dashboard.dashboard_pilot import Dashboard, run_app
from tests.dashboard.pages.hostile_text import misrendered_lines
from tests.dashboard.search.cut_numbers import cut_numbers
from tests.dashboard.search.sample_keys import SAMPLES_BY_NAME
from tests.dashboard.search.targets import (
    CLUSTER,
    PERSISTENT_TARGETS,
    SIMULATED_TARGETS,
    STARTS,
    TARGETS,
)
from tests.dashboard.search.unsafe_commands import unsafe_commands

BACKGROUND_WAIT_S = 0.3
"""How long a step waits for a real cluster. Slower work overlaps with the following steps."""
STEP_LIMIT_S = 60
SHRINK_LIMIT_S = 300
"""How long shrinking may take. It must end well before the test's timeout."""
_PERMANENT_WORKERS = ("keys", "feed", "traffic")

Step = tuple
"""The name of a method of `User`, and its arguments."""


class Case(NamedTuple):
    """An application, and the state in which it opens."""

    target: str
    start: str = "healthy"
    samples: tuple[str, ...] = tuple(SAMPLES_BY_NAME)
    size: tuple[int, int] = (80, 24)


class Crash(NamedTuple):
    """An exception, and the steps that led to it."""

    case: Case
    steps: list[Step]
    error: BaseException

    @property
    def symptom(self) -> tuple[str, str, int | None]:
        """The exception's type, and the line that raised it."""
        frame = traceback.extract_tb(self.error.__traceback__)[-1]
        return type(self.error).__name__, frame.filename, frame.lineno

    def __str__(self) -> str:
        details = "".join(traceback.format_exception(self.error, limit=-12))
        return f"{details}\nto reproduce: replay_steps({self.case!r}, {self.steps!r})"


class User:
    """The things that a user can do."""

    def __init__(self, dashboard: Dashboard) -> None:
        self._dashboard = dashboard
        self._app = dashboard.app

    async def press(self, *keys: str) -> None:
        await self._dashboard.pilot.press(*keys)

    async def burst(self, *keys: str) -> None:
        await self._dashboard.burst(*keys)

    async def type(self, text: str) -> None:
        """Insert text if a field has the focus."""
        if is_typing(self._app):
            field = self._app.focused
            getattr(field, "insert_text_at_cursor", field.insert)(text)
            await self._dashboard.pilot.pause()

    async def prompt(self, key: str, text: str) -> None:
        """Press a key, and enter a line if that opens a prompt."""
        await self.press(key)
        if is_typing(self._app):
            await self.type(text)
            await self.press("enter")

    async def paste(self, text: str) -> None:
        self._app.post_message(events.Paste(text))

    async def click(self, x: int, y: int, button: int = 1, times: int = 1) -> None:
        if self._app.size.contains(x, y):
            await self._dashboard.pilot.click(offset=(x, y), button=button, times=times)

    async def drag(self, x: int, y: int, rows: int) -> None:
        path = (events.MouseDown, y), (events.MouseMove, y + rows), (events.MouseUp, y + rows)
        for kind, row in path:
            await self._mouse(kind, x, row, button=1)

    async def scroll(self, x: int, y: int, by: int) -> None:
        await self._mouse(events.MouseScrollDown if by > 0 else events.MouseScrollUp, x, y)

    async def resize(self, width: int, height: int) -> None:
        await self._dashboard.resize(width, height)
        while self._app._resize_event is not None:  # Textual passes it on after a delay.
            await asyncio.sleep(0.005)

    async def _mouse(self, kind: type[events.MouseEvent], x: int, y: int, button: int = 0) -> None:
        self._app.post_message(kind(None, x, y, 0, 0, button, False, False, False, x, y))
        await self._dashboard.pilot.pause()


class Session:
    """A running application that takes steps. `take` raises any exception that a step causes."""

    def __init__(self, dashboard: Dashboard, case: Case) -> None:
        self._dashboard = dashboard
        self._is_real = case.target not in SIMULATED_TARGETS
        self._cluster = CLUSTER if case.target in PERSISTENT_TARGETS else None
        self._lookup: asyncio.Future[None] | None = None

    async def take(self, step: Step) -> None:
        app = self._dashboard.app
        taking = asyncio.ensure_future(self._take(step))
        crashing = asyncio.ensure_future(app._exception_event.wait())
        ended, _ = await asyncio.wait(
            [taking, crashing], timeout=STEP_LIMIT_S, return_when=asyncio.FIRST_COMPLETED
        )
        taking.cancel()
        crashing.cancel()
        if app._exception is not None:
            raise app._exception
        assert ended, "the application hangs"
        taking.result()

    async def _take(self, step: Step) -> None:
        dashboard, (name, *arguments) = self._dashboard, step
        await getattr(User(dashboard), name)(*arguments)
        await dashboard.pilot.pause()
        await self._look_up()
        dashboard.app.paint()
        await dashboard.pilot.pause()
        misrendered = misrendered_lines(dashboard.lines, dashboard.app.size.width)
        assert not misrendered, misrendered
        cut = cut_numbers(dashboard.app.screen)
        assert not cut, f"numbers are cut: {cut}\n{dashboard.text}"
        unsafe = unsafe_commands(dashboard.lines, self._cluster)
        assert not unsafe, f"commands would reach another cluster: {unsafe}\n{dashboard.text}"

    async def _look_up(self) -> None:
        """Run the page's lookup, and give it and any action some time to finish."""
        app = self._dashboard.app
        if self._lookup is None:
            self._lookup = asyncio.ensure_future(app.lookups.look_up(app.page))
        pending = [self._lookup]
        if self._is_real:
            workers = (worker for worker in app.workers if worker.name not in _PERMANENT_WORKERS)
            pending += [worker._task for worker in workers if worker._task and _is_busy(app)]
        await asyncio.wait(pending, timeout=BACKGROUND_WAIT_S if self._is_real else None)
        if self._lookup.done():
            self._lookup, finished = None, self._lookup
            finished.result()


def _is_busy(app: KvctlApp) -> bool:
    """Return False if a worker can only be waiting for the user to close a dialog."""
    return len(app.screen_stack) <= 2


def run_steps(case: Case, choose_steps: Callable[[KvctlApp], Iterable[Step]]) -> Crash | None:
    """Take the steps that `choose_steps` yields for the running application, until one crashes."""
    taken: list[Step] = []

    async def scenario(dashboard: Dashboard) -> None:
        app, session = dashboard.app, Session(dashboard, case)
        if case.target not in SIMULATED_TARGETS:
            await dashboard.until(lambda: app.view.is_complete, "the first poll")
        with mock.patch.object(app, "exit"):  # The search continues after `q`.
            for step in choose_steps(app):
                taken.append(step)
                await session.take(step)

    samples = [SAMPLES_BY_NAME[name] for name in case.samples]
    with (
        TemporaryDirectory() as directory,  # for screenshots and other exports
        chdir(Path(directory)),
        mock.patch.dict("os.environ", KVCTL_FAIL_FAST="1"),
        TARGETS[case.target](STARTS[case.start], samples) as app,
    ):
        try:
            run_app(scenario, app, case.size)
        except Exception as error:  # noqa: BLE001 - returned to the caller
            return Crash(case, taken, error.error if isinstance(error, WorkerFailed) else error)
    return None


def replay_steps(case: Case, steps: Sequence[Step]) -> Crash | None:
    """Take the given steps."""
    return run_steps(case, lambda _: steps)


def shrink(crash: Crash) -> Crash:
    """Return a crash with the same symptom and as few steps as `SHRINK_LIMIT_S` allows.

    Return `crash` itself if its steps do not reproduce it in that time, as when it depends on
    timing. Each attempt on a real cluster starts a new one.
    """
    smallest, deadline_s = crash, time.monotonic() + SHRINK_LIMIT_S

    def has_time(_: object = None) -> bool:
        return time.monotonic() < deadline_s

    def still_crashes(steps: Sequence[Step]) -> bool:
        nonlocal smallest
        other = run_steps(crash.case, lambda _: takewhile(has_time, steps)) if has_time() else None
        if other is None or other.symptom != crash.symptom:
            return False
        smallest = other
        return True

    if not still_crashes(crash.steps):
        return crash
    # Most crashes need only the last few steps, and short attempts are the cheapest.
    length = 1
    while length < len(crash.steps) and not still_crashes(crash.steps[-length:]):
        length *= 3
    minimize(smallest.steps, still_crashes)
    return smallest


def check(crash: Crash | None) -> None:
    """Fail the test if there was a crash, and show the fewest steps that cause it."""
    if crash is None:
        return
    if crash.case.target not in SIMULATED_TARGETS:
        pytest.fail(str(crash), pytrace=False)
    print(f"before shrinking: {crash}")  # pytest shows this even if shrinking is interrupted.
    smallest = shrink(crash)
    note = "\na replay of these steps did not reproduce the crash" if smallest is crash else ""
    pytest.fail(f"{smallest}{note}", pytrace=False)
