"""Level-by-level comparison of two nodes' Merkle trees.

    root ──▶ groups of ranges ──▶ ranges ──▶ leaves ──▶ keys

Both nodes are queried for the hashes of the same children. If a child's hashes match, its entire
subtree matches. A `TreePosition` identifies a position in the tree, and a `LevelDiff` holds both
nodes' responses for that position. A `TreeComparison` holds one `LevelDiff` per level, along a path
from the root to the keys of a leaf.
"""

import sys
from collections.abc import Callable, Mapping, Sequence
from enum import IntEnum
from typing import NamedTuple

from kvctl_node.protocol.admin_messages import (
    HASH_DIGITS,
    ComparisonsAnswer,
    HashesAnswer,
    KeyRow,
    split_hashes,
)
from kvctl_node.ring.partitioner import GROUP_PARTITIONS, LEAVES_PER_PARTITION

EMPTY_HASH = "0" * HASH_DIGITS
"""The hash of an empty range or leaf, whose hash is the XOR of its keys' hashes."""

Pair = tuple[str, str]


class TreeLevel(IntEnum):
    """A level of the tree. The values match the node protocol, with `KEYS` added at the end."""

    ROOT = 0
    GROUPS = 1
    PARTITIONS = 2
    LEAVES = 3
    KEYS = 4


_SIZES = (1, 1, sys.maxsize, GROUP_PARTITIONS, LEAVES_PER_PARTITION)
"""For each level, the divisor that maps a position's `parent` to the parent one level up."""


