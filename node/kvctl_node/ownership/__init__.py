"""Who owns what: the partitions of the `ring`, and the map of all members and their rows
(`topology`).

How members agree on the next map is told in `kvctl_node.membership.agreement`.
"""
