"""The protocol shared by live, recorded and scripted sources of observations.

A feed runs in a single coroutine until it is canceled or exhausted, and passes each observation to
a sink, which must not block. A feed that fails raises `FeedError`, and the dashboard then marks its
view as stale.
"""

from collections.abc import Callable
from enum import Enum
from pathlib import Path
from typing import Protocol, runtime_checkable

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.feeds.polling_rate import poll_slowdown
from kvctl.errors import KvctlError

STALE_AFTER_MS = 4000
"""How long a live view may go without an observation before it is stale.

A live feed observes every node every one or two seconds (see `polling_rate`), and a failure to
respond also counts as an observation.
"""


class FeedError(KvctlError):
    """A failure that prevents a feed from continuing."""


class FeedKind(Enum):
    """The source of a feed's observations."""

    LIVE = "live"
    REPLAY = "replay"


class Sink(Protocol):
    """The receiver of a feed's observations."""

    view: ClusterView
    """The result of the observations so far."""

    def observe(self, observation: Observation) -> None:
        """Receive an observation."""
        ...

    def replace(self, view: ClusterView) -> None:
        """Replace the entire view after a replay seeks to another position."""
        ...


class Feed(Protocol):
    """A source of observations."""

    @property
    def kind(self) -> FeedKind: ...

    async def run(self, sink: Sink) -> None:
        """Deliver observations until canceled, then release all resources.

        Raise `FeedError` if the feed cannot continue.
        """
        ...


@runtime_checkable
class ClientLoadFeed(Protocol):
    """A feed that also delivers the rows that kvctl's own load generators append to a log."""

    @property
    def client_load_path(self) -> Path: ...


Clock = Callable[[], int]
"""A function that returns the wall-clock time in milliseconds."""


def is_stale(kind: FeedKind, view: ClusterView, now_ms: int) -> bool:
    """Return True if no node of a live view has been polled recently. Replays are never stale."""
    limit_ms = STALE_AFTER_MS * poll_slowdown(len(view.nodes))
    return kind is FeedKind.LIVE and view.at_ms > 0 and now_ms - polled_ms(view) > limit_ms


def polled_ms(view: ClusterView) -> int:
    """Return the time of the latest poll. Events do not count, because they update no node."""
    return max((node.seen_ms for node in view.nodes.values()), default=0) or view.at_ms
