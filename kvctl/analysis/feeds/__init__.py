"""Sources of observations about a cluster.

* `base`: the `Feed` and `Sink` protocols.
* `live`: polls running nodes, at the rate that `polling_rate` chooses.
* `recorder` and `replay`: write a feed to a file and play it back.
* `process_lookup`: queries the operating system for a node's process.
* `merkle_lookup`: fetches one level of two nodes' Merkle trees.
"""
