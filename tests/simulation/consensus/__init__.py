"""Simulation of topology consensus in isolation, with real votes and topologies but no data.

Messages are dropped, duplicated and reordered. Nodes crash between any two steps of a turn, are
partitioned, and have their disks wiped or restored from a backup. Meanwhile, operators add and
remove nodes.

* `world`: hosts, disks, in-flight messages and turns
* `oracle`: the invariants, checked after every commit
* `nemesis`: random faults and operator requests, followed by healing
* `directed_schedules`: fixed schedules for situations that random runs rarely reach
* `mutants`: plausible bugs, each of which a schedule must catch

Run `python -m tests.simulation.consensus --seeds 1000` to try many seeds.
"""
