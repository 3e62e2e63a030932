"""Comparison of the replicas' Merkle trees.

* `merkle_diff`: where the Merkle trees of two nodes differ. `merkle_lookup` fetches the levels.
* `divergence`: the ranges in which replicas differ, apart from writes in flight.
"""
