"""What can still be read and written, given which nodes reach each other.

It is computed from the partition map. A **side** is a set of nodes that reach each other. A
coordinator on that side fills the N slots of a key as the store does. In strict mode only the
primaries that it reaches fill slots. In sloppy mode the next reachable node clockwise stands in for
each missing primary, so up to N slots are filled if the side has that many nodes. Then

* a write needs W filled slots, else it answers `unavailable`;
* a read is answered for every key if R primaries are reachable. With fewer primaries, but R slots
  filled, it is answered only for keys that the stand-ins hold, because a stand-in without the key
  does not show that the key does not exist.

Where there are several data centers, a stand-in is of the same center as the primary, and the
cluster's level says in which of them a quorum is needed. A primary that is being rebuilt, because
its disk was wiped or damaged, fills its slot in writes, but counts in no read. Partitions with the
same owners are computed only once.

Source of the slot rule: DeCandia et al., "Dynamo", SOSP 2007, sections 4.5 and 4.6.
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
"""Nodes that are being rebuilt, and the partitions that they do not hold completely yet."""


class Reads(IntEnum):
    """Which keys of a range can be read. A higher value includes the lower ones."""

    NONE = 0
    STAND_INS = 1
    """Only keys that enough stand-ins hold."""
    ALL = 2


class Service(IntEnum):
    """How a range is served; a higher value is better."""

    BROKEN = 0
    """Writes fail."""
    DEGRADED = 1
    """Writes succeed, although a primary is missing, or is being rebuilt."""
    FULL = 2


class Served(NamedTuple):
    """How a partition is served."""

    service: Service
    reads: Reads

    @property
    def health(self) -> Service:
        """The same in one word: if some keys may not be readable, it is broken, too."""
        return self.service if self.reads is Reads.ALL else Service.BROKEN


def served_on(
    side: Collection[str],
    owners: Collection[str],
    quorum: QuorumConfig,
    unproven: Collection[str] = (),
) -> Served:
    """How this side serves a partition with these owners, of which some are `unproven`."""
    service = Service.BROKEN
    if _have_quorum(owners, side, quorum, quorum.w):
        is_full = not unproven and all(name in side for name in owners)
        service = Service.FULL if is_full else Service.DEGRADED
    reads = Reads.NONE
    primaries = [name for name in owners if name in side and name not in unproven]
    if _have_quorum(owners, primaries, quorum, quorum.r, reads=True):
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
    """Whether a coordinator on this side can fill enough slots, in the centers of the level."""
    centers: Sides = (frozenset((*owners, *side)),)
    level = "quorum"
    if isinstance(quorum, CenterQuorum):
        centers, level = quorum.centers, quorum.level
    slots = []
    for center in centers:
        own, there = center.intersection(owners), center.intersection(side)
        filled = len(own & there) if quorum.mode == "strict" else min(len(own), len(there))
        slots.append((filled, len(own)))
    if level == "quorum":
        return sum(filled for filled, _ in slots) >= needed
    enough = [filled >= majority(count) for filled, count in slots]
    return all(enough) if level == "each" and not reads else any(enough)


@lru_cache(maxsize=8)
def served_by(
    ring: PartitionMap, quorum: QuorumConfig, sides: Sides, unproven: Unproven = ()
) -> tuple[Served, ...]:
    """How every partition is served to clients that reach all of these sides: as the best one does.

    Cached, as is the outlook: it is asked several times a second, and rarely changes.
    """
    known: dict[tuple[frozenset[str], frozenset[str]], Served] = {}
    served = []
    for partition, row in enumerate(ring.owners):
        owners = frozenset(row)
        lacking = owners.intersection(node for node, lacks in unproven if partition in lacks)
        if (owners, lacking) not in known:
            on_each = [served_on(side, owners, quorum, lacking) for side in sides]
            known[owners, lacking] = Served(
                max((one.service for one in on_each), default=Service.BROKEN),
                max((one.reads for one in on_each), default=Reads.NONE),
            )
        served.append(known[owners, lacking])
    return tuple(served)


def side_outlook(
    ring: PartitionMap,
    quorum: QuorumConfig,
    side: Iterable[str],
    unproven: Unproven = (),
    through: Iterable[str] | None = None,
) -> SideOutlook:
    """The outlook of one side. `through`: the nodes that reach all of it (default: it all)."""
    nodes = frozenset(side)
    served = served_by(ring, quorum, (nodes,), unproven)
    service, reads = Counter(one.service for one in served), Counter(one.reads for one in served)
    return SideOutlook(
        nodes=tuple(sorted(nodes, key=natural_order)),
        through=tuple(sorted(nodes if through is None else through, key=natural_order)),
        writes_full=service[Service.FULL],
        writes_degraded=service[Service.DEGRADED],
        no_writes=service[Service.BROKEN],
        reads=reads[Reads.ALL],
        reads_stand_ins=reads[Reads.STAND_INS],
        no_reads=reads[Reads.NONE],
    )


def sides_of(reach: Mapping[str, frozenset[str]]) -> Sides:
    """The distinct sides, largest first.

    `reach`: for each node, the nodes that it can work with. After a clean cut the sides are
    disjoint. With one-way cuts and bridges they overlap.
    """
    return tuple(sorted(set(reach.values()), key=lambda side: (-len(side), sorted(side))))


def cluster_outlook(
    ring: PartitionMap,
    quorum: QuorumConfig,
    reach: Mapping[str, frozenset[str]],
    unproven: Unproven = (),
) -> ClusterOutlook:
    """The outlook for clients that can reach every running node."""
    return _outlook(ring, quorum, tuple(reach.items()), unproven)


@lru_cache(maxsize=64)
def _outlook(
    ring: PartitionMap,
    quorum: QuorumConfig,
    reach: tuple[tuple[str, frozenset[str]], ...],
    unproven: Unproven,
) -> ClusterOutlook:
    sides = sides_of(dict(reach))
    served = served_by(ring, quorum, sides, unproven)
    service = Counter(one.service for one in served)
    return ClusterOutlook(
        partitions=ring.partitions,
        full=service[Service.FULL],
        degraded=service[Service.DEGRADED],
        no_write=service[Service.BROKEN],
        no_read=sum(one.reads is not Reads.ALL for one in served),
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
    """The outlook now, or without these nodes, with these links cut, too, and another quorum. None
    until the ring is known."""
    if view.ring is None:
        return None
    serving = [name for name in serving_nodes(view) if name not in without]
    reach = reach_of(serving, cut_links(view) | cut)
    return cluster_outlook(view.ring, quorum or view.quorum, reach, unproven_copies(view))


def describe_side(side: SideOutlook) -> str:
    """One sentence: what clients on this side will notice.

    Existing keys were written before the cut, new ones on this side after it. Where sides overlap,
    the nodes are named that reach exactly these, and the others behind them.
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
    """A rounded percentage; 0 % only for none and 100 % only for all."""
    share = round(100 * count / total)
    if count:
        share = max(share, 1)
    return f"{min(share, 99) if count < total else share}%"
