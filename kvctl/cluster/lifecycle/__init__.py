"""Starting and stopping clusters, nodes and their background processes.

* `up_down`: implements `kvctl up` and `kvctl down`.
* `nodes`: starts, stops, pauses and wipes the built-in engine's nodes.
* `data_safety`: checks permissions before a start, and warns of lost data.
* `blocked_nodes`: releases or reports the nodes whose force-removal has begun.
* `last_copies`: decides whether discarding a disk may erase the last copy of some data.
  `unique_versions` compares the nodes' records to find such a copy.
* `erasures`: records a reset or the loss of a last copy, so that watches fail.
* `salvage`: replaces the store of a node that cannot start.
* `reset`: returns a cluster to the state of a new one, without replacing its processes.
* `scheduled_actions`: undoes an action when its `--for` or `--ttl` expires.
* `sidecars`: starts and stops the gateways and the autoscaler.
* `upgrade`: migrates data from earlier releases before nodes start.
"""
