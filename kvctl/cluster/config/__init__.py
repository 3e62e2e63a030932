"""Creating, changing and explaining a cluster's configuration.

* `up_options`: merges the options of `kvctl up` with the existing configuration, or rejects them.
* `diff`: determines which changes in a configuration file can be applied.
* `apply`: saves changed settings, and applies the quorum and autoscaler settings immediately.
* `explain` and `quorum_overlap`: describe the guarantees that the settings provide.
"""
