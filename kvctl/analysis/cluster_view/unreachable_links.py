"""Which nodes cannot reach each other, according to their own probes.

A probe needs both directions of a link, so even a one-way cut fails the probes of both ends. A link
has therefore *failed* only if both ends have waited for the replica timeout. That excludes
nodes that are still connecting, and a node that has just resumed or finished a slow commit.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping

from kvctl.text.node_names import format_names, natural_order
from kvctl_node.protocol.link_fault import Link
from kvctl_node.protocol.status import NodeSnapshot


def find_severed_links(
    snapshots: Mapping[str, NodeSnapshot], replica_timeout_ms: int
) -> tuple[Link, ...]:
    """Return the failed links on which nothing has arrived lately, unlike on a lossy link."""
    silences_ms = _failed_links(snapshots, replica_timeout_ms).items()
    return tuple(link for link, ms in silences_ms if ms is None or ms >= replica_timeout_ms)


def find_unreachable_links(
    snapshots: Mapping[str, NodeSnapshot], replica_timeout_ms: int
) -> tuple[Link, ...]:
    """Return the failed links, except for those whose only flaw is a severed way back."""
    severed = set(find_severed_links(snapshots, replica_timeout_ms))
    failed = _failed_links(snapshots, replica_timeout_ms)
    return tuple(link for link in failed if link in severed or link[::-1] not in severed)


def _failed_links(
    snapshots: Mapping[str, NodeSnapshot], replica_timeout_ms: int
) -> dict[Link, int | None]:
    """Return the time since the last message on each failed link, in natural order."""
    silences_ms = {
        (sender, receiver): report.heard_ms
        for receiver, snapshot in snapshots.items()
        for sender, report in snapshot.peers.items()
        if not report.reachable and (report.unanswered_ms or 0) >= replica_timeout_ms
    }
    links = sorted(silences_ms, key=lambda link: [*map(natural_order, link)])
    return {link: silences_ms[link] for link in links if link[::-1] in silences_ms}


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
