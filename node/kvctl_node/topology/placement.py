"""A placement: for every partition the row of its owners, and how many of them make a quorum.

A row's quorums belong to it. While a partition moves, two rows are in use at once, and a write that
counts W in one of them says nothing about the other.

In a row that replaces another, an owner of the new row only is a **gainer**, one of the old row
only a **loser**. They are paired in order: a gainer takes the place of its loser.

In a cluster of several data centers a row has the owners in the first center, then those in the
next (`ownership.ring.claim`). Quorums are counted in two ways there: R and W among all owners
of a row, and a majority among those in each center (`kvctl_node.config.data_centers`).

    partition 7   n1 n2 n3 │ n4 n5    R=3 W=3 of all; 2 of n1 n2 n3; 2 of n4 n5

A rule about old and new rows has to hold for each way of counting (`moves`).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

import msgspec

from kvctl_node.config.data_centers import majority
from kvctl_node.ring.partition_map import Row


class Change(msgspec.Struct, frozen=True):
    """What becomes of one partition between two placements."""

    partition: int
    gainers: Row
    losers: Row

    def replaced_by(self, gainer: str) -> str:
        """The loser whose place somebody takes, "" if that is nobody's."""
        return dict(zip(self.gainers, self.losers, strict=False)).get(gainer, "")


class Placement(msgspec.Struct, frozen=True):
    """The rows of all partitions, with R and W. 1 <= R, W <= N."""

    r: int
    w: int
    rows: tuple[Row, ...]

    @property
    def n(self) -> int:
        """N, the owners of every partition."""
        return len(self.rows[0])

    def changes_to(self, new: Placement) -> tuple[Change, ...]:
        """The partitions whose owners or quorums differ; the order of owners does not matter."""
        changes = []
        has_other_quorums = (self.r, self.w) != (new.r, new.w)
        for partition, (before, after) in enumerate(zip(self.rows, new.rows, strict=True)):
            gainers = tuple(name for name in after if name not in before)
            losers = tuple(name for name in before if name not in after)
            if gainers or losers or has_other_quorums:
                changes.append(Change(partition, gainers, losers))
        return tuple(changes)

    def owners(self) -> frozenset[str]:
        """Everybody who owns anything."""
        return frozenset(name for row in frozenset(self.rows) for name in row)

    def contradictions(self, members: frozenset[str]) -> Iterator[str]:
        """What is wrong with the placement, if only `members` may own anything."""
        if not self.rows:
            yield "the placement has no token ranges"
            return
        if not (1 <= self.r <= self.n and 1 <= self.w <= self.n):
            yield "R and W must be between 1 and N"
        for row in frozenset(self.rows):
            if len(row) != self.n or len(frozenset(row)) != self.n:
                yield f"a token range does not have {self.n} distinct replicas"
            if not members.issuperset(row):
                yield "a token range is assigned to an ineligible node"


class Move(NamedTuple):
    """Rows before and after, of all owners or of those in one data center."""

    old: Placement
    new: Placement
    changes: tuple[Change, ...]


def by_center(placement: Placement, centers: Mapping[str, str]) -> dict[str, Placement]:
    """The owners in each data center, as a placement of their own, in the order of the rows.

    `centers`: node → its data center; a cluster that names none has one called "". Every row has as
    many owners in each of them.
    """
    names = [centers.get(name, "") for name in placement.rows[0]]
    parts = {}
    for center in dict.fromkeys(names):
        start, n = names.index(center), names.count(center)
        rows = tuple([row[start : start + n] for row in placement.rows])
        parts[center] = Placement(majority(n), majority(n), rows)
    return parts


def all_centers(parts: Iterable[Placement], r: int, w: int) -> Placement:
    """The inverse of `by_center`."""
    rows = zip(*(part.rows for part in parts), strict=True)
    return Placement(r, w, tuple(tuple(name for part in row for name in part) for row in rows))


def moves(old: Placement, new: Placement, centers: Mapping[str, str]) -> Iterator[Move]:
    """A change of rows, once for each way in which quorums are counted in them."""
    yield Move(old, new, old.changes_to(new))
    if centers:
        after = by_center(new, centers)
        for center, before in by_center(old, centers).items():
            yield Move(before, after[center], before.changes_to(after[center]))


def is_thinner(old: Placement, new: Placement, change: Change) -> bool:
    """Whether the owners that stay must check that they have everything, too, not only the gainers.

    So it is where a row loses more owners than it gains (of a, b and c, without c only b may have
    what b and c took), and where reads become too small for the writes before.
    """
    return len(change.losers) > len(change.gainers) or old.w + new.r <= new.n


def gainers_at_once(n: int, w: int) -> int:
    """How many of the N owners of a row may be new.

    Those who stay make W by themselves then, so a joiner that dies stops no strict write. With
    W = N nobody can be spared, and one it is.
    """
    return max(1, n - w)
