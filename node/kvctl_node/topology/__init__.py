"""The cluster topology: members, replica placement, and the transitions between epochs.

The package has no I/O, clock or randomness. `kvctl_node.ring` computes the desired placement, this
package works out how to get there safely, and `kvctl_node.consensus` decides each step.

Suggested reading order:

* `placement`: the replica set of every partition, with its quorum sizes.
* `cluster_map`: the topology document that all nodes agree on, and who votes on the next one.
* `initial`: the first topology of a cluster.
* `addresses`: the network addresses of the members.
* `transitions`: the legal steps from one topology to the next, such as bootstrap and decommission.
* `next_change`: the next intermediate placement on the way to a goal.
* `rebalance_planning`: the goal for a desired set of nodes, and the cost of reaching it.
* `active_ring`: the ring that this node is using, and the default N, R, W and quorum mode.
"""
