"""Sources of observations.

* `feed`: the protocol. `live_feed`: asks running nodes, as often as `pace` says.
* `recorder`, `recording`: write a feed to a file, and play it again.
* `process_lookup`: asks the operating system about a node. `merkle_lookup`: asks two nodes for a
  level of their Merkle trees.
"""
