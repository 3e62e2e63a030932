"""Ring rebalancing: derive a new assignment from the previous one, moving few replicas.

Every replica that moves must be streamed over the network, so nodes keep their replicas where
possible. Partitions are filled one at a time, meeting every quota exactly and without backtracking.
Each partition takes the first N nodes in this order:

1. Nodes that must own all remaining partitions, including this one.
2. Current replicas that are not over quota.
3. Nodes under quota and current replicas over quota, by how many replicas each still needs.
4. All other nodes.

Each zone contributes a number of nodes that keeps the remaining partitions feasible. They are
feasible as long as no node's quota exceeds their number and every zone's quota is within its bounds
(see `quota`). Partitions are visited in pseudo-random order, so the ranges of a joining node are
spread around the ring.

With equal nodes and enough freedom of choice, a join moves only the new node's quota, and a
decommission moves only the leaving node's replicas. Zones, or an N close to the number of nodes,
can force a few more moves.
"""

import struct
from collections.abc import Collection, Sequence
from itertools import chain

import mmh3

from kvctl_node.ring.partition_map import ReplicaSet
from kvctl_node.ring.quota import ReplicaQuotas


def rebalance(previous: Sequence[ReplicaSet], targets: ReplicaQuotas, *, n: int) -> list[list[int]]:
    """Return each partition's replicas as node indices, meeting every quota.

    Replicas that stay keep their relative order.
    """
    number = {name: index for index, name in enumerate(targets.names)}
    rows = [[number[name] for name in row if name in number] for row in previous]
    quotas = list(targets.quotas)
    held = [0] * len(quotas)
    for server in chain.from_iterable(rows):
        held[server] += 1
    order = sorted(
        range(len(rows)), key=lambda position: mmh3.mmh3_x64_128_digest(struct.pack(">Q", position))
    )
    for remaining, partition in zip(range(len(rows) - 1, -1, -1), order, strict=True):
        before = rows[partition]
        chosen = _choose_replicas(before, quotas, held, targets, n=n, left=remaining)
        rows[partition] = [node for node in before if node in chosen]
        rows[partition] += [node for node in chosen if node not in before]
        for server in before:
            held[server] -= 1
        for server in chosen:
            quotas[server] -= 1
    return rows


def _choose_replicas(
    before: Collection[int],
    quotas: Sequence[int],
    held: Sequence[int],
    targets: ReplicaQuotas,
    *,
    n: int,
    left: int,
) -> list[int]:
    """Choose the replicas of a partition whose current replicas are `before`.

    The remaining partitions are this one and the `left` that follow it. For each node, `quotas` is
    how many of the remaining partitions it must get, and `held` is how many of them it has now.
    """

    def rank(server: int) -> tuple[int, int]:
        needs = quotas[server] - held[server]
        if quotas[server] > left:
            return 0, 0
        if server in before and needs >= 0:
            return 1, 0
        return (2 if server in before or needs > 0 else 3), -needs

    ranked = sorted([server for server, quota in enumerate(quotas) if quota], key=rank)
    zone_quotas = [0] * len(targets.bounds)
    for server, quota in enumerate(quotas):
        zone_quotas[targets.zone_of[server]] += quota
    bounds = [
        (max(low, zone_quotas[zone] - high * left), min(high, zone_quotas[zone] - low * left))
        for zone, (low, high) in enumerate(targets.bounds)
    ]
    chosen: list[int] = []
    taken = [0] * len(targets.bounds)
    for limit in (0, 1):  # satisfy each zone's minimum, then fill up to its maximum
        for server in ranked:
            zone = targets.zone_of[server]
            if server not in chosen and len(chosen) < n and taken[zone] < bounds[zone][limit]:
                chosen.append(server)
                taken[zone] += 1
    return chosen
