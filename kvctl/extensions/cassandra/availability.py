"""The nodes that can reach each other, and the keyspaces that cannot serve all their token ranges.

During a network partition, availability is that of the largest side, as in the dashboard's header.
"""

from collections.abc import Collection, Iterable

from kvctl.extensions.cassandra.snapshot import ClusterSnapshot
from kvctl.extensions.cassandra.token_ring import KeyspacePlacement
from kvctl.schemas.cluster import UnavailableKeyspace
from kvctl.text.node_names import natural_order
from kvctl_node.config.data_centers import majority
from kvctl_node.protocol.link_fault import Link


def reachable_nodes(snapshot: ClusterSnapshot, cut: Collection[Link] = ()) -> frozenset[str]:
    """Return the nodes that the best-connected coordinator can reach.

    `cut` holds the links that are known to be broken, whether or not the nodes have noticed.
    """

    def reaches(observer: str, peer: str) -> bool:
        if (observer, peer) in cut or (peer, observer) in cut:
            return False
        view = (snapshot.nodes[observer].gossip or {}).get(peer)
        if snapshot.nodes[peer].responded:
            return view is None or view.liveness != "down"
        # A node that kvctl cannot query may still serve its peers.
        return view is not None and view.liveness == "up"

    sides = (
        frozenset(peer for peer in snapshot.nodes if reaches(name, peer))
        for name, node in snapshot.nodes.items()
        if node.responded
    )
    return max(sides, key=len, default=frozenset())


def unobserved_nodes(snapshot: ClusterSnapshot) -> frozenset[str]:
    """Return the nodes that kvctl can neither query nor find in another node's gossip.

    They may be healthy, as when kvctl reaches the cluster through a single forwarded port.
    """
    if not any(node.responded for node in snapshot.nodes.values()):
        return frozenset()  # Without a coordinator, every request fails.
    return frozenset(
        name
        for name, node in snapshot.nodes.items()
        if not node.responded and not snapshot.views_of(name)
    )


def gossip_group(snapshot: ClusterSnapshot, start: str, cut: Collection[Link]) -> set[str]:
    """Return the nodes whose gossip can reach `start`, directly or through other nodes.

    An exchange needs both directions of a link. A node that is marked down relays nothing.
    """
    group, relays = {start}, [start]
    while relays:
        relay = relays.pop()
        views = snapshot.nodes[relay].gossip or {}
        for peer in snapshot.nodes.keys() - group:
            is_cut = (relay, peer) in cut or (peer, relay) in cut
            is_down = peer in views and views[peer].liveness == "down"
            if not is_cut and not is_down:
                group.add(peer)
                relays.append(peer)
    return group


def unavailable_keyspaces(
    keyspaces: Iterable[KeyspacePlacement],
    reachable: frozenset[str],
    unobserved: frozenset[str] = frozenset(),
) -> tuple[UnavailableKeyspace, ...]:
    """Return the keyspaces in which some token range lacks a quorum of reachable replicas."""
    found, possibly_up = [], reachable | unobserved
    for name, factor, ranges in keyspaces:
        failing = [part for part in ranges if len(part[1] & reachable) < majority(factor)]
        if failing:
            missing = {node for _, replicas in failing for node in replicas - reachable}
            lost = (fraction for fraction, replicas in failing if not replicas & reachable)
            found.append(
                UnavailableKeyspace(
                    keyspace=name,
                    replication_factor=factor,
                    no_quorum=round(sum(fraction for fraction, _ in failing), 9),
                    no_replica=round(sum(lost, 0.0), 9),
                    unreachable=tuple(sorted(missing, key=natural_order)),
                    confirmed=any(
                        len(replicas & possibly_up) < majority(factor) for _, replicas in failing
                    ),
                )
            )
    return tuple(found)
