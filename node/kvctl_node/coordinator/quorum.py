"""Quorum counting over one or more groups of nodes.

Normally, a write needs W of the N replicas. With multiple data centers, the consistency level can
require a majority of the replicas in one or more data centers. While a range is moving, a write
needs both W of its old replicas and W of its new replicas.

Each node's reply is counted once, in every group that contains the node. A group has at most one
node per preference-list entry: the primary or its fallback (see `replica_plan`). A late reply from
a primary that was replaced by a fallback is therefore ignored. Like riak_kv's `put_core` and
`get_core`, a quorum only counts and sends no messages.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from kvctl_node.protocol.request_facts import GroupTally, Step, Tally


class QuorumGroup(NamedTuple):
    """A set of nodes, and the number of them that must acknowledge."""

    needed: int
    nodes: Collection[str]
    """The nodes that are available to contact."""
    size: int
    """The number of preference-list entries, including those without an available node."""
    dc: str = ""
    """The data center to which the group is restricted, or "" if it is unrestricted."""
    fallbacks: Collection[str] = ()
    """The nodes that count in place of an unreachable primary. Some may be outside the group."""

    @property
    def is_short(self) -> bool:
        """Whether fewer nodes are available than needed."""
        return len(self.nodes) < self.needed

    def count_members(self, nodes: Collection[str]) -> int:
        """Return how many of `nodes` belong to this group."""
        return sum(node in self.nodes for node in nodes)

    def count_primaries(self, nodes: Collection[str]) -> int:
        """Return how many of `nodes` are primary replicas in this group."""
        return sum(node in self.nodes and node not in self.fallbacks for node in nodes)


class Quorum:
    """A tally of replies, at most one per node, against the thresholds of its groups."""

    inconclusive: Mapping[str, bool] = {}
    """Maps each failed node that did respond, but not authoritatively, to whether it had a record.
    """

    def __init__(self, groups: Sequence[QuorumGroup], nodes: Collection[str]) -> None:
        """Create a tally for all contacted `nodes`. Nodes outside every group do not count."""
        self.groups = groups
        self.nodes = nodes
        self.acked: list[str] = []
        """The nodes that acknowledged, in order of arrival."""
        self.failed: list[str] = []
        """The nodes that rejected the request, are unreachable or are not authoritative."""
        self.is_reached = False
        self.is_missed = False
        """Whether the quorum is unattainable even if all outstanding nodes acknowledge."""
        self._remaining: list[int] = []
        """The number of acknowledgments that each group still needs."""
        for group in groups:
            self._remaining.append(group.needed)
            self.is_missed |= len(group.nodes) < group.needed

    def add_ack(self, node: str) -> bool:
        """Count an acknowledgment. Return False for a duplicate or an unknown node. HOT PATH."""
        if node in self.acked or node in self.failed or node not in self.nodes:
            return False
        self.acked.append(node)
        if not self.is_reached:
            for index, group in enumerate(self.groups):
                if node in group.nodes:
                    self._remaining[index] -= 1
            self.is_reached = max(self._remaining) <= 0
        return True

    def add_failure(self, node: str) -> None:
        """Record that `node` rejected the request, is unreachable or is not authoritative."""
        if self.is_waiting_for(node):
            self.failed.append(node)
            self.is_missed = any(
                len(group.nodes) - group.count_members(self.failed) < group.needed
                for group in self.groups
            )

    def add_inconclusive(self, node: str, *, has_record: bool) -> None:
        """Record a response that is not authoritative, and therefore does not count."""
        if self.is_waiting_for(node):
            self.add_failure(node)
            self.inconclusive = {**self.inconclusive, node: has_record}

    def add_all(self, other: Quorum) -> Quorum:
        """Add the acknowledgments and failures of `other` to this quorum, and return `self`."""
        for node in other.acked:
            self.add_ack(node)
        for node in other.failed:
            self.add_failure(node)
        return self

    def is_waiting_for(self, node: str) -> bool:
        """Return whether the reply from `node` is still outstanding."""
        return node in self.nodes and node not in self.acked and node not in self.failed

    @property
    def needed(self) -> int:
        """The total number of acknowledgments required, for use in error messages."""
        return sum([group.needed for group in self.groups])

    def tally(self, step: Step) -> Tally:
        """Return the current counts, for an explanation of the request."""
        groups = []
        for group in self.groups:
            counted = [node for node in self.acked if node in group.nodes]
            groups.append(GroupTally(group.needed, group.dc, counted, list(group.nodes)))
        return Tally(step, groups, list(self.failed))

    @property
    def is_complete(self) -> bool:
        """Whether every node has acknowledged or failed."""
        return len(self.acked) + len(self.failed) == len(self.nodes)

    @property
    def awaits_primary(self) -> bool:
        """Whether a group lacks primaries, and those that have yet to reply would be enough."""
        waiting = [node for node in self.nodes if self.is_waiting_for(node)]
        return any(
            0 < group.needed - group.count_primaries(self.acked) <= group.count_primaries(waiting)
            for group in self.groups
        )

    def find_missing_primaries(self, nodes: Collection[str]) -> tuple[str, ...]:
        """Return those of `nodes` that are primaries in a group in which too few acknowledged."""
        short = [group for group in self.groups if group.count_primaries(self.acked) < group.needed]
        return tuple(
            node for node in nodes if any(group.count_primaries([node]) for group in short)
        )

    @property
    def is_pending(self) -> bool:
        """Whether any node that counts toward the quorum has yet to reply."""
        return any(self.is_waiting_for(node) for group in self.groups for node in group.nodes)
