"""The initial replica assignment: one pass that meets every quota without backtracking.

For each partition, lay the nodes end to end on a line. Each node's length is its remaining quota,
and nodes in the same zone are adjacent. With R partitions left to fill, the line has length N·R.
Place N points on the line, R apart, starting at a pseudo-random offset. The nodes under the points
become the replicas.

      ├── n2 ──┼─ n5 ─┼──── n1 ────┼─ n4 ─┼── n3 ──┤     length N·R
           ▲                ▲                ▲
           u               u+R              u+2R          replicas: n2, n1, n3

No node is longer than R, so none is hit twice. A zone whose length is between low·R and high·R is
hit between low and high times. A node of length R, which must own every remaining partition, is
always hit. Both bounds still hold with R-1 partitions left, so the last partition exhausts every
quota exactly.

A hash shuffles the order of the nodes for each partition. Any set of nodes that may share a
partition therefore does so somewhere, and the load of a failed node spreads over all the others.

Source: systematic sampling with probabilities proportional to size (W. G. Madow, "On the Theory of
Systematic Sampling, II", Annals of Mathematical Statistics 20, 1949), applied to the remaining
quotas.
"""

import struct
from collections.abc import Sequence

import mmh3

from kvctl_node.ring.quota import ReplicaQuotas

_WORD = (1 << 64) - 1
_MIXER = 0x9E3779B97F4A7C15
"""2^64 divided by the golden ratio, an odd multiplier that mixes low bits into high bits."""


def assign_initial_replicas(targets: ReplicaQuotas, *, partitions: int, n: int) -> list[list[int]]:
    """Return the replicas of every partition as node indices, in pseudo-random order.

    Every node gets exactly its quota, and every partition gets `n` distinct replicas within the
    zone bounds. The cost is O(partitions · nodes · log nodes).
    """
    remaining = list(targets.quotas)
    server_seeds = [mmh3.mmh3_x64_128_utupledigest(name.encode())[0] for name in targets.names]
    # Seed each zone from its first node, because a zone's label may be empty and renaming a zone
    # must not affect the result.
    zone_seeds = [server_seeds[targets.zone_of.index(zone)] for zone in targets.zone_of]
    rows: list[list[int]] = []
    for partition in range(partitions):
        salt, offset = mmh3.mmh3_x64_128_utupledigest(struct.pack(">Q", partition))
        line = [
            (((zone ^ salt) * _MIXER) & _WORD, ((server ^ salt) * _MIXER) & _WORD, number)
            for number, (zone, server) in enumerate(zip(zone_seeds, server_seeds, strict=True))
        ]
        line.sort()
        order = [number for _, _, number in line]
        row = _sample_systematically(order, remaining, partitions - partition, offset)
        assert len(row) == n, "the line must be N times as long as the number of remaining ranges"
        for server in row:
            remaining[server] -= 1
        rows.append(row)
    return rows


def _sample_systematically(
    order: Sequence[int], lengths: Sequence[int], spacing: int, offset: int
) -> list[int]:
    """Lay the nodes end to end in `order` and return those hit by points `spacing` apart."""
    point = offset % spacing
    edge = 0
    hit: list[int] = []
    for server in order:
        edge += lengths[server]
        if point < edge:
            hit.append(server)
            point += spacing
    return hit
