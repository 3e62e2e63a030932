"""A feed that tells what it was given, when it is told to.

Nothing happens by itself: `tell` hands observations to the sink at once, so a test decides what is
known at every moment.
"""

from __future__ import annotations

import asyncio

from kvctl.analysis.feeds.base import FeedError, FeedKind, Sink
from kvctl.analysis.model.observation import Observation


class ScriptedFeed:
    """Delivers what `tell` is given, in order."""

    kind = FeedKind.LIVE

    def __init__(self, *observations: Observation) -> None:
        self._waiting = list(observations)
        self._sink: Sink | None = None
        self._failed: asyncio.Future[None] | None = None

    async def run(self, sink: Sink) -> None:
        """Deliver what waits, then whatever is told, until cancelled or made to fail."""
        self._sink = sink
        for observation in self._waiting:
            sink.observe(observation)
        self._waiting.clear()
        self._failed = asyncio.get_running_loop().create_future()
        try:
            await self._failed
        finally:
            self._sink = self._failed = None

    def tell(self, *observations: Observation) -> None:
        """Deliver these now."""
        assert self._sink is not None, "the feed does not run"
        for observation in observations:
            self._sink.observe(observation)

    def fail(self, reason: str) -> None:
        """Break, as a live feed does when its cluster is removed."""
        assert self._failed is not None, "the feed does not run"
        self._failed.set_exception(FeedError(reason))
