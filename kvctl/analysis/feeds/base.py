"""Feeds: where observations come from. One protocol for a live cluster, a recording and a script.

A feed runs inside one coroutine until it is cancelled or has no more observations. It hands every
observation to a sink. A sink returns at once, and returns nothing. When a feed breaks, it raises
`FeedError`, and the screen marks the picture as stale.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import Protocol

from kvctl.analysis.model.observation import Observation
from kvctl.analysis.model.state import ClusterView
from kvctl.errors import KvctlError

STALE_AFTER_MS = 4000
"""A live picture without an observation for this time is stale. Live feeds observe every node every
second or two (`pace`); silence is an observation, too."""


class FeedError(KvctlError):
    """A feed cannot go on."""


class FeedKind(Enum):
    """The source of a picture."""

    LIVE = "live"
    REPLAY = "replay"


class Sink(Protocol):
    """Receives what a feed observes."""

    def observe(self, observation: Observation) -> None:
        """Receive an observation."""
        ...

    def replace(self, view: ClusterView) -> None:
        """Receive the view after a jump in a replay."""
        ...


class Feed(Protocol):
    """A source of observations."""

    @property
    def kind(self) -> FeedKind: ...

    async def run(self, sink: Sink) -> None:
        """Deliver observations until cancelled, then release all resources. Raises `FeedError`."""
        ...


Clock = Callable[[], int]
"""Wall-clock milliseconds."""


def is_stale(kind: FeedKind, view: ClusterView, now_ms: int) -> bool:
    """Whether a picture has not been renewed for too long; recordings do not grow stale."""
    return kind is FeedKind.LIVE and view.at_ms > 0 and now_ms - view.at_ms > STALE_AFTER_MS
