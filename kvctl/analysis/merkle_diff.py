"""Level-by-level comparison of two nodes' Merkle trees.

    root ──▶ groups of ranges ──▶ ranges ──▶ leaves ──▶ keys

Both nodes are queried for the hashes of the same children. If a child's hashes match, its entire
subtree matches. A `TreePosition` identifies a position in the tree, and a `LevelDiff` holds both
nodes' responses for that position.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from enum import IntEnum
from typing import NamedTuple

from kvctl_node.protocol.admin_messages import HashesAnswer, KeyRow
from kvctl_node.ring.partitioner import GROUP_PARTITIONS, LEAVES_PER_PARTITION

HASH_DIGITS = 32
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

    @property
    def is_equal(self) -> bool:
        """Whether the subtree is identical on both nodes."""
        return self.hashes[0] == self.hashes[1]

    @property
    def is_empty(self) -> bool:
        """Whether this is a range or leaf that has no keys on either node."""
        return self.hashes == (EMPTY_HASH, EMPTY_HASH)


class KeyDiff(NamedTuple):
    """A key's digest and vector clock on both nodes, with None where a node lacks the key."""

    key: str
    digests: tuple[str | None, str | None]
    clocks: tuple[str | None, str | None]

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
    leaf: LevelDiff | None = None
    """The first differing leaf below this position, if it has been fetched."""

    @property
    def first_differing(self) -> TreePosition | None:
        """The position of the first child that differs, or None if no child does."""
        different = (child.number for child in self.children if not child.is_equal)
        number = next(different, None)
        return None if number is None else self.position.descend(number)

    @property
    def differing(self) -> int:
        """The number of children or keys that differ."""
        return sum(not item.is_equal for item in self.children) + sum(
            not item.is_equal for item in self.keys
        )


def with_differing_leaf(diff: LevelDiff, look_up: Callable[[TreePosition], LevelDiff]) -> LevelDiff:
    """Descend from `diff` to the first leaf that differs, and return `diff` with that leaf added.

    The descent takes one lookup per level.
    """
    below = diff
    while (position := below.first_differing) is not None:
        below = look_up(position)
    return diff._replace(leaf=below) if below.keys and below is not diff else diff


def compare_children(responses: Sequence[HashesAnswer]) -> tuple[SubtreeDiff, ...]:
    """Pair up the children in both nodes' `merkle_hashes` responses, in order.

    Nodes that temporarily have different rings may list different children. Only the children that
    both nodes list are compared.
    """
    first, second = (_split_hashes(response) for response in responses)
    return tuple(
        SubtreeDiff(number, (first[number], second[number])) for number in first if number in second
    )


def _split_hashes(response: HashesAnswer) -> dict[int, str]:
    digits = response.hashes
    return {
        child: digits[offset : offset + HASH_DIGITS]
        for child, offset in zip(response.children, range(0, len(digits), HASH_DIGITS), strict=True)
    }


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
        diffs.append(KeyDiff(key, digests, (_format_clock(row), _format_clock(peer_row))))
    return tuple(sorted(diffs, key=lambda diff: diff.is_equal))


def _format_clock(row: KeyRow | None) -> str | None:
    """Format a vector clock such as `n1:3 n2:1`, adding the dots if the key has siblings."""
    if row is None:
        return None
    text = " ".join(f"{node}:{count}" for node, count in row.clock)
    if len(row.dots) > 1:
        text += f" ({', '.join(f'{node}:{count}' for node, count in row.dots)})"
    return text
