"""Execution of page lookups against a run."""

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.pages.base import Page
from kvctl.extensions.lab.tui.lookups import LabLookups


class InlineLookupRunner:
    """The lab's `LookupRunner`. Lab lookups never block, so no thread is needed."""

    def __init__(self, monitor: FeedMonitor, lookups: LabLookups) -> None:
        self._monitor = monitor
        self._lookups = lookups

    async def look_up(self, page: Page) -> None:
        """Run the page's lookup, if one is due, and pass the result to the page."""
        self.look_up_now(page)

    def look_up_now(self, page: Page) -> None:
        """Do the same without yielding, so that no frame can be drawn before the result."""
        lookup = page.lookup(self._monitor.view)
        if lookup is None or not page.is_attached:
            return
        result = lookup(self._lookups)
        if isinstance(result, Observation):
            self._monitor.observe(result)
        page.receive_lookup(result)
