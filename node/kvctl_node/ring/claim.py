"""The claim algorithm, which assigns the replicas of every partition to nodes.

The result is a pure function of the nodes' names, capacities and zones, and of the previous
assignment if there is one. It does not depend on argument order, `PYTHONHASHSEED`, the host or the
time, so all nodes that know the same members compute the same initial ring.

    nodes ──▶ quota ──┬─▶ initial_assignment (new cluster) ──┬─▶ primaries ──▶ replica sets
                      └─▶ rebalance (existing cluster) ──────┘

Every result has these properties:

* Each partition has N distinct replicas, in distinct zones if there are enough (see `quota`).
* Each node is within one replica of the share that its capacity entitles it to.
* Each node is the first replica of 1/N of its partitions, to within one.
* Close to the minimum number of replicas move.

Each data center is assigned independently, among its own nodes. A replica set lists the replicas in
the first data center, then those in the next.

For example, suppose that data center a (N=2) has n1, n2 and n3, and that b (N=1) has n4 and n5. One
possible replica set is n3, n1, n5.

Source: DeCandia et al., "Dynamo", SOSP 2007, section 6.2, strategy 3.
"""

from collections.abc import Collection, Mapping, Sequence

from kvctl_node.ring.initial_assignment import assign_initial_replicas
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.partition_map import ReplicaSet
from kvctl_node.ring.primary_balancing import balance_primaries
from kvctl_node.ring.quota import compute_quotas
from kvctl_node.ring.rebalance import rebalance


def claim_partitions(
    servers: Collection[RingNode],
    replicas: Mapping[str, int],
    *,
    partitions: int,
    previous: Mapping[str, Sequence[ReplicaSet]] | None = None,
) -> tuple[ReplicaSet, ...]:
    """Return the replica set of each partition. `partitions` must be a power of two.

    `replicas` maps each data center to its replication factor, in replica-set order. A cluster
    without data centers has a single one named "". `previous` holds the existing replica sets of
    each data center. Raise `ConfigError` if a data center's nodes cannot hold N replicas.
    """
    parts = []
    for dc, n in replicas.items():
        dc_nodes = [node for node in servers if node.dc == dc]
        quotas = compute_quotas(dc_nodes, partitions=partitions, n=n)
        if previous is None:
            numbered = assign_initial_replicas(quotas, partitions=partitions, n=n)
        else:
            numbered = rebalance(previous[dc], quotas, n=n)
        balance_primaries(numbered, len(quotas.names), n=n, keep=previous is not None)
        parts.append([tuple(quotas.names[server] for server in row) for row in numbered])
    return tuple(sum(row, ()) for row in zip(*parts, strict=True))
