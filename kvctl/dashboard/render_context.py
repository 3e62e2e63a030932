"""The input to a page's `paint`: the view, plus derived values that are cached per paint."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from kvctl.analysis.availability import Service, outlook_of, served_by
from kvctl.analysis.feeds.base import FeedKind, is_stale
from kvctl.analysis.model.connectivity import conditions_of, phis_of, unproven_copies
from kvctl.analysis.model.state import ClusterView, Condition
from kvctl.analysis.rebalance_progress import Moves, moves_in
from kvctl.schemas.faults import ClusterOutlook


@dataclass(frozen=True)
class Scene:
    """Everything that a page can display. Equality ignores the current time."""

    view: ClusterView
    now_ms: int = field(compare=False)
    kind: FeedKind
    problem: str = ""
    """The feed's error message, or "" if it is working."""
    frozen: bool = False
    waiting: int = 0
    """The number of observations received since the display was frozen."""
    filter: str = ""
    """The text typed after `/`."""
    recording: bool = False
    replay: str = ""
    """The playback position as text, or "" for a live cluster."""
    read_only: bool = False
    """Whether the dashboard cannot change the cluster."""
    in_signs: bool = False
    """Whether the ring is drawn with plain symbols instead of colored blocks."""

    @cached_property
    def conditions(self) -> Mapping[str, Condition]:
        return conditions_of(self.view)

    @cached_property
    def phis(self) -> Mapping[str, float]:
        return phis_of(self.view)

    @cached_property
    def stale(self) -> bool:
        return bool(self.problem) or is_stale(self.kind, self.view, self.now_ms)

    @cached_property
    def outlook(self) -> ClusterOutlook | None:
        """The cluster's availability, or None until the ring is known and all nodes were polled."""
        return outlook_of(self.view) if self.view.is_complete else None

    @cached_property
    def moves(self) -> Moves | None:
        """The progress of the pending topology change, or None if there is none."""
        return moves_in(self.view)

    @cached_property
    def places(self) -> Mapping[str, int]:
        """Each node's index in the configuration, which determines its color and symbol."""
        return {name: index for index, name in enumerate(self.view.nodes)}

    @cached_property
    def health(self) -> tuple[Service, ...]:
        """The health of each range, or an empty tuple until the ring is known.

        All ranges count as healthy until every node has been polled.
        """
        view, outlook = self.view, self.outlook
        if view.ring is None:
            return ()
        if outlook is None:
            return (Service.FULL,) * view.ring.partitions
        sides = tuple(frozenset(side.nodes) for side in outlook.sides)
        ranges = served_by(view.ring, view.quorum, sides, unproven_copies(view))
        return tuple(availability.health for availability in ranges)

    def matches(self, *texts: str) -> bool:
        """Return True if the filter is empty or occurs in any of `texts`, ignoring case."""
        needle = self.filter.casefold()
        return not needle or any(needle in text.casefold() for text in texts)

    def why_empty(self, sentence: str, in_replay: str = "") -> str:
        """Return the text for an empty table.

        This is `in_replay` during a replay if it is given, a "no matches" message if a filter is
        set, and otherwise `default`.
        """
        if in_replay and self.kind is FeedKind.REPLAY:
            return in_replay
        return f"no matches for '{self.filter}'" if self.filter else sentence
