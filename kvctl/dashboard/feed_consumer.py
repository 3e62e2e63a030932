"""The feed's sink, which maintains the view, and the freeze, rewind and replay controls.

Observations update the view immediately but draw nothing. Freezing holds the display while the view
keeps updating. A frozen display can be rewound, which replaces it with a view from the history.
`FeedMonitor.view` is always the present, so nothing that changes the cluster ever acts on the past.
"""

import asyncio
from collections.abc import Callable

import msgspec

from kvctl.analysis.cluster_view.observation import NodeResponse, NodeSilent, Observation
from kvctl.analysis.cluster_view.reducer import reduce, without_liveness
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.feeds.base import Clock, Feed, FeedError
from kvctl.dashboard.feeds.history import History
from kvctl.dashboard.feeds.recorder import FeedRecorder
from kvctl.dashboard.feeds.replay import ReplayFeed
from kvctl.dashboard.model.explanations import other_versions
from kvctl.dashboard.render_context import RETURN_HINT
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import DIM, OK, WARN
from kvctl.dashboard.widgets.replay_control import change_speed
from kvctl.errors import ClusterNotFoundError
from kvctl.text.node_names import describe_outdated_nodes
from kvctl_node import VERSION

FEED_RETRY_S = 2.0
SEEK_MS = 5000
"""How far one seek step moves in a replay."""
SHOWING_PAST = "showing the past"
REFUSAL = "actions are disabled while rewound"


class FeedMonitor:
    """Runs a feed and reduces its observations to a view."""

    def __init__(
        self,
        feed: Feed,
        clock: Clock,
        status: StatusReporter,
        recorder: FeedRecorder | None,
        *,
        can_rewind: bool,
    ) -> None:
        self.feed = feed
        self.replay = feed if isinstance(feed, ReplayFeed) else None
        self.clock = clock
        self.view = ClusterView()
        """The latest view, which keeps updating while the display is frozen."""
        self.frozen: ClusterView | None = None
        """The view to display while the display is frozen."""
        self.observed_while_frozen = 0
        self.frozen_ms = 0
        """The moment that the frozen view shows."""
        self.is_rewound = False
        """Whether the user has moved away from the moment at which the display was frozen."""
        self.history: History | None = None
        """The recent past. It begins once every node has been polled."""
        self.problem = ""
        """The feed's error message, until the next observation arrives."""
        self.is_deleted = False
        """Whether the problem is that the cluster no longer exists."""
        self._can_rewind = can_rewind
        self._status = status
        self._recorder = recorder
        self._recreation_callbacks: list[Callable[[], None]] = []
        self._reset_callbacks: list[Callable[[], None]] = []
        self._reported_skew: set[str] = set()
        """The nodes that have already been reported as running a different version."""

    @property
    def now_ms(self) -> int:
        """The time of `view`: the wall clock, or the playback position in a replay."""
        return self.clock() if self.replay is None else self.replay.position_ms

    @property
    def frozen_history(self) -> History | None:
        """The history, while the display is frozen and the user can move through it."""
        return None if self.frozen is None else self.history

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
        if self.history is not None and not self.problem:
            self.history.append_view(without_liveness(self.view), self.clock())
        self.problem = error.message
        if isinstance(error.__cause__, ClusterNotFoundError):
            self.is_deleted = True
            self._status.show("")

    def observe(self, observation: Observation) -> None:
        """Apply an observation from the feed."""
        before = self.view
        self._set_view(reduce(before, observation))
        if before.incarnation != self.view.incarnation and before.cluster_id:
            self.history = None
            self._report_erasure(is_reset=before.cluster_id == self.view.cluster_id)
        self._extend_history(observation)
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
        """Replace the entire view."""
        self._set_view(view)
        self._extend_history(None)

    def _set_view(self, view: ClusterView) -> None:
        """Update the view. The letters of a planned partition's sides last until it heals."""
        if letters := self.view.side_letters:
            is_healed = self.view.assessment.links.cut and not view.assessment.links.cut
            view = msgspec.structs.replace(view, side_letters={} if is_healed else letters)
        self.view = view
        self.problem, self.is_deleted = "", False

    def _extend_history(self, observation: Observation | None) -> None:
        """Add the observation to the history, or the view if an observation does not explain it."""
        history, now_ms = self.history, self.clock()
        if history is None:
            if self._can_rewind and self.view.is_complete:
                self.history = History(self.view, now_ms)
            return
        if observation is None or history.last_view.side_letters != self.view.side_letters:
            history.append_view(self.view, now_ms)
        else:
            history.record(observation, now_ms)
        history.enforce_limits(is_frozen=self.frozen is not None)

    def toggle_freeze(self) -> None:
        """Freeze or unfreeze the display. In a replay, pause or resume playback."""
        if self.replay is not None:
            self.replay.paused = not self.replay.paused
            self._status.show("replay paused" if self.replay.paused else "replay resumed")
        else:
            self.frozen = self.view if self.frozen is None else None
            self.frozen_ms, self.observed_while_frozen = self.clock(), 0
            self.is_rewound = False
            if self._status.message in (SHOWING_PAST, REFUSAL):
                self._status.show("")

    def step(self, direction: int) -> None:
        """Move a frozen display back (-1) or forward (1) by one step."""
        if (history := self.frozen_history) is not None:
            self.jump(history.next_step_ms(self.frozen_ms, direction))

    def skip_to_change(self, direction: int) -> None:
        """Move a frozen display to the previous (-1) or next (1) change."""
        if (history := self.frozen_history) is not None:
            self.jump(history.next_change_ms(self.frozen_ms, direction))

    def jump(self, at_ms: int) -> None:
        """Move a replay or a frozen display to `at_ms`, or to the nearest moment that it has."""
        if self.replay is not None:
            self.replay.seek(at_ms)
        elif (history := self.frozen_history) is not None:
            if not self.is_rewound:  # The current message is about the present.
                self._status.show(SHOWING_PAST, DIM, RETURN_HINT, sticky=True)
            self.frozen_ms = min(max(history.began_ms, at_ms), history.ended_ms)
            self.frozen, self.is_rewound = history.view_at(self.frozen_ms), True

    def refuse_if_rewound(self) -> bool:
        """Return True and tell the user if the display shows the past, which allows no action."""
        if self.is_rewound:
            self._status.show(REFUSAL, WARN, RETURN_HINT)
        return self.is_rewound

    def seek(self, steps: int) -> None:
        """Seek a replay forward or backward in steps of `SEEK_MS`."""
        if self.replay is not None:
            self.replay.seek(self.replay.position_ms + steps * SEEK_MS)

    def change_speed(self, steps: int) -> None:
        """Speed up or slow down a replay."""
        if self.replay is not None:
            change_speed(self.replay, steps)
