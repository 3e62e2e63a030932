"""kvctl's commands in a run: the same words, the same JSON, no processes.

Demos are played with them. `shell` has the commands, and takes the steps that each comes to.
`lab_faults` has those that break the network, `lab_members` those about who belongs to the cluster.
`outcome` is what a command leaves behind.
"""
