"""Which of the responding nodes cannot reach each other.

A probe needs both directions of a link, so even a one-way cut fails the probes of both ends. A link
has therefore *failed* only if both ends have waited for the replica timeout. That excludes
nodes that are still connecting, and a node that has just resumed or finished a slow commit.

A lossy link fails from time to time, and so does one that has just become very slow. A failed link
is *severed* only if nothing arrives on it, which also tells the direction of a one-way cut. A link
that a visible fault cuts is severed even before the nodes have noticed.

Cassandra reports no probes. There, a link is severed if its receiver has marked its sender down.
"""

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from kvctl.text.node_names import format_names, natural_order, summarize_list
from kvctl_node.protocol.link_fault import Link, LinkFault
from kvctl_node.protocol.status import NodeSnapshot

Sides = tuple[frozenset[str], ...]

LASTING_SILENCE = 2
"""The replica timeouts without a message after which a failed link is unlikely to be just lossy."""
LASTING_WAIT = 5
"""The replica timeouts without a response after which the same holds, whatever else arrives."""


class Links(NamedTuple):
    """The directed links that do not work."""

    cut: frozenset[Link]
    """The links that visible faults cut, whether or not their nodes respond."""
    severed: frozenset[Link]
    unreachable: tuple[Link, ...]
    """The failed links in natural order, except for those whose only flaw is the way back."""
    lasting: tuple[Link, ...]
    """Those of `unreachable` that are not about to recover by themselves."""

    @property
    def broken(self) -> frozenset[Link]:
        """The links on which no message arrives."""
        return self.cut | self.severed


class _Outage(NamedTuple):
    """The receiver's account of a link, in replica timeouts."""

    wait: float
    """The time for which the receiver has been unable to get a response from the sender."""
    silence: float
    """The time since the last message from the sender."""


def find_links(
    snapshots: Mapping[str, NodeSnapshot], faults: Iterable[LinkFault], replica_timeout_ms: int
) -> Links:
    """Combine the reports of the responding nodes with the visible faults."""
    cut = frozenset(link for fault in faults if fault.cuts for link in fault.node_links)
    outages = dict(_outages(snapshots, replica_timeout_ms))
    failed = {link: outage for link, outage in outages.items() if link[::-1] in outages}
    for link in (*cut, *_marked_down(snapshots)):
        if all(name in snapshots for name in link):
            failed[link] = _Outage(math.inf, math.inf)
    severed = frozenset(link for link, outage in failed.items() if outage.silence >= 1)
    unreachable = sorted(
        (link for link in failed if link in severed or link[::-1] not in severed),
        key=lambda link: [*map(natural_order, link)],
    )
    lasting = (
        link
        for link in unreachable
        if failed[link].silence >= LASTING_SILENCE
        or min(failed[link].wait, failed[link[::-1]].wait) >= LASTING_WAIT
    )
    return Links(cut, severed, tuple(unreachable), tuple(lasting))


def _outages(
    snapshots: Mapping[str, NodeSnapshot], replica_timeout_ms: int
) -> Iterator[tuple[Link, _Outage]]:
    """Yield each link whose receiver has been unable to reach its sender for the timeout."""
    for receiver, snapshot in snapshots.items():
        for sender, report in snapshot.peers.items():
            if report.reachable:
                continue
            silence_ms = snapshot.uptime_s * 1000 if report.heard_ms is None else report.heard_ms
            # A node cannot probe a peer to which it has no connection.
            wait_ms = silence_ms if report.unanswered_ms is None else report.unanswered_ms
            if report.heard_ms is None:
                silence_ms = max(silence_ms, wait_ms)
            if wait_ms >= replica_timeout_ms:
                outage = _Outage(wait_ms / replica_timeout_ms, silence_ms / replica_timeout_ms)
                yield (sender, receiver), outage


def _marked_down(snapshots: Mapping[str, NodeSnapshot]) -> Iterator[Link]:
    for receiver, snapshot in snapshots.items():
        if not snapshot.peers:
            members = snapshot.members.items()
            yield from ((name, receiver) for name, member in members if member.state == "down")


def unusable_links(snapshots: Mapping[str, NodeSnapshot], peers: Collection[str]) -> set[Link]:
    """Return the links to `peers` on which the responding nodes send no requests at the moment."""
    return {
        (name, peer)
        for name, node in snapshots.items()
        for peer in peers
        if peer != name and not (peer in node.peers and node.peers[peer].reachable)
    }


def reachability(serving: Iterable[str], cut: frozenset[Link]) -> Mapping[str, frozenset[str]]:
    """Map each serving node to the nodes that it can reach in both directions, including itself."""
    names = tuple(serving)
    return {
        name: frozenset(
            other
            for other in names
            if other == name or ((name, other) not in cut and (other, name) not in cut)
        )
        for name in names
    }


def connected_groups(names: Iterable[str], cut: frozenset[Link]) -> Sides:
    """Split `names` into the groups that no working link connects, largest first."""
    reach = reachability(names, cut)
    groups: list[frozenset[str]] = []
    for name in reach:
        if not any(name in group for group in groups):
            group, frontier = frozenset[str](), frozenset((name,))
            while frontier:
                group |= frontier
                frontier = frozenset[str]().union(*(reach[node] for node in frontier)) - group
            groups.append(group)
    return tuple(sorted(groups, key=len, reverse=True))


def summarize_links(responding: Iterable[str], links: Collection[Link]) -> str:
    """Return one sentence about some unreachable links, which says if they partition the nodes."""
    sides = connected_groups(responding, frozenset(links))
    if len(sides) > 2:
        return f"network partition: {summarize_list(map(format_names, sides), ' | ')}"
    text = summarize_list(describe_unreachable_links(links), "; ")
    return f"network partition: {text}" if len(sides) > 1 else text


def describe_unreachable_links(links: Iterable[Link]) -> list[str]:
    """Return a clause for each group of nodes that cannot reach the same peers."""
    receivers_of: defaultdict[str, set[str]] = defaultdict(set)
    for sender, receiver in links:
        receivers_of[sender].add(receiver)
    senders_of: defaultdict[frozenset[str], set[str]] = defaultdict(set)
    for sender, peers in receivers_of.items():
        senders_of[frozenset(peers)].add(sender)
    clauses: dict[frozenset[Collection[str]], str] = {}
    for receivers, senders in senders_of.items():
        first, second = format_names(senders), format_names(receivers)
        ends = frozenset((frozenset(senders), receivers))
        is_mutual = ends in clauses
        clauses[ends] = (
            f"{second} and {first} cannot reach each other"
            if is_mutual
            else f"{first} cannot reach {second}"
        )
    return list(clauses.values())
