"""Descends the Merkle trees of a pair of nodes, level by level.

    root ──▶ groups of partitions ──▶ partitions ──▶ leaves ──▶ keys

Both nodes are asked for the hashes of the same children. If the hashes of a child are equal,
everything below it is equal. A `TreePosition` is a position in the tree, and a `LevelSeen` has the
answers of the two nodes about it.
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
"""Of a partition or a leaf, which is the XOR of the hashes of its keys."""

Pair = tuple[str, str]


class Level(IntEnum):
    """The levels of the tree. The numbers are those of the nodes' protocol; keys come last."""

    ROOT = 0
    GROUPS = 1
    PARTITIONS = 2
    LEAVES = 3
    KEYS = 4


_SIZES = (1, 1, sys.maxsize, GROUP_PARTITIONS, LEAVES_PER_PARTITION)
"""How many parents of each level have a common one; all groups have the root."""


class TreePosition(NamedTuple):
    """A position in the tree of a pair: the level listed, and its parent."""

    pair: Pair
    level: Level = Level.ROOT
    parent: int = 0
    """Number of the group, partition or leaf; 0 above these."""

    def entered(self, child: int) -> TreePosition | None:
        """One level down, into a child; None below the keys."""
        if self.level is Level.KEYS:
            return None
        return TreePosition(self.pair, Level(self.level + 1), child)

    def left(self) -> TreePosition | None:
        """One level up; None above the root."""
        if self.level is Level.ROOT:
            return None
        return TreePosition(self.pair, Level(self.level - 1), self.parent // _SIZES[self.level])

    @property
    def path(self) -> list[str]:
        """The path from the root, in words."""
        above = self.left()
        if above is None or above.level is Level.ROOT:
            return ["root"]
        return [*above.path, child_name(above.level, self.parent)]


def child_name(level: Level, number: int) -> str:
    """The name of a child on this level."""
    if level is Level.ROOT:
        return "root"
    if level is Level.GROUPS:
        first = number * GROUP_PARTITIONS
        return f"group {first}-{first + GROUP_PARTITIONS - 1}"
    if level is Level.PARTITIONS:
        return f"range {number}"
    return f"leaf {number % LEAVES_PER_PARTITION}"


class Child(NamedTuple):
    """A subtree at both nodes."""

    number: int
    hashes: tuple[str, str]

    @property
    def is_equal(self) -> bool:
        """Whether nothing below can differ."""
        return self.hashes[0] == self.hashes[1]

    @property
    def is_empty(self) -> bool:
        """Whether it is a partition or a leaf without keys, at both nodes."""
        return self.hashes == (EMPTY_HASH, EMPTY_HASH)


class KeySeen(NamedTuple):
    """A key of a leaf: its digest and clock at both nodes; None if a node lacks it."""

    key: str
    digests: tuple[str | None, str | None]
    clocks: tuple[str | None, str | None]

    @property
    def is_equal(self) -> bool:
        """Whether both copies are equal."""
        return self.digests[0] == self.digests[1]


class LevelSeen(NamedTuple):
    """The answers of both nodes about a position."""

    place: TreePosition
    children: tuple[Child, ...] = ()
    keys: tuple[KeySeen, ...] = ()
    problem: str = ""
    """Why there is nothing to compare, or ""."""
    leaf: LevelSeen | None = None
    """The first leaf below it that differs, if it was looked up."""

    @property
    def first_differing(self) -> TreePosition | None:
        """The first child that differs; None if there is none, or if these are keys."""
        different = (one.number for one in self.children if not one.is_equal)
        number = next(different, None)
        return None if number is None else self.place.entered(number)

    @property
    def differing(self) -> int:
        """Number of listed items that differ."""
        return sum(not one.is_equal for one in self.children) + sum(
            not one.is_equal for one in self.keys
        )


def with_leaf(seen: LevelSeen, look_up: Callable[[TreePosition], LevelSeen]) -> LevelSeen:
    """The same level with the first leaf below it that differs. Each level is looked up once."""
    below = seen
    while (place := below.first_differing) is not None:
        below = look_up(place)
    return seen._replace(leaf=below) if below.keys and below is not seen else seen


def children_of(answers: Sequence[HashesAnswer]) -> tuple[Child, ...]:
    """The children in both nodes' answers to `merkle_hashes`, in order.

    While the nodes have different rings, they may list different children. Only those that both
    list are compared.
    """
    first, second = (_hashes(answer) for answer in answers)
    return tuple(
        Child(number, (first[number], second[number])) for number in first if number in second
    )


def _hashes(answer: HashesAnswer) -> dict[int, str]:
    digits = answer.hashes
    return {
        child: digits[at : at + HASH_DIGITS]
        for child, at in zip(answer.children, range(0, len(digits), HASH_DIGITS), strict=True)
    }


def keys_of(listings: Sequence[Sequence[KeyRow]]) -> tuple[KeySeen, ...]:
    """The keys in both nodes' answers to `merkle_keys`, those that differ first."""
    first, second = (
        {one.key.decode("utf-8", "backslashreplace"): one for one in listing}
        for listing in listings
    )
    seen = []
    for key in sorted(first.keys() | second.keys()):
        one, other = first.get(key), second.get(key)
        digests = (one.digest if one else None, other.digest if other else None)
        seen.append(KeySeen(key, digests, (_clock(one), _clock(other))))
    return tuple(sorted(seen, key=lambda it: it.is_equal))


def _clock(said: KeyRow | None) -> str | None:
    """`n1:3 n2:1`, and the dots of the versions if there are several."""
    if said is None:
        return None
    text = " ".join(f"{node}:{count}" for node, count in said.clock)
    if len(said.dots) > 1:
        text += f" ({', '.join(f'{node}:{count}' for node, count in said.dots)})"
    return text
