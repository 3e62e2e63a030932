"""The consistent-hashing ring: how keys map to partitions and partitions to replicas.

A partition is one of the ring's equal token ranges. The package has only pure functions and
immutable values: no I/O, clock or randomness.

* `node_spec`: a cluster member, with its capacity, zone and disk UUID.
* `partitioner`: hashes a key to a partition and a Merkle leaf.
* `partition_map`: the N replicas of each partition, and the encoding that clients receive.
* `preference_list`: the primary replicas of a partition, followed by its fallback nodes.
* `quota`: how many replicas each node should hold, given its capacity and zone.
* `claim`: assigns partitions to nodes, in a new cluster and after each membership change.
* `initial_assignment`, `rebalance`, `primary_balancing`: the steps of the claim algorithm.
* `ownership`: each node's share of the ring, as `kvctl ring` reports it.
"""
