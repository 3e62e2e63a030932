"""Membership changes on a running cluster: bootstrap, decommission, replace and reweight.

The nodes plan and execute a change (`kvctl_node.consensus`), and kvctl sends the request to one of
them. kvctl itself manages the processes, the directories and `cluster.json`, which lists every node
from before it joins until after it has left.

* `manager`: the entry point, which plans, begins, follows and cancels changes.
* `deployment`, `local_deployment`: the interface for all I/O, and its implementation.
* `lost_nodes`: declares nodes lost, by vote or by force.
* `blocking`: keeps a node from serving during its force-removal, and lists that removal's states.
* `overruling`: lets blocked nodes remove the other side instead.
* `forcing`: imposes a topology without a vote, under an epoch that outranks all earlier ones.
* `splits`: detects nodes that follow different topology histories.
* `removal_impact`: estimates what force-removing nodes would lose.
* `restore_votes`: restores the votes of wiped nodes before a change.
* `propose`: starts new nodes, and waits for consensus on beginning the change.
* `progress`: summarizes the streaming progress that the nodes report.
* `cancel`: rolls back a change, including one whose vote is undecided.
* `finalize`: stops decommissioned nodes, and removes their directories.
* `diagnoses`: what `kvctl doctor` reports about an interrupted change.
"""
