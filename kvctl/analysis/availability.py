"""Read and write availability of token ranges, given which nodes can reach each other.

Availability is computed from the ring. A **side** is a set of mutually reachable nodes. A
coordinator on a side fills the N slots of a key's preference list just as a real node does. In
strict mode, only reachable primary replicas fill slots. In sloppy mode, the next reachable node
clockwise is the fallback for each missing primary, so all N slots are filled if the side has at
least N nodes.

* A write needs W filled slots. Otherwise it fails with `unavailable`.
* Every key is readable if R primaries are reachable. If R slots are filled only with the help of
  fallback nodes, just the keys on those nodes are readable, because a key's absence from a fallback
  node does not prove that the key does not exist.

With several data centers, a fallback node must be in the same data center as its primary, and the
consistency level determines which data centers need a quorum. A primary that is rebuilding after
disk loss or corruption counts toward writes but not reads. Ranges with the same replica set are
evaluated only once.

The slot rule comes from DeCandia et al., "Dynamo", SOSP 2007, sections 4.5 and 4.6.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from enum import IntEnum
from functools import lru_cache
from typing import NamedTuple

from kvctl.analysis.model.connectivity import cut_links, reach_of, serving_nodes, unproven_copies
from kvctl.analysis.model.dc_quorum import CenterQuorum
from kvctl.analysis.model.state import ClusterView
from kvctl.schemas.faults import ClusterOutlook, SideOutlook
from kvctl.text.node_names import listed_names, natural_order
from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.ring.partition_map import PartitionMap

Sides = tuple[frozenset[str], ...]
Unproven = tuple[tuple[str, frozenset[int]], ...]
"""Pairs of a rebuilding node and the ranges for which it is not yet authoritative."""


class Reads(IntEnum):
    """The keys of a range that can be read. Each value includes the lower ones."""

    NONE = 0
    STAND_INS = 1
    """Only the keys that are stored on enough fallback nodes."""
    ALL = 2


class Service(IntEnum):
    """The health of a range. Higher values are healthier."""

    BROKEN = 0
    """Writes fail."""
    DEGRADED = 1
    """Writes succeed, but a primary replica is unreachable or rebuilding."""
    FULL = 2


class Served(NamedTuple):
    """The write and read availability of a range."""

    service: Service
    reads: Reads

    @property
    def health(self) -> Service:
        """The overall health, which is `BROKEN` unless every key is readable."""
        return self.service if self.reads is Reads.ALL else Service.BROKEN


def served_on(
    side: Collection[str],
    owners: Collection[str],
    quorum: QuorumConfig,
    unproven: Collection[str] = (),
) -> Served:
    """Return the availability of one range on `side`.

    `rebuilding` lists the members of `replicas` that are not yet authoritative.
    """
    service = Service.BROKEN
    if _have_quorum(owners, side, quorum, quorum.w):
        is_full = not unproven and all(name in side for name in owners)
        service = Service.FULL if is_full else Service.DEGRADED
    reads = Reads.NONE
    readable = [name for name in owners if name in side and name not in unproven]
    if _have_quorum(owners, readable, quorum, quorum.r, reads=True):
        reads = Reads.ALL
    elif _have_quorum(owners, side, quorum, quorum.r, reads=True):
        reads = Reads.STAND_INS
    return Served(service, reads)


def _have_quorum(
    owners: Collection[str],
    side: Collection[str],
    quorum: QuorumConfig,
    needed: int,
    *,
    reads: bool = False,
) -> bool:
    """Return True if `side` can fill enough slots in the data centers that the level requires."""
    dcs: Sides = (frozenset((*owners, *side)),)
    level = "quorum"
    if isinstance(quorum, CenterQuorum):
        dcs, level = quorum.centers, quorum.level
    slots = []
    for dc in dcs:
        dc_replicas, reachable = dc.intersection(owners), dc.intersection(side)
        filled = (
            len(dc_replicas & reachable)
            if quorum.mode == "strict"
            else min(len(dc_replicas), len(reachable))
        )
        slots.append((filled, len(dc_replicas)))
    if level == "quorum":
        return sum(filled for filled, _ in slots) >= needed
    has_majority = [filled >= majority(count) for filled, count in slots]
    return all(has_majority) if level == "each" and not reads else any(has_majority)


@lru_cache(maxsize=8)
def served_by(
    ring: PartitionMap, quorum: QuorumConfig, sides: Sides, unproven: Unproven = ()
) -> tuple[Served, ...]:
    """Return each range's best availability across `sides`, for clients that reach all of them.

    The result is cached because it is requested several times per second and rarely changes.
    """
    cache: dict[tuple[frozenset[str], frozenset[str]], Served] = {}
    ranges = []
    for partition, row in enumerate(ring.owners):
        replicas = frozenset(row)
        lacking = replicas.intersection(node for node, missing in unproven if partition in missing)
        if (replicas, lacking) not in cache:
            by_side = [served_on(side, replicas, quorum, lacking) for side in sides]
            cache[replicas, lacking] = Served(
                max((result.service for result in by_side), default=Service.BROKEN),
                max((result.reads for result in by_side), default=Reads.NONE),
            )
        ranges.append(cache[replicas, lacking])
    return tuple(ranges)


def side_outlook(
    ring: PartitionMap,
    quorum: QuorumConfig,
    side: Iterable[str],
    unproven: Unproven = (),
    through: Iterable[str] | None = None,
) -> SideOutlook:
    """Summarize the availability of the ring on one side.

    `through` lists the nodes that can reach the entire side. It defaults to all of the side's
    nodes.
    """
    nodes = frozenset(side)
    ranges = served_by(ring, quorum, (nodes,), unproven)
    writes, reads = (
        Counter(availability.service for availability in ranges),
        Counter(availability.reads for availability in ranges),
    )
    return SideOutlook(
        nodes=tuple(sorted(nodes, key=natural_order)),
        through=tuple(sorted(nodes if through is None else through, key=natural_order)),
        writes_full=writes[Service.FULL],
        writes_degraded=writes[Service.DEGRADED],
        no_writes=writes[Service.BROKEN],
        reads=reads[Reads.ALL],
        reads_stand_ins=reads[Reads.STAND_INS],
        no_reads=reads[Reads.NONE],
    )


def sides_of(reach: Mapping[str, frozenset[str]]) -> Sides:
    """Return the distinct sides, largest first.

    `reach` maps each node to the nodes that it can reach. The sides of a clean partition are
    disjoint, but one-way cuts and bridges make them overlap.
    """
    return tuple(sorted(set(reach.values()), key=lambda side: (-len(side), sorted(side))))


def cluster_outlook(
    ring: PartitionMap,
    quorum: QuorumConfig,
    reach: Mapping[str, frozenset[str]],
    unproven: Unproven = (),
) -> ClusterOutlook:
    """Summarize availability for clients that can reach every running node."""
    return _outlook(ring, quorum, tuple(reach.items()), unproven)


@lru_cache(maxsize=64)
def _outlook(
    ring: PartitionMap,
    quorum: QuorumConfig,
    reach: tuple[tuple[str, frozenset[str]], ...],
    unproven: Unproven,
) -> ClusterOutlook:
    sides = sides_of(dict(reach))
    ranges = served_by(ring, quorum, sides, unproven)
    writes = Counter(availability.service for availability in ranges)
    return ClusterOutlook(
        partitions=ring.partitions,
        full=writes[Service.FULL],
        degraded=writes[Service.DEGRADED],
        no_write=writes[Service.BROKEN],
        no_read=sum(availability.reads is not Reads.ALL for availability in ranges),
        sides=tuple(
            side_outlook(
                ring, quorum, side, unproven, [name for name, reached in reach if reached == side]
            )
            for side in sides
        ),
    )


def outlook_of(
    view: ClusterView,
    *,
    without: Collection[str] = (),
    cut: frozenset[tuple[str, str]] = frozenset(),
    quorum: QuorumConfig | None = None,
) -> ClusterOutlook | None:
    """Return the cluster's availability, or None if the ring is not known yet.

    To preview a change, pass the nodes to remove (`without`), additional links to cut (`cut`) or a
    different `quorum`.
    """
    if view.ring is None:
        return None
    serving = [name for name in serving_nodes(view) if name not in without]
    reach = reach_of(serving, cut_links(view) | cut)
    return cluster_outlook(view.ring, quorum or view.quorum, reach, unproven_copies(view))


def describe_side(side: SideOutlook) -> str:
    """Return a sentence that describes what clients on `side` can read and write.

    "Existing" keys were written before the network partition, and "new" keys on this side after it.
    If sides overlap, the subject is the nodes that reach the entire side, and the others follow in
    parentheses.
    """
    names = listed_names(side.through) or "This side"
    if others := set(side.nodes).difference(side.through):
        names += f" (reaching {listed_names(others)})"
    total = side.writes_full + side.writes_degraded + side.no_writes
    writable = total - side.no_writes
    kind = "existing keys" if side.reads_stand_ins else "keys"
    writes, reads = _part(writable, total, "keys"), _part(side.reads, total, kind)
    if not writable:
        if not side.reads:
            return f"{names} cannot read or write any keys."
        return f"{names} cannot write but can read {reads}."
    if side.reads_stand_ins:
        new = _part(total - side.no_reads, total, "new keys")
        if not side.reads:
            return f"{names} can write {writes} and read {new}, but no existing keys."
        return f"{names} can write {writes}, and read {reads} and {new}."
    if not side.reads:
        return f"{names} can write {writes} but cannot read."
    if writes == reads:
        return f"{names} can read and write {writes}."
    return f"{names} can write {writes} and read {reads}."


def _part(count: int, total: int, what: str) -> str:
    return f"all {what}" if count == total else f"{_percent(count, total)} of {what}"


def _percent(count: int, total: int) -> str:
    """Format a rounded percentage, reserving 0% for none and 100% for all."""
    share = round(100 * count / total)
    if count:
        share = max(share, 1)
    return f"{min(share, 99) if count < total else share}%"
