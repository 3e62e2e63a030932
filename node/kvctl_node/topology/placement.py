"""Replica placement: the replica set of every partition, with its quorum sizes.

Quorums are counted per replica set. A moving partition uses two sets at the same time, and W
acknowledgments in one set imply nothing about the other.

A node that is only in the new set is an **incoming** replica (a gainer), and a node that is only in
the old set is an **outgoing** replica (a loser). They are paired in order, and each incoming
replica replaces its outgoing counterpart.

With several data centers, a replica set lists the replicas in the first data center, then those in
the next (`kvctl_node.ring.claim`). Quorums are then counted in two ways: R and W among all
replicas, and a majority within each data center (`kvctl_node.config.data_centers`).

For example, suppose that a partition has the replicas n1, n2 and n3 in one data center, and n4 and
n5 in another. Across all five, R=3 and W=3. Within each data center, a majority is two replicas.

Every rule about old and new replica sets must hold for both ways of counting (`moves_by_scope`).
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

import msgspec

from kvctl_node.config.data_centers import majority
from kvctl_node.ring.partition_map import ReplicaSet


class ReplicaChange(msgspec.Struct, frozen=True):
    """The incoming and outgoing replicas of one partition between two placements."""

    partition: int
    gainers: ReplicaSet
    losers: ReplicaSet

    def replaced_by(self, incoming: str) -> str:
        """Return the outgoing replica that `incoming` replaces, or "" if there is none."""
        return dict(zip(self.gainers, self.losers, strict=False)).get(incoming, "")


class ReplicaPlacement(msgspec.Struct, frozen=True):
    """The replica sets of all partitions, with quorum sizes 1 <= R, W <= N."""

    r: int
    w: int
    rows: tuple[ReplicaSet, ...]

    @property
    def n(self) -> int:
        """The replication factor, N."""
        return len(self.rows[0])

    def changes_to(self, new: ReplicaPlacement) -> tuple[ReplicaChange, ...]:
        """Return the partitions whose replicas or quorum sizes differ, ignoring replica order."""
        changes = []
        quorums_differ = (self.r, self.w) != (new.r, new.w)
        for partition, (before, after) in enumerate(zip(self.rows, new.rows, strict=True)):
            if before == after and not quorums_differ:
                continue
            incoming = tuple(name for name in after if name not in before)
            outgoing = tuple(name for name in before if name not in after)
            if incoming or outgoing or quorums_differ:
                changes.append(ReplicaChange(partition, incoming, outgoing))
        return tuple(changes)

    def owners(self) -> frozenset[str]:
        """Return the nodes that replicate at least one partition."""
        return frozenset(name for row in frozenset(self.rows) for name in row)

    def validation_errors(self, members: frozenset[str]) -> Iterator[str]:
        """Yield a message for each problem, given that only `members` may hold replicas."""
        if not self.rows:
            yield "the placement has no token ranges"
            return
        n = self.n
        if not (1 <= self.r <= n and 1 <= self.w <= n):
            yield "R and W must be between 1 and N"
        for row in frozenset(self.rows):
            if len(row) != n or len(frozenset(row)) != n:
                yield f"a token range does not have {n} distinct replicas"
            if not members.issuperset(row):
                yield "a token range is assigned to an ineligible node"


class Move(NamedTuple):
    """A placement change, covering either all replicas or those in one data center."""

    old: ReplicaPlacement
    new: ReplicaPlacement
    changes: tuple[ReplicaChange, ...]


def split_by_dc(
    placement: ReplicaPlacement, dc_by_node: Mapping[str, str]
) -> dict[str, ReplicaPlacement]:
    """Split a placement into one placement per data center, in replica-set order.

    A cluster without data centers has a single one named "". All replica sets must have the same
    number of replicas in a given data center.
    """
    dcs = [dc_by_node.get(name, "") for name in placement.rows[0]]
    parts = {}
    for dc in dict.fromkeys(dcs):
        start, n = dcs.index(dc), dcs.count(dc)
        rows = tuple([row[start : start + n] for row in placement.rows])
        parts[dc] = ReplicaPlacement(majority(n), majority(n), rows)
    return parts


def join_dcs(parts: Iterable[ReplicaPlacement], r: int, w: int) -> ReplicaPlacement:
    """Combine per-data-center placements into one. This is the inverse of `split_by_dc`."""
    rows = zip(*(part.rows for part in parts), strict=True)
    return ReplicaPlacement(
        r, w, tuple(tuple(name for part in row for name in part) for row in rows)
    )


def moves_by_scope(
    old: ReplicaPlacement, new: ReplicaPlacement, dc_by_node: Mapping[str, str]
) -> Iterator[Move]:
    """Yield the change for each quorum scope: all replicas, then each data center."""
    yield Move(old, new, old.changes_to(new))
    if dc_by_node:
        after = split_by_dc(new, dc_by_node)
        for dc, before in split_by_dc(old, dc_by_node).items():
            yield Move(before, after[dc], before.changes_to(after[dc]))


def needs_full_catch_up(
    old: ReplicaPlacement, new: ReplicaPlacement, change: ReplicaChange
) -> bool:
    """Return whether the replicas that stay must catch up, as well as the incoming ones.

    They must if the set loses more replicas than it gains. For example, if c leaves {a, b, c}, a
    write that b and c acknowledged may be left on b alone. They must also catch up if the new read
    quorum is too small to overlap every earlier write quorum.
    """
    return len(change.losers) > len(change.gainers) or old.w + new.r <= new.n


def max_incoming_replicas(n: int, w: int) -> int:
    """Return how many of a partition's N replicas may be new in one change.

    The replicas that stay can then reach W on their own, so a joining node that fails blocks no
    strict write. With W = N no replica can be spared, and the limit is one.
    """
    return max(1, n - w)
