"""The autoscaler, which adds a node under sustained high load and removes one under low load.

* `policy`: decides when to scale. It is pure, and tested over hours of simulated time.
* `sampler`: measures the load on each node, and finds conditions that block scaling.
* `daemon`: the processes that take a sample every few seconds and apply the decisions.

`kvctl.cluster.state.autoscale` stores the latest decision, and `kvctl.cluster.membership` adds and
removes the nodes.
"""
