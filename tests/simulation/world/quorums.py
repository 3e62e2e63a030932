"""Whose answers a request waited for, and whether two requests must have had one in common.

A request waits for so many owners, wherever they are, or for so many in each of some data centers
(`kvctl_node.config.data_centers`). What its client may count on follows from the sets alone: two
requests meet if there is no way to choose their owners apart from each other.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import ConsistencyLevel, majority


@dataclass(frozen=True)
class Demand:
    """So many owners of all, or, where it names data centers, so many in each of them."""

    anywhere: int
    in_center: Mapping[str, int] = field(default_factory=dict)


class Quorums:
    """What R, W and the levels of a cluster come to."""

    def __init__(self, config: ClusterConfig, center_of: Callable[[str], str]) -> None:
        self.config = config
        self.n, self._r = config.quorum.n, config.quorum.r
        self._replicas = config.replicas
        self._center_of = center_of

    def of_write(self, w: int, coordinator: str) -> Demand:
        """Who has stored it when it is acknowledged; `w` may be a level."""
        if w >= 0:
            return Demand(w)
        own = self._center_of(coordinator)
        centers = self._replicas if w == ConsistencyLevel.EACH else (own,)
        return Demand(0, {center: majority(self._replicas[center]) for center in centers})

    def of_read(self, r: int, coordinator: str) -> Demand:
        """Who has answered it."""
        return Demand(r) if r >= 0 else self.of_write(ConsistencyLevel.LOCAL, coordinator)

    def of_overwrite(self, w: int, coordinator: str) -> Demand:
        """Who has said what it supersedes."""
        return Demand(self._r) if w >= 0 else self.of_write(w, coordinator)

    def is_met(self, demand: Demand, nodes: Collection[str]) -> bool:
        """Whether these are enough."""
        there = Counter(map(self._center_of, nodes))
        return len(nodes) >= demand.anywhere and all(
            there[center] >= needed for center, needed in demand.in_center.items()
        )

    def must_meet(self, one: Demand, other: Demand) -> bool:
        """Whether some owner was in both."""
        if any(
            needed + other.in_center.get(center, 0) > self._replicas[center]
            for center, needed in one.in_center.items()
        ):
            return True
        least = [max(it.anywhere, sum(it.in_center.values())) for it in (one, other)]
        return sum(least) > self.n

    def are_known_to_all(self, primaries: Collection[str]) -> bool:
        """Whether every read, of whatever level, meets one of them."""
        there = Counter(map(self._center_of, primaries))
        return len(primaries) > self.n - self._r and all(
            there[center] > n - majority(n) for center, n in self._replicas.items()
        )
