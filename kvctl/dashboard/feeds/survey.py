"""A feed that surveys a cluster at a fixed interval, from a background thread."""

import asyncio
import time
from collections.abc import Callable
from contextlib import closing, suppress
from threading import Event, Thread

from kvctl.dashboard.feeds.base import Clock, FeedError, FeedKind, Sink
from kvctl.dashboard.model.surveyed_view import SurveyedView, with_survey
from kvctl.engine.base import Engine
from kvctl.engine.node_survey import Survey
from kvctl.engine.roles import Surveys
from kvctl_node.errors import StoreError

INTERVAL_S = 2.0
PAUSE_MIN_S = 0.5
"""The shortest pause between surveys, which applies when a slow node uses up the interval."""
CLOSE_TIMEOUT_S = 6.0
"""How long quitting waits for a survey in flight, which an unresponsive node can delay."""


class SurveyFeed:
    """Polls through one connection, with at most one survey in flight."""

    kind = FeedKind.LIVE

    def __init__(self, open_engine: Callable[[], Engine], clock: Clock) -> None:
        self._open_engine = open_engine
        self._clock = clock
        self._view: SurveyedView | None = None

    async def run(self, sink: Sink) -> None:
        """Replace the sink's view after each survey. Raise `FeedError` if a survey fails."""
        if self._view is None:
            self._view = SurveyedView(cluster=self._open_engine().name)
            sink.replace(self._view)
        loop, stop = asyncio.get_running_loop(), Event()
        results = asyncio.Queue[Survey | Exception]()

        def deliver(result: Survey | Exception) -> None:
            with suppress(RuntimeError):  # the dashboard has quit and closed its event loop
                loop.call_soon_threadsafe(results.put_nowait, result)

        thread = Thread(target=self._poll, args=(deliver, stop), name="survey", daemon=True)
        thread.start()
        try:
            while isinstance(result := await results.get(), Survey):
                self._view = with_survey(self._view, result, self._clock())
                sink.replace(self._view)
        finally:
            stop.set()
            thread.join(CLOSE_TIMEOUT_S)  # an open connection can log errors during exit
        if isinstance(result, StoreError):
            raise FeedError(result.message, hint=result.advice) from result
        raise result

    def _poll(self, deliver: Callable[[Survey | Exception], None], stop: Event) -> None:
        try:
            with closing(self._open_engine()) as engine:
                while not stop.is_set():
                    due_s = time.monotonic() + INTERVAL_S
                    deliver(Surveys.of(engine).survey())
                    stop.wait(max(PAUSE_MIN_S, due_s - time.monotonic()))
        except Exception as error:  # noqa: BLE001 - re-raised by `run`
            deliver(error)
