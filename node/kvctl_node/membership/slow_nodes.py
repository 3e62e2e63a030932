"""What one node knows about the slow nodes: a pace and a lag for each member.

The two are independent. The observer measures a node's *pace* (`pace`), and the node reports its
own *lag* (`catch_up`). The observer's own pace is that of its disk.

    SET         MEMBERS
    late        The nodes whose pace is late or too late.
    too_late    The nodes whose pace is too late.
    lagging     The nodes that report a lag, and so may lack a write.
    stragglers  The lagging nodes that report that they are stragglers. The rest are catching up.
    bypassable  The peers that are both stragglers and too late. It is empty while a peer of an
                older release is connected, because that peer would not report its hints.

Every set is derived from the records, as in etcd raft's `tracker/progress.go`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from kvctl_node.membership.pace import Pace
from kvctl_node.protocol.peer_messages import Lag


class Slowness(NamedTuple):
    """The pace and the lag of one node. The defaults describe a healthy node."""

    pace: Pace = Pace.PROMPT
    lag: int | None = Lag.NONE
    """The `Lag` that the node last reported, or None if its release reports none."""


HEALTHY: Final = Slowness()


class SlowNodes:
    """An immutable index of the paces and lags that one observer knows."""

    __slots__ = ("by_node", "bypassable", "lagging", "late", "stragglers", "too_late")

    def __init__(self, by_node: Mapping[str, Slowness], *, observer: str = "") -> None:
        """Index `by_node`, which may omit the healthy nodes and include the `observer`."""
        self.by_node = {node: each for node, each in by_node.items() if each != HEALTHY}
        self.late = self._select(lambda each: each.pace >= Pace.LATE)
        self.too_late = self._select(lambda each: each.pace is Pace.TOO_LATE)
        self.lagging = self._select(lambda each: bool(each.lag))
        self.stragglers = self._select(lambda each: each.lag == Lag.STRAGGLER)
        self.bypassable = (self.stragglers & self.too_late) - {observer}
        if self._select(lambda each: each.lag is None):
            self.bypassable = frozenset()

    def _select(self, matches: Callable[[Slowness], bool]) -> frozenset[str]:
        return frozenset(node for node, each in self.by_node.items() if matches(each))

    def pace_of(self, node: str) -> Pace:
        return self.by_node.get(node, HEALTHY).pace

    def check_invariants(self, observer: str) -> None:
        """Assert the relations between the sets on which the bypass rule relies."""
        assert self.bypassable <= self.too_late <= self.late
        assert self.bypassable <= self.stragglers <= self.lagging, "a bypassed node is not current"
        assert observer not in self.bypassable


NO_SLOW_NODES: Final = SlowNodes({})
