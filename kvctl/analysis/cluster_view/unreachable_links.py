"""Which nodes cannot reach each other, according to their own probes.

A probe needs both directions of a link, so even a one-way cut fails the probes of both ends. A link
therefore counts only if both ends have waited for longer than the replica timeout. That excludes
nodes that are still connecting, and a node that has just resumed or finished a slow commit.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping

from kvctl.text.node_names import format_names, natural_order
from kvctl_node.protocol.link_fault import Link
from kvctl_node.protocol.status import NodeSnapshot


def find_unreachable_links(
    snapshots: Mapping[str, NodeSnapshot], replica_timeout_ms: int
) -> tuple[Link, ...]:
    """Return the failed (sender, receiver) links between the responding nodes, in natural order.

    If messages still arrive in one direction only, that direction is left out.
    """
    silences_ms = {
        (peer, node): report.heard_ms
        for node, snapshot in snapshots.items()
        for peer, report in snapshot.peers.items()
        if not report.reachable and (report.unanswered_ms or 0) >= replica_timeout_ms
    }
    delivering = {
        link for link, ms in silences_ms.items() if ms is not None and ms < replica_timeout_ms
    }
    failed = (link for link in silences_ms if link[::-1] in silences_ms)
    links = (link for link in failed if link not in delivering or link[::-1] in delivering)
    return tuple(sorted(links, key=lambda link: [*map(natural_order, link)]))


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
