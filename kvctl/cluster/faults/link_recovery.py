"""Waiting for nodes to use their links again after a fault is healed or a node is resumed.

A node uses a peer again only once that peer has responded to a probe
(`kvctl_node.membership.peer_health_check`). Other faults may remain, so only the links on which
that response can arrive in time are awaited. A node also avoids a peer that it finds late, so the
wait includes the peer's pace, unless a remaining fault slows that link or either disk.
"""

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import permutations

from kvctl.cluster.monitoring.admin_client import RESPONSE_TIMEOUT_S, AdminClient
from kvctl.cluster.monitoring.admin_connections import Snapshots, poll_interval_s
from kvctl.processes.polling import poll
from kvctl_node.membership.pace import LATE_LABELS
from kvctl_node.protocol.admin_messages import FAULTS, NoArguments
from kvctl_node.protocol.link_fault import Link, LinkFault

_POLL_INTERVAL_S = 0.01


def disconnected_nodes(faults: Iterable[LinkFault]) -> set[str]:
    """Return the nodes that these faults may have made unreachable for a peer."""
    nodes: set[str] = set()
    for fault in faults:
        nodes.update(*fault.node_links)
        if fault.disk_delay_ms:
            nodes.update(fault.nodes or ())
    return nodes


def recovering_links(
    nodes: Collection[str],
    running: Iterable[str],
    remaining: Iterable[LinkFault],
    *,
    probe_timeout_ms: int,
) -> list[Link]:
    """Return the links to and from `nodes` that should work, given the `remaining` faults.

    Both ends must be running, and no fault may lose a probe or delay its response until it times
    out.
    """
    lossy: set[Link] = set()
    link_delay_ms: Counter[Link] = Counter()
    disk_delay_ms: Counter[str] = Counter()
    for fault in remaining:
        disk_delay_ms.update(dict.fromkeys(fault.nodes or (), fault.disk_delay_ms or 0))
        if fault.messages in ("", "ping"):
            link_delay_ms.update(dict.fromkeys(fault.node_links, fault.delay_ms + fault.jitter_ms))
            if fault.drop or fault.loss:
                lossy.update(fault.node_links)

    def should_work(node: str, peer: str) -> bool:
        there, back = (node, peer), (peer, node)
        round_trip_ms = link_delay_ms[there] + link_delay_ms[back]
        round_trip_ms += disk_delay_ms[node] + disk_delay_ms[peer]
        return lossy.isdisjoint((there, back)) and round_trip_ms < probe_timeout_ms

    return [
        (node, peer)
        for node, peer in permutations(running, 2)
        if (node in nodes or peer in nodes) and should_work(node, peer)
    ]


def slowed_links(links: Iterable[Link], remaining: Iterable[LinkFault]) -> set[Link]:
    """Return those of `links` on which the `remaining` faults delay a probe or its response."""
    delayed: set[Link] = set()
    slow_disks: set[str] = set()
    for fault in remaining:
        if fault.disk_delay_ms:
            slow_disks.update(fault.nodes or ())
        if fault.messages in ("", "ping") and (fault.delay_ms or fault.jitter_ms):
            delayed.update(fault.node_links)
    return {
        link
        for link in links
        if link in delayed or link[::-1] in delayed or not slow_disks.isdisjoint(link)
    }


def wait_for_links(
    nodes: AdminClient,
    awaited: Callable[[], Sequence[Link]],
    remaining: Callable[[], Iterable[LinkFault]] = tuple,
    *,
    timeout_s: float,
) -> str:
    """Wait until the links are usable. Return "", or on timeout the reason that one is not.

    `awaited` and `remaining`, which returns the active faults, are called in each round, because a
    node can exit or get a new fault during the wait.
    """
    started_s = time.monotonic()
    missing = ""
    for _ in poll(timeout_s, every_s=poll_interval_s(_POLL_INTERVAL_S, len(nodes.names))):
        links = awaited()
        names = dict.fromkeys((node for node, _ in links), NoArguments())
        nodes.query(names, FAULTS, may_refuse=True)  # A resumed node now rereads its fault file.
        waited_ms = (time.monotonic() - started_s) * 1000
        snapshots = nodes.connections.query_status(names, timeout_s=RESPONSE_TIMEOUT_S)
        slowed = slowed_links(links, remaining())
        if not (missing := check_links(snapshots, links, waited_ms, slowed)):
            break
    return missing


def check_links(
    snapshots: Snapshots, links: Sequence[Link], waited_ms: float, slowed: Collection[Link] = ()
) -> str:
    """Return the reason that a link is not usable yet, or "" if all are. `slowed` ones may be late.

    A probe that is older than the wait may have been lost to the fault, and can still time out.
    A node that is blocked, checking its disk or not a member is unreachable for reasons of its own,
    so its links are ignored.
    """
    for node, peer in links:
        if silent := [name for name in (node, peer) if name not in snapshots]:
            return f"{silent[0]} is not responding"
        own, other = snapshots[node], snapshots[peer]
        if peer not in own.peers or node not in other.peers:
            continue
        if any(end.blocked or end.screening for end in (own, other)):
            continue
        view = own.peers[peer]
        if not view.reachable or (view.unanswered_ms or 0) > waited_ms:
            return f"{node} cannot reach {peer}"
        if view.pace in LATE_LABELS and (node, peer) not in slowed:
            return f"{node} still finds {peer} {view.pace}"
    return ""
