"""Fault injection.

* `injection`: injects, lists and heals faults on the nodes.
* `fault_files`: reads and writes the faults in the nodes' directories.
* `link_recovery`: waits for the links after a fault is healed or a node is resumed.
* `clock_recovery`: waits for the cluster time after a clock fault is healed.
* `gateway_faults`: passes faults on client links on to the gateways.
* `link_options`: parses the keyword arguments of `Cluster.link`.
* `affected_nodes`: the result of killing, stopping or pausing nodes, which can undo the fault.
"""
