"""Scheduling and execution of the current page's lookup.

Data that only one page needs is fetched in a thread while that page is visible, so the UI never
waits for a node.
"""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Protocol

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.dashboard.defects import DefectError, contain
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.navigator import Navigator
from kvctl.dashboard.pages.base import Page
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.dashboard.node_queries import Lookups

LOOKUP_INTERVAL_S = 1.0
LOOKUP_SHARE_MAX = 0.1
"""The maximum fraction of time spent on lookups, however slow each one is."""
LOOKUP_RETRY_MAX_S = 3.0
"""The maximum delay before retrying an incomplete lookup, whose time was mostly timeouts."""


class LookupRunner(Protocol):
    """Executes page lookups."""

    async def look_up(self, page: Page) -> None:
        """Run the page's lookup, if one is due, and pass the result to the page."""


class ThreadedLookupRunner:
    """Runs lookups against a cluster in a worker thread."""

    def __init__(self, monitor: FeedMonitor, open_lookups: "Callable[[], Lookups] | None") -> None:
        """Create the runner. Without `open_lookups`, no lookups are run."""
        self._monitor = monitor
        self._open_lookups = open_lookups
        self._lookups: Lookups | None = None
        monitor.on_cluster_erased(self._reset)

    def _reset(self) -> None:
        self._lookups = None

    async def look_up(self, page: Page) -> None:
        """Run the page's lookup in a thread."""
        incarnation, open_lookups = self._monitor.view.incarnation, self._open_lookups
        if open_lookups is None or self._monitor.frozen or not _is_open(page):
            return
        lookup = page.lookup(self._monitor.view)
        if lookup is None:
            return
        try:
            if self._lookups is None:
                self._lookups = await asyncio.to_thread(open_lookups)
            result = await asyncio.to_thread(lookup, self._lookups)
        except StoreError as error:
            if _is_open(page):
                page.on_lookup_failed(error)
            return
        if _is_open(page) and incarnation == self._monitor.view.incarnation:
            if isinstance(result, Observation):
                self._monitor.observe(result)
            page.receive_lookup(result)


def _is_open(page: Page) -> bool:
    """Return False once the dashboard is closing, because a page loses its widgets first."""
    return page.is_attached and page.app.is_running


async def look_up_guarded(runner: LookupRunner, page: Page) -> None:
    """Run a page's lookup. After a bug, the page is out of date until a lookup succeeds."""
    defects: list[DefectError] = []
    with contain(defects.append):
        await runner.look_up(page)
    if defects:
        page.invalidate_lookup()
    if defects or page.lookup_defect:
        page.lookup_defect = defects[0] if defects else None
        page.revision += 1


async def look_up_forever(runner: LookupRunner, navigator: Navigator) -> None:
    """Run the current page's lookup about once per second."""
    while True:
        started_s = time.monotonic()
        navigator.lookup_requested.clear()
        await look_up_guarded(runner, navigator.page)
        pause_s = max(LOOKUP_INTERVAL_S, (time.monotonic() - started_s) / LOOKUP_SHARE_MAX)
        if navigator.page.awaits_recovery:
            pause_s = min(pause_s, LOOKUP_RETRY_MAX_S)
        with suppress(TimeoutError):
            async with asyncio.timeout(pause_s):
                await navigator.lookup_requested.wait()
