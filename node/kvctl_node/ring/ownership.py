"""What each server holds of the ring, beside what it should: the table of `kvctl ring`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from fractions import Fraction
from typing import NamedTuple

from kvctl_node.errors import ConfigError
from kvctl_node.ring.node_spec import Server
from kvctl_node.ring.partition_map import PartitionMap, Row
from kvctl_node.ring.quota import entitlements


def shares_of(rows: Sequence[Row]) -> dict[str, float]:
    """Each owner's fraction of all replicas, 0 to 1."""
    held = Counter(name for row in rows for name in row)
    return {name: count / held.total() for name, count in held.items()}


class OwnerShare(NamedTuple):
    """One member's part of a partition map."""

    node: str
    replicas: int
    """Partitions it owns a replica of: its virtual nodes."""
    primaries: int
    """Partitions it is the first owner of, in its data center."""
    share: float
    """Fraction of all N·Q replicas, 0 to 1; the shares of all members sum to 1."""
    target: float
    """The fraction its capacity entitles it to, as far as distinct servers and zones allow."""


def ownership(partition_map: PartitionMap, servers: Sequence[Server]) -> list[OwnerShare]:
    """One row per member of the map, by name.

    `servers` gives capacities and zones; those that are not members are left out. Raises
    `ConfigError` if a member is missing from `servers`.
    """
    n, partitions, rows = partition_map.n, partition_map.partitions, partition_map.owners
    center_of = {one.name: one.center for one in servers if one.name in partition_map.members}
    missing = set(partition_map.members) - center_of.keys()
    if missing:
        raise ConfigError(f"the ring has nodes of unknown capacity: {', '.join(sorted(missing))}")
    centers = [center_of[name] for name in rows[0]]  # one after the other, alike in every row
    firsts = [centers.index(center) for center in dict.fromkeys(centers)]
    primaries = Counter(row[at] for row in rows for at in firsts)
    dues: dict[str, Fraction] = {}
    for center, copies in Counter(centers).items():
        there = [one for one in servers if center_of.get(one.name) == center]
        due = entitlements(there, partitions=partitions, n=copies)
        dues.update(zip(due.names, due.dues, strict=True))
    shares = shares_of(rows)
    return [
        OwnerShare(
            name,
            len(partition_map.partitions_of(name)),
            primaries[name],
            shares.get(name, 0.0),
            float(due / n),
        )
        for name, due in sorted(dues.items())
    ]
