"""The input of a page: the view, and values computed from it once per paint."""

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
    """Everything that a page can show. Scenes are equal if they differ only in the time."""

    view: ClusterView
    now_ms: int = field(compare=False)
    kind: FeedKind
    problem: str = ""
    """Why the feed is broken, or ""."""
    frozen: bool = False
    waiting: int = 0
    """Number of observations since the picture was frozen."""
    filter: str = ""
    """The text typed after `/`."""
    recording: bool = False
    replay: str = ""
    """The progress of a replay; "" for a live picture."""
    read_only: bool = False
    """Whether the dashboard cannot change the cluster."""
    in_signs: bool = False
    """Whether the ring is drawn with signs: without colours or blocks."""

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
        """The outlook; None until the ring is known and all nodes were asked."""
        return outlook_of(self.view) if self.view.is_complete else None

    @cached_property
    def moves(self) -> Moves | None:
        """None while the members do not change."""
        return moves_in(self.view)

    @cached_property
    def places(self) -> Mapping[str, int]:
        """Node → its index in the configuration, which gives its colour and sign."""
        return {name: place for place, name in enumerate(self.view.nodes)}

    @cached_property
    def health(self) -> tuple[Service, ...]:
        """The health of each range; () until the ring is known. Until all nodes were asked, all
        ranges count as healthy."""
        view, outlook = self.view, self.outlook
        if view.ring is None:
            return ()
        if outlook is None:
            return (Service.FULL,) * view.ring.partitions
        sides = tuple(frozenset(side.nodes) for side in outlook.sides)
        served = served_by(view.ring, view.quorum, sides, unproven_copies(view))
        return tuple(one.health for one in served)

    def matches(self, *texts: str) -> bool:
        """Whether any of the texts matches the filter."""
        wanted = self.filter.casefold()
        return not wanted or any(wanted in text.casefold() for text in texts)

    def why_empty(self, sentence: str, in_replay: str = "") -> str:
        """What a table without rows says: `sentence`, unless the filter hides what there is, or a
        recording has nothing of its kind."""
        if in_replay and self.kind is FeedKind.REPLAY:
            return in_replay
        return f"no matches for '{self.filter}'" if self.filter else sentence
