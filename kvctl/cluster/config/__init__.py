"""Changing and explaining a cluster's configuration.

* `apply`: saves changed settings, and applies the quorum and autoscaler settings immediately.
* `value_check`: validates new values without a cluster.
* `explain` and `quorum_overlap`: describe the guarantees that the settings provide.
"""
