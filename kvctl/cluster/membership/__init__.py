"""Members come, go, and get other shares while the cluster runs.

The nodes plan a change and carry it out (`kvctl_node.consensus`); kvctl asks one of
them. kvctl itself manages the processes, the directories and `cluster.json`, which lists every
server from before it joins until after it has left.

* `members`    the front door: plan, begin, follow, cancel
* `wanted`     what a person asks for, of whatever kind, as one change
* `giving_up`  what is lost with members whose disks never return
* `new_disks`  members that were wiped get their votes back first
* `beginning`  what it takes until the nodes have agreed to begin, new servers included
* `canceling`  rolling back a change, including one whose vote is undecided
* `settling`   what is no member any more is stopped, and its directory goes
"""
