"""A feed that delivers observations only on demand.

`emit` passes observations to the sink immediately, so a test controls what the dashboard knows at
every moment.
"""

import asyncio

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.dashboard.feeds.base import FeedError, FeedKind, Sink


class ScriptedFeed:
    """A feed that delivers its initial observations, and then those passed to `emit`."""

    kind = FeedKind.LIVE

    def __init__(self, *observations: Observation) -> None:
        self._waiting = list(observations)
        self._sink: Sink | None = None
        self._failed: asyncio.Future[None] | None = None

    async def run(self, sink: Sink) -> None:
        """Deliver the initial observations, then wait until canceled or until `fail` is called."""
        self._sink = sink
        for observation in self._waiting:
            sink.observe(observation)
        self._waiting.clear()
        self._failed = asyncio.get_running_loop().create_future()
        try:
            await self._failed
        finally:
            self._sink = self._failed = None

    def emit(self, *observations: Observation) -> None:
        """Deliver these observations immediately."""
        assert self._sink is not None, "the feed is not running"
        for observation in observations:
            self._sink.observe(observation)

    def fail(self, reason: str) -> None:
        """Raise `FeedError` from `run`, as a live feed does when its cluster is removed."""
        assert self._failed is not None, "the feed is not running"
        self._failed.set_exception(FeedError(reason))
