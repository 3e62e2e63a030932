"""The feed's sink, which maintains the cluster view, and the freeze and replay controls.

Observations update the view immediately but draw nothing. Freezing holds the display while the view
keeps updating.
"""

import asyncio
from collections.abc import Callable

import msgspec

from kvctl.analysis.cluster_view.observation import NodeResponse, NodeSilent, Observation
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.feeds.base import Clock, Feed, FeedError
from kvctl.dashboard.feeds.recorder import FeedRecorder
from kvctl.dashboard.feeds.replay import ReplayFeed
from kvctl.dashboard.model.explanations import other_versions
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import OK, WARN
from kvctl.dashboard.widgets.replay_control import change_speed
from kvctl.errors import ClusterNotFoundError
from kvctl.text.node_names import describe_outdated_nodes
from kvctl_node import VERSION

FEED_RETRY_S = 2.0
SEEK_MS = 5000
"""How far one seek step moves in a replay."""


class FeedMonitor:
    """Runs a feed and reduces its observations to a view."""

    def __init__(
        self, feed: Feed, clock: Clock, status: StatusReporter, recorder: FeedRecorder | None
    ) -> None:
        self.feed = feed
        self.replay = feed if isinstance(feed, ReplayFeed) else None
        self.clock = clock
        self.view = ClusterView()
        """The latest view, which keeps updating while the display is frozen."""
        self.frozen: ClusterView | None = None
        """The view to display while the display is frozen."""
        self.observed_while_frozen = 0
        self.problem = ""
        """The feed's error message, until the next observation arrives."""
        self.is_deleted = False
        """Whether the problem is that the cluster no longer exists."""
        self._status = status
        self._recorder = recorder
        self._recreation_callbacks: list[Callable[[], None]] = []
        self._reset_callbacks: list[Callable[[], None]] = []
        self._reported_skew: set[str] = set()
        """The nodes that have already been reported as running a different version."""

    @property
    def now_ms(self) -> int:
        """The displayed time: the wall clock, or the playback position in a replay."""
        return self.clock() if self.replay is None else self.replay.position_ms

    @property
    def is_recording(self) -> bool:
        """Whether observations are being written to a recording."""
        return self._recorder is not None and not self._recorder.problem

    def on_cluster_recreated(self, callback: Callable[[], None]) -> None:
        """Call `callback` whenever the cluster is purged and recreated with the same name."""
        self._recreation_callbacks.append(callback)

    def on_cluster_erased(self, callback: Callable[[], None]) -> None:
        """Call `callback` whenever the cluster is recreated, or erased by `kvctl reset --purge`."""
        self._recreation_callbacks.append(callback)
        self._reset_callbacks.append(callback)

    def warn_if_truncated(self) -> None:
        """Show a warning if the feed replays a truncated recording."""
        if self.replay is not None and self.replay.recording.is_truncated:
            self._status.show(
                "the recording is truncated; the replay will end early", WARN, sticky=True
            )

    async def run(self) -> None:
        """Run the feed. If it fails, show the error and retry."""
        while True:
            try:
                await self.feed.run(self)
                return
            except FeedError as error:
                self._on_failure(error)
                await asyncio.sleep(FEED_RETRY_S)

    def _on_failure(self, error: FeedError) -> None:
        if self.is_deleted:  # Any further error is a consequence.
            return
        self.problem = error.message
        if isinstance(error.__cause__, ClusterNotFoundError):
            self.is_deleted = True
            self._status.show("")

    def observe(self, observation: Observation) -> None:
        """Apply an observation from the feed."""
        before = self.view
        self.replace(reduce(before, observation))
        if before.incarnation != self.view.incarnation and before.cluster_id:
            self._report_erasure(is_reset=before.cluster_id == self.view.cluster_id)
        if self.frozen is not None:
            self.observed_while_frozen += 1
        if self._recorder is not None:
            self._recorder.record(observation)
        if isinstance(observation, NodeResponse | NodeSilent) and self.replay is None:
            self._report_version_skew()

    def _report_version_skew(self) -> None:
        """Warn when another node is found to run a different kvctl version.

        Also tell the user once all running nodes are on this version again.
        """
        others = other_versions(self.view)
        if others.keys() - self._reported_skew:
            self._reported_skew |= others.keys()
            message = describe_outdated_nodes(others)
            self._status.show(message, WARN, command=("restart", "--all"), sticky=True)
        elif self._reported_skew and not others:
            self._reported_skew = set()
            self._status.show(f"all running nodes are on version {VERSION}", OK)

    def _report_erasure(self, *, is_reset: bool) -> None:
        callbacks = self._reset_callbacks if is_reset else self._recreation_callbacks
        for callback in callbacks:
            callback()
        name = self.view.cluster
        verb = "reset" if is_reset else "recreated"
        self._status.show(f"cluster {name!r} was {verb}; cleared the dashboard's history")

    def replace(self, view: ClusterView) -> None:
        """Replace the view. The letters of a planned partition's sides last until it heals."""
        if letters := self.view.side_letters:
            is_healed = self.view.assessment.links.cut and not view.assessment.links.cut
            view = msgspec.structs.replace(view, side_letters={} if is_healed else letters)
        self.view = view
        self.problem, self.is_deleted = "", False

    def toggle_freeze(self) -> None:
        """Freeze or unfreeze the display. In a replay, pause or resume playback."""
        if self.replay is not None:
            self.replay.paused = not self.replay.paused
            self._status.show("replay paused" if self.replay.paused else "replay resumed")
        else:
            self.frozen = self.view if self.frozen is None else None
            self.observed_while_frozen = 0

    def seek(self, steps: int) -> None:
        """Seek a replay forward or backward in steps of `SEEK_MS`."""
        if self.replay is not None:
            self.replay.seek(self.replay.position_ms + steps * SEEK_MS)

    def change_speed(self, steps: int) -> None:
        """Speed up or slow down a replay."""
        if self.replay is not None:
            change_speed(self.replay, steps)
