"""The next assignment from the last one: hardly a replica moves that does not have to.

Every replica that moves is data copied over the network, so whoever may keep a replica keeps it.
Partitions are filled one after the other, exactly on quota, never backing out. Each takes the N
servers that come first in this order:

1. who has to own all partitions that are left, this one included;
2. its owners until now that do not own more than they are due;
3. whoever is due more, and its owners that own too much, by how much each still needs;
4. the others.

A zone takes as many of them as keeps the partitions to come possible: they can always be filled as
long as nobody is due more of them than there are, and every zone is due between its bounds
(`quota`). The order of the partitions is pseudo-random, so that what a joiner takes over lies all
around the circle.

With equal servers and room to choose, a join costs the replicas that the joiner is due, and a leave
those that the leaver had. Zones, and N close to the number of servers, may force a few more.
"""

from __future__ import annotations

import struct
from collections import Counter
from collections.abc import Collection, Sequence

import mmh3

from kvctl_node.ring.partition_map import Row
from kvctl_node.ring.quota import Entitlements


def rebalance(previous: Sequence[Row], due: Entitlements, *, n: int) -> list[list[int]]:
    """Owners per partition, by server number, meeting every quota; kept owners keep their order."""
    number = {name: index for index, name in enumerate(due.names)}
    rows = [[number[name] for name in row if name in number] for row in previous]
    quotas = list(due.quotas)
    held = Counter(server for row in rows for server in row)
    order = sorted(range(len(rows)), key=lambda at: mmh3.mmh3_x64_128_digest(struct.pack(">Q", at)))
    for left, partition in zip(range(len(rows) - 1, -1, -1), order, strict=True):
        before = rows[partition]
        chosen = _owners(before, quotas, held, due, n=n, left=left)
        rows[partition] = [one for one in before if one in chosen]
        rows[partition] += [one for one in chosen if one not in before]
        held.subtract(before)
        for server in chosen:
            quotas[server] -= 1
    return rows


def _owners(
    before: Collection[int],
    quotas: Sequence[int],
    held: Counter[int],
    due: Entitlements,
    *,
    n: int,
    left: int,
) -> list[int]:
    """Who shall own a partition that belonged to `before`.

    `quotas`: what everybody is due of this partition and the `left` ones after it; `held`: what it
    owns of them until now.
    """

    def rank(server: int) -> tuple[int, int]:
        needs = quotas[server] - held[server]
        if quotas[server] > left:
            return 0, 0
        if server in before and needs >= 0:
            return 1, 0
        return (2 if server in before or needs > 0 else 3), -needs

    ranked = sorted((server for server, quota in enumerate(quotas) if quota), key=rank)
    due_in: Counter[int] = Counter()
    for server, quota in enumerate(quotas):
        due_in[due.zone_of[server]] += quota
    bounds = [
        (max(low, due_in[zone] - high * left), min(high, due_in[zone] - low * left))
        for zone, (low, high) in enumerate(due.bounds)
    ]
    chosen: list[int] = []
    taken: Counter[int] = Counter()
    for limit in (0, 1):  # what each zone needs, then what it may have
        for server in ranked:
            zone = due.zone_of[server]
            if server not in chosen and len(chosen) < n and taken[zone] < bounds[zone][limit]:
                chosen.append(server)
                taken[zone] += 1
    return chosen