class TreePosition(NamedTuple):
    """A position in the Merkle trees that two nodes are comparing.

    It consists of a level and the parent whose children are listed at that level.
    """

    pair: Pair
    level: TreeLevel = TreeLevel.ROOT
    parent: int = 0
    """The index of the parent group, range or leaf, or 0 at the top two levels."""

    def descend(self, child: int) -> TreePosition | None:
        """Return the position inside `child`, or None if this is the key level."""
        if self.level is TreeLevel.KEYS:
            return None
        return TreePosition(self.pair, TreeLevel(self.level + 1), child)

    def ascend(self) -> TreePosition | None:
        """Return the position one level up, or None if this is the root."""
        if self.level is TreeLevel.ROOT:
            return None
        return TreePosition(self.pair, TreeLevel(self.level - 1), self.parent // _SIZES[self.level])

    @property
    def lineage(self) -> list[TreePosition]:
        """The positions from the root level down to this one."""
        above = self.ascend()
        return [self] if above is None else [*above.lineage, self]

    @property
    def path(self) -> list[str]:
        """The names of the subtrees from the root to this position."""
        above = self.ascend()
        if above is None or above.level is TreeLevel.ROOT:
            return ["root"]
        return [*above.path, child_name(above.level, self.parent)]


def child_name(level: TreeLevel, number: int) -> str:
    """Return the display name of child `number` on `level`."""
    if level is TreeLevel.ROOT:
        return "root"
    if level is TreeLevel.GROUPS:
        first = number * GROUP_PARTITIONS
        return f"group {first}-{first + GROUP_PARTITIONS - 1}"
    if level is TreeLevel.PARTITIONS:
        return f"range {number}"
    return f"leaf {number % LEAVES_PER_PARTITION}"


class SubtreeDiff(NamedTuple):
    """The hashes of the same subtree on both nodes."""

    number: int
    hashes: tuple[str, str]
    are_children_empty: bool = False
    """Whether this is a group or a root without keys, whose hash does not reveal that."""

    @property
    def is_equal(self) -> bool:
        """Whether the subtree is identical on both nodes."""
        return self.hashes[0] == self.hashes[1]

    @property
    def is_empty(self) -> bool:
        """Whether the subtree has no keys on either node."""
        return self.are_children_empty or self.hashes == (EMPTY_HASH, EMPTY_HASH)


class KeyDiff(NamedTuple):
    """A key's digest and vector clock on both nodes, with None where a node lacks the key."""

    key: str
    digests: tuple[str | None, str | None]
    clocks: tuple[str | None, str | None]
    deleted: tuple[bool, bool] = (False, False)
    """Whether each node has reported that it holds a tombstone."""

    @property
    def is_equal(self) -> bool:
        """Whether both nodes store the same record."""
        return self.digests[0] == self.digests[1]


class LevelDiff(NamedTuple):
    """Both nodes' hashes or keys at one position in the tree."""

    position: TreePosition
    children: tuple[SubtreeDiff, ...] = ()
    keys: tuple[KeyDiff, ...] = ()
    problem: str = ""
    """Why the comparison is unavailable, or ""."""
    leaf_hashes: tuple[str, str] = (EMPTY_HASH, EMPTY_HASH)
    """At the key level, the hash of the listed keys on each node."""

    @property
    def most_notable(self) -> TreePosition | None:
        """The position inside the first child that differs, or else the first that has keys."""
        child = min(self.children, key=lambda child: (child.is_equal, child.is_empty), default=None)
        return None if child is None else self.position.descend(child.number)

    def child(self, number: int) -> SubtreeDiff | None:
        """Return the child with this number, or None if the nodes do not both list it."""
        return next((child for child in self.children if child.number == number), None)

    @property
    def differing(self) -> int:
        """The number of children or keys that differ."""
        return sum(not item.is_equal for item in self.children) + sum(
            not item.is_equal for item in self.keys
        )


class TreeComparison(NamedTuple):
    """One path through the Merkle trees of a pair, and the roots of all pairs."""

    levels: tuple[LevelDiff, ...] = ()
    """The levels from the root down. The path ends early if a level is unavailable."""
    roots_match: Mapping[Pair, bool] = {}
    """Whether the root hashes are equal, for each pair that reported both, in both orders."""
    ranges: tuple[SubtreeDiff, ...] = ()
    """All ranges that the pair shares, whichever group is expanded."""
    progress: Mapping[str, ComparisonsAnswer] = {}
    """Each node's exchanges and streaming progress at the time of these hashes."""

    @property
    def problem(self) -> str:
        """Why the path ends early, or ""."""
        return self.levels[-1].problem if self.levels else ""


def trace_path(
    target: TreePosition, look_up: Callable[[TreePosition], LevelDiff]
) -> tuple[LevelDiff, ...]:
    """Fetch the levels from the root to `target`, and on to the first leaf that differs."""
    root, *waypoints = target.lineage
    levels = [look_up(root)]
    while (position := levels[-1].most_notable) is not None:
        if waypoints and levels[-1].child(waypoints[0].parent) is not None:
            position = waypoints.pop(0)
        else:
            waypoints = []  # a topology change can remove the target from the tree
        levels.append(look_up(position))
    return tuple(levels)


def compare_roots(roots: Mapping[str, Mapping[str, str | None]]) -> dict[Pair, bool]:
    """Compare the root hashes that nodes report for their peers, given by node and then by peer."""
    return {
        (name, peer): root == peer_root
        for name, by_peer in roots.items()
        for peer, root in by_peer.items()
        if root is not None and (peer_root := roots.get(peer, {}).get(name)) is not None
    }


def compare_children(responses: Sequence[HashesAnswer]) -> tuple[SubtreeDiff, ...]:
    """Pair up the children in both nodes' `merkle_hashes` responses, in order.

    Nodes that temporarily have different rings may list different children. Only the children that
    both nodes list are compared.
    """
    first, second = (split_hashes(response) for response in responses)
    return tuple(
        SubtreeDiff(number, (first[number], second[number])) for number in first if number in second
    )


def compare_keys(listings: Sequence[Sequence[KeyRow]]) -> tuple[KeyDiff, ...]:
    """Pair up the keys in both nodes' `merkle_keys` responses, with differing keys first."""
    first, second = (
        {row.key.decode("utf-8", "backslashreplace"): row for row in listing}
        for listing in listings
    )
    diffs = []
    for key in sorted(first.keys() | second.keys()):
        row, peer_row = first.get(key), second.get(key)
        digests = (row.digest if row else None, peer_row.digest if peer_row else None)
        deleted = (bool(row and row.deleted), bool(peer_row and peer_row.deleted))
        diffs.append(KeyDiff(key, digests, (_format_clock(row), _format_clock(peer_row)), deleted))
    return tuple(sorted(diffs, key=lambda diff: diff.is_equal))


def _format_clock(row: KeyRow | None) -> str | None:
    """Format a vector clock such as `n1:3 n2:1`, adding the dots if the key has siblings."""
    if row is None:
        return None
    text = " ".join(f"{node}:{count}" for node, count in row.clock)
    if len(row.dots) > 1:
        text += f" ({', '.join(f'{node}:{count}' for node, count in row.dots)})"
    return text
