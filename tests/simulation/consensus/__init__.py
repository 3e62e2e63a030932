"""Simulation of the agreement on the cluster map alone: real votes, real maps, no data.

Messages are lost, doubled and delivered in any order; nodes crash between any two steps of a turn,
are cut off, and lose their disks or get old ones back, while people add and remove servers.

* `map_world`       machines with disks, a soup of messages, turns
* `map_oracle`      what is demanded, after every commit
* `map_nemesis`     what a seed does to them, and the healing at the end
* `broken_agreement`  plausible mistakes, each of which must be caught

`python -m tests.simulation.consensus --seeds 1000` runs many.
"""
