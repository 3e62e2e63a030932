"""The cluster map: who the members are, who owns what, and how one becomes another.

Pure values and functions: no I/O, no clock, no randomness. The ring (`kvctl_node.ring`)
knows how to share partitions out among servers; this package knows how to get there from here.

Read in this order:

* `placement`    for every partition its owners, and how many make a quorum
* `cluster_map`  the document all nodes agree on: members, old and new rows, phase, goal; whose
                 disks decide on the next one
* `founding`     the first map of a cluster; `addresses`, where its members are reached
* `steps`        which map may follow which
* `toward`       one change on the way to a placement
* `planning`     from the servers that are wanted to a goal, and what it costs
* `in_force`     the ring that this node acts by at this moment; N, R, W and mode where a request
                 names none

`kvctl_node.consensus` is how they decide.
"""
