"""The claim: which servers own which partitions, and how many each.

A pure function of the servers' names, capacities and zones, and of the owners until now if there
are any. It does not depend on the order of its arguments, on `PYTHONHASHSEED`, on the machine or on
the time, so every node that knows the same servers computes the same first ring.

    servers ──▶ quota ──┬─▶ spread     (a new cluster)   ──┬─▶ primaries ──▶ rows
                        └─▶ rebalance  (owners until now) ─┘

What holds of all rows it returns: N distinct owners per partition; distinct zones as far as there
are zones (see `quota`); every server within one replica of what its capacity entitles it to, and
within one primary of a Nth of its replicas. Hardly a replica moves that does not have to.

Each data center is shared out by itself, among its own servers. A partition's row has the owners in
the first center, then those in the next:

    a: n1 n2 n3 (N=2)     b: n4 n5 (N=1)     partition 7: n3 n1 │ n5

Source: DeCandia et al., "Dynamo", SOSP 2007, section 6.2, strategy 3.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from kvctl_node.ring.initial_assignment import spread
from kvctl_node.ring.node_spec import Server
from kvctl_node.ring.partition_map import Row
from kvctl_node.ring.primaries import balance_primaries
from kvctl_node.ring.quota import entitlements
from kvctl_node.ring.rebalance import rebalance


def share_out(
    servers: Collection[Server],
    replicas: Mapping[str, int],
    *,
    partitions: int,
    previous: Mapping[str, Sequence[Row]] | None = None,
) -> tuple[Row, ...]:
    """The owners of `partitions` partitions (a power of two).

    `replicas`: N in each data center, in the order of the rows; a cluster that names none has one
    called "". `previous`: the owners there until now. Raises `ConfigError` if the servers of a
    center cannot hold N replicas.
    """
    parts = []
    for center, n in replicas.items():
        there = [one for one in servers if one.center == center]
        due = entitlements(there, partitions=partitions, n=n)
        if previous is None:
            numbered = spread(due, partitions=partitions, n=n)
        else:
            numbered = rebalance(previous[center], due, n=n)
        balance_primaries(numbered, len(due.names), n=n, keep=previous is not None)
        parts.append([tuple(due.names[server] for server in row) for row in numbered])
    return tuple(sum(row, ()) for row in zip(*parts, strict=True))
