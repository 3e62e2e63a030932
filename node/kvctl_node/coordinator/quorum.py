"""A quorum: how many nodes have to answer, in each of one or more groups.

    usually                  W of the N owners
    in several data centers  a majority of the owners in each center that the request names
    while a partition moves  W of its old owners, and W of its new ones

Each node is heard once, and counts in every group that it is in. A group has at most one node for
each of the N slots of a key: the owner, or who stands in for it (`slots`). So if a slow owner
answers beside its stand-in, it is a stranger. Like riak_kv's `put_core` and `get_core`, a quorum
sends no messages.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple


class Group(NamedTuple):
    """Nodes of whom so many are needed."""

    needed: int
    nodes: Collection[str]
    """Those who can be asked."""
    size: int
    """How many slots there are, filled or not."""
    center: str = ""
    """The data center, if only nodes of one are in it."""

    @property
    def is_short(self) -> bool:
        """Whether too few can be asked."""
        return len(self.nodes) < self.needed

    def among(self, nodes: Collection[str]) -> int:
        """How many of these nodes are in the group."""
        return sum(node in self.nodes for node in nodes)


class Quorum:
    """Collects one answer of each node that was asked."""

    def __init__(self, groups: Sequence[Group], nodes: Collection[str]) -> None:
        """`nodes`: all who are asked. Nobody waits for those that are in no group."""
        self.groups = groups
        self.nodes = nodes
        self.acked: list[str] = []
        """Nodes that answered in favour, in order of arrival."""
        self.lost: list[str] = []
        """Nodes that refused, cannot be reached, or have nothing to say."""
        self.is_reached = False
        self.is_missed = False
        """Whether not even all outstanding answers together could reach it."""
        self._lacking: list[int] = []
        """How many answers each group still needs."""
        for group in groups:
            self._lacking.append(group.needed)
            self.is_missed |= len(group.nodes) < group.needed

    def add_ack(self, node: str) -> bool:
        """The node did what was asked. Returns False for a second answer, or one from a stranger,
        which do not count. HOT PATH."""
        if node in self.acked or node in self.lost or node not in self.nodes:
            return False
        self.acked.append(node)
        if not self.is_reached:
            for at, group in enumerate(self.groups):
                if node in group.nodes:
                    self._lacking[at] -= 1
            self.is_reached = max(self._lacking) <= 0
        return True

    def add_failure(self, node: str) -> None:
        """The node refused, cannot be reached, or has nothing to say."""
        if self.is_waiting_for(node):
            self.lost.append(node)
            self.is_missed = any(
                len(group.nodes) - group.among(self.lost) < group.needed for group in self.groups
            )

    def add_all(self, other: Quorum) -> Quorum:
        """Count the answers that another quorum has got, too; returns this one."""
        for node in other.acked:
            self.add_ack(node)
        for node in other.lost:
            self.add_failure(node)
        return self

    def is_waiting_for(self, node: str) -> bool:
        """Whether the node's answer is still outstanding."""
        return node in self.nodes and node not in self.acked and node not in self.lost

    @property
    def needed(self) -> int:
        """How many answers are needed, as people are told."""
        return sum([group.needed for group in self.groups])

    @property
    def filled(self) -> int:
        """How many slots are filled, in the group that has fewest."""
        return min([group.among(self.acked) for group in self.groups])

    def short_centers(self) -> Mapping[str, tuple[int, int]]:
        """The data centers that lack a quorum of their own: how many of how many owners there
        answered. Empty if answers from anywhere count."""
        return {
            group.center: (acked, group.size)
            for group in self.groups
            if group.center and (acked := group.among(self.acked)) < group.needed
        }

    @property
    def complete(self) -> bool:
        """Whether every node has answered or failed."""
        return len(self.acked) + len(self.lost) == len(self.nodes)

    @property
    def is_pending(self) -> bool:
        """Whether an answer that may count is still outstanding."""
        return any(self.is_waiting_for(node) for group in self.groups for node in group.nodes)
