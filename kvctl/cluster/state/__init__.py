"""Persistent cluster state: the cluster directory and the registry.

`kvctl.paths` defines where clusters are stored and which one a command selects.

* `create`: creates a cluster directory, or adopts a copied one.
* `durability`: switches a cluster to `fsync` unless its setting is deliberate.
* `locked_state`: the configuration and run state, for the command that holds the lock.
* `process_registry`: records which nodes should be running, and their processes.
* `autoscale`: stores the autoscaler's latest decision.
"""
